package project_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// tree creates files, given as PATH or PATH=CONTENT, below a new directory that also contains the home
// directory. It changes to the subdirectory at, and returns the top directory.
func tree(t *testing.T, at string, files ...string) string {
	t.Helper()
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	// Move TMPDIR, so that no parent of the tree counts as a shared temporary directory.
	t.Setenv("TMPDIR", filepath.Join(top, "tmp"))
	t.Setenv("HOME", filepath.Join(top, "home"))
	t.Setenv("USERPROFILE", filepath.Join(top, "home"))
	t.Setenv("XDG_CONFIG_HOME", filepath.Join(top, "home", ".config"))
	for _, f := range append(files, "home/.hidden") {
		name, text, _ := strings.Cut(f, "=")
		path := filepath.Join(top, name)
		if strings.HasSuffix(name, "/") {
			make(t, path)
			continue
		}
		make(t, filepath.Dir(path))
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(filepath.Join(top, at))
	return top
}

func make(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
}

// workerFiles scans the project and returns the files that a worker gets. Empty directories end in a slash.
func workerFiles(t *testing.T, p *project.Project) []string {
	t.Helper()
	if err := p.Scan(); err != nil {
		t.Fatal(err)
	}
	set, err := staging.Build(t.Context(), p.Inputs(), staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for f := range set.All() {
		if n := len(list); n > 0 && strings.HasSuffix(list[n-1], "/") && strings.HasPrefix(f.Path, list[n-1]) {
			list = list[:n-1]
		}
		name := f.Path
		if f.Mode&(1<<16) != 0 {
			name += "/"
		}
		list = append(list, name)
	}
	return list
}

// short replaces the worker's path for files outside the project, but below top, with OUT. The result has slashes.
func short(top, text string) string {
	if drive := filepath.VolumeName(top); drive != "" {
		top = "/" + drive[:1] + top[len(drive):]
	}
	return strings.ReplaceAll(filepath.ToSlash(text), "outside"+filepath.ToSlash(top), "OUT")
}

func left(p *project.Project) string {
	line, likely := p.Contents.Omitted()
	if likely {
		return "warning: " + line
	}
	return line
}

func begin(t *testing.T, o project.Options, program string, words ...string) (*project.Project, []string) {
	t.Helper()
	p, err := project.New(o)
	if err != nil {
		t.Fatal(err)
	}
	for i := range words {
		words[i] = strings.ReplaceAll(p.Args.AddTyped(words[i]), "\x00", "@")
	}
	if err := p.Program(program); err != nil {
		t.Fatal(err)
	}
	return p, words
}

// The command and its location determine which directory is sent, if any.
func TestWhichDirectory(t *testing.T) {
	files := []string{"repo/.git/HEAD", "repo/sub/a.py", "repo/sub/b.txt", "repo/c.txt", "js/package.json", "js/src/x.js", "plain/a.py", "plain/b.txt",
		"home/a.py", "home/b.txt", "home/dir/c.txt", "home/dots/.git/HEAD", "other/app"}
	for _, tt := range []struct {
		name, at string
		script   bool
		program  string
		words    string
		want     string // root, directory to start in, program, and files
		args     string
	}{
		{"script", "plain", true, "a.py", "", "plain  a.py: a.py b.txt", ""},
		{"interpreter", "plain", true, "", "a.py", "plain  : a.py b.txt", "a.py"},
		{"repository", "repo/sub", true, "a.py", "../c.txt", "repo sub sub/a.py: c.txt sub/a.py sub/b.txt", "../c.txt"},
		{"project", "js/src", true, "", "x.js", "js src : package.json src/x.js", "x.js"},
		{"program elsewhere", "repo/sub", false, "../../other/app", "x", "repo sub OUT/other/app: c.txt OUT/other/app sub/a.py sub/b.txt", "x"},
		{"program here", "repo/sub", false, "a.py", "x", "repo sub sub/a.py: c.txt sub/a.py sub/b.txt", "x"},
		{"out of the project and back", "repo", false, "", "../repo/c.txt", "repo  : c.txt sub/a.py sub/b.txt", "@/c.txt"},
		{"program with an output", "repo", false, "", "sub/new", "repo  : c.txt sub/a.py sub/b.txt", "sub/new"},
		{"program provided by the sites", "plain", false, "", "", "plain  :", ""},
		{"pattern", "repo/sub", false, "", "*.txt", "repo sub : c.txt sub/a.py sub/b.txt", "*.txt"},
		{"home", "home", true, "", "a.py dir/c.txt", "home  : a.py dir/c.txt", "a.py dir/c.txt"},
		{"home itself", "home", true, "a.py", ". ~/b.txt", "home  a.py: a.py b.txt", ". @/b.txt"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			top := tree(t, tt.at, files...)
			p, args := begin(t, project.Options{ReadsDir: tt.script}, tt.program, strings.Fields(tt.words)...)
			list := workerFiles(t, p)
			root, _ := filepath.Rel(top, p.Root)
			got := strings.TrimSpace(root + " " + p.Dir + " " + p.App + ": " + strings.Join(list, " "))
			if got = short(top, got); got != tt.want {
				t.Errorf("got  %s\nwant %s", got, tt.want)
			}
			if got := filepath.ToSlash(strings.Join(args, " ")); got != tt.args {
				t.Errorf("got the arguments %q, want %q", got, tt.args)
			}
		})
	}
}

// A path in the command refers to the same file on the worker as on this machine.
func TestPaths(t *testing.T) {
	skip.UnlessUnix(t, "the command has paths such as /etc/hosts")
	top := tree(t, "p/sub", "p/.git/HEAD", "p/data/in", "p/sub/x", "models/a.pt", "more/a.pt", "set/one", "set/two", "results/")
	in := []string{"--in=" + top + "/p/data/in", top + "/models/a.pt", "../../more/a.pt", top + "/set", top + "/set/two", "--out", top + "/results/new",
		"/usr/bin/env", "/etc/hosts", "/dev/null", "/", "/new", top, "s/a/b/", "https://x.org/a", "x", "--lr=0.1", "=", "", top + "/nowhere/x", "a=~/.hidden"}
	want := []string{"--in=@/data/in", "@/OUT/models/a.pt", "@/OUT/more/a.pt", "@/OUT/set", "@/OUT/set/two", "--out", "@/OUT/results/new",
		"/usr/bin/env", "/etc/hosts", "/dev/null", "/", "/new", top, "s/a/b/", "https://x.org/a", "x", "--lr=0.1", "=", "", top + "/nowhere/x", "a=@/OUT/home/.hidden"}
	p, got := begin(t, project.Options{}, "", in...)
	if d := cmp.Diff(strings.Join(want, "\n"), short(top, strings.Join(got, "\n"))); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if d := cmp.Diff("data/in OUT/home/.hidden OUT/models/a.pt OUT/more/a.pt OUT/results/ OUT/set/one OUT/set/two sub/x", short(top, strings.Join(workerFiles(t, p), " "))); d != "" {
		t.Errorf("files (-want +got):\n%s", d)
	}
}

// Ignored and private files are sent only if the command names them.
func TestIgnoredFilesAreNotSent(t *testing.T) {
	key := "=-----BEGIN OPENSSH PRIVATE KEY-----\n"
	files := []string{"p/.git/HEAD", "p/.gitignore=data/\n*.log\n/results\n", "p/a.py", "p/x.log", "p/data/raw/big", "p/data/raw/.env", "p/data/small", "p/results/old",
		"p/.env", "p/.env.local", "p/.env.example", "p/.netrc", "p/.ssh/config", "p/id_rsa" + key, "p/id_rsa.pub", "p/host.pem" + key, "p/ca.pem=-----BEGIN CERTIFICATE-----", "p/sites.toml",
		"p/venv/pyvenv.cfg", "p/venv/bin/python", "p/conda/conda-meta/history", "p/zorilla-runs/abcdefgh/report.json", "p/zorilla-examples/x", "p/out/.gitignore=*\n", "p/out/report.json", "p/out/receipt.json", "p/out/x",
		"p/now/.gitignore=*", "p/now/y", "p/lib/__pycache__/a.pyc", "p/lib/a.py"}
	always := []string{".env.example", ".gitignore", "a.py", "ca.pem", "id_rsa.pub", "lib/a.py", "now/", "out/", "zorilla-examples/x"}
	for _, tt := range []struct {
		words, rules string
		more         []string
	}{
		{"a.py", "", []string{"data/", "results/"}},
		{"data/small", "", []string{"data/small", "results/"}},
		{"data", "", []string{"data/raw/big", "data/small", "results/"}},
		{"data/raw/.env x.log .env", "", []string{".env", "data/raw/.env", "results/", "x.log"}},
		{"sites.toml zorilla-runs/abcdefgh", "", []string{"data/", "results/", "sites.toml", "zorilla-runs/abcdefgh/report.json"}},
		{"a.py", "!data/raw\n!*.log\nlib\n", []string{".zorillaignore", "data/raw/big", "results/", "x.log", "lib/", "-lib/a.py"}},
		{"a.py", "!/results\n", []string{".zorillaignore", "data/", "results/old"}},
	} {
		t.Run(tt.words+" "+strings.ReplaceAll(tt.rules, "/", "_"), func(t *testing.T) {
			list := files
			if tt.rules != "" {
				list = append(slices.Clone(files), "p/.zorillaignore="+tt.rules)
			}
			tree(t, "p", list...)
			p, _ := begin(t, project.Options{ReadsDir: true}, "", strings.Fields(tt.words)...)
			want := slices.Concat(always, tt.more)
			want = slices.DeleteFunc(want, func(w string) bool { return strings.HasPrefix(w, "-") || slices.Contains(tt.more, "-"+w) })
			slices.Sort(want)
			got := workerFiles(t, p)
			slices.Sort(got)
			if d := cmp.Diff(want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

// Special and unreadable files do not prevent the other files from being sent.
func TestSpecialFiles(t *testing.T) {
	skip.UnlessUnix(t, "Windows has no such special files")
	top := tree(t, "p", "p/a.py", "p/secret", "p/locked/x", "p/\xff\xfe")
	for _, err := range []error{
		os.Symlink("loop", "loop"), os.Symlink("..", "up"), os.Symlink("nowhere", "dangling"),
		exec.Command("mkfifo", "pipe").Run(), os.Chmod("secret", 0), os.Chmod("locked", 0),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { os.Chmod(filepath.Join(top, "p/locked"), 0o700) })
	p, _ := begin(t, project.Options{ReadsDir: true}, "a.py")
	got := workerFiles(t, p)
	want := []string{"a.py", "dangling", "locked/", "loop", "up", "\xff\xfe"}
	if os.Getuid() == 0 { // root can read every file
		want = []string{"a.py", "dangling", "locked/x", "loop", "secret", "up", "\xff\xfe"}
	} else if !strings.Contains(left(p), "2 ") || !strings.Contains(left(p), "locked") {
		t.Errorf("Omitted() = %q, want the number of unreadable files and the first name", left(p))
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// A project that is too large is refused, and the error names the largest entries. Files that are named
// explicitly do not count toward the limit.
func TestLimits(t *testing.T) {
	top := tree(t, "p/sub", "p/.git/HEAD", "p/sub/a.py", "p/data/raw/x", "p/image.sif", "p/big/.gitignore=x", "p/big/x")
	grow := func(name string, size int64) {
		if err := os.Truncate(filepath.Join(top, "p", name), size); err != nil {
			t.Fatal(err)
		}
	}
	grow("image.sif", 3<<30)
	grow("big/x", 2<<30)
	p, _ := begin(t, project.Options{ReadsDir: true}, "a.py")
	if err := p.Scan(); err != nil || p.Dir != "" {
		t.Errorf("Scan() = %v, Dir = %q; want only the current directory to be sent", err, p.Dir)
	}
	golden.Check(t, "large repository", p)
	t.Chdir("..")
	p, _ = begin(t, project.Options{ReadsDir: true}, "", "image.sif")
	if err := p.Scan(); err != nil {
		t.Errorf("Scan() with a large named file = %v", err)
	}
	golden.Check(t, "large named file", p)
	golden.Check(t, "large ignored file", left(p))
	grow("data/raw/x", 2<<30)
	p, _ = begin(t, project.Options{ReadsDir: true}, "", "image.sif")
	golden.Check(t, "large project", p.Scan())
	if at := p.Files.Input("data/raw", ""); at != "data/raw" || p.Scan() != nil {
		t.Errorf("Input() = %s, Scan() = %v; want data/raw and no error, because inputs have no size limit", at, p.Scan())
	}
}

// Exactly the files that git does not ignore are sent.
func TestIgnoreRulesMatchGit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	for _, rules := range []map[string]string{
		{"": "*.o\n!keep.o\n/build/\n**/cache/\ndoc/*.txt\n"},
		{"": "*\n!*/\n!*.py\n", "sub": "!x.o\nx.py\n"},
		{"": "data/*\n!data/keep/\ndata/keep/*\n!data/keep/a\n", "data": "!x.o\n"},
		{"": "# nothing\n\\#c\n\\!d\ntrail \nend\\ \n[a-c].txt\nfoo/**/x.o\n", "foo": "*.py\n!/x.py\n"},
		{"": "sub\n!sub/x.py\n", "sub": "!*\n"},
		{"": "*.o\r\nbuild\r\n", "sub": "/sub/\n!*.o\n"},
	} {
		tree(t, ".")
		make(t, "p")
		t.Chdir("p")
		for _, dir := range []string{"", "sub", "sub/sub", "data", "data/keep", "build", "foo", "foo/bar", "foo/bar/cache", "doc", "cache"} {
			make(t, filepath.Join(".", dir))
			for _, name := range []string{"x.o", "keep.o", "x.py", "a", "a.txt", "d.txt", "#c", "!d", "trail", "end "} {
				if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
					t.Fatal(err)
				}
			}
		}
		for dir, text := range rules {
			if err := os.WriteFile(filepath.Join(dir, ".gitignore"), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		git := func(args ...string) string {
			out, err := exec.Command("git", args...).CombinedOutput()
			if err != nil {
				t.Fatalf("git %s: %v: %s", args, err, out)
			}
			return string(out)
		}
		git("init", "-q", ".")
		git("add", "-f", "build/x.o", "doc/a.txt") // git does not ignore tracked files
		want := strings.Split(strings.TrimSuffix(git("ls-files", "-z", "--cached", "--others", "--exclude-standard"), "\x00"), "\x00")
		slices.Sort(want)
		p, _ := begin(t, project.Options{ReadsDir: true}, "")
		got := slices.DeleteFunc(workerFiles(t, p), func(name string) bool { return strings.HasSuffix(name, "/") })
		slices.Sort(got)
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("%q (-git +got):\n%s", rules, d)
		}
	}
}

// A path that only a host may have is decided there, and a path has one meaning in the whole command.
func TestHostPaths(t *testing.T) {
	skip.UnlessUnix(t, "the absolute paths of this machine must be valid on hosts")
	top := tree(t, "p", "p/x", "home/data/here", "ref/g.fa")
	p, err := project.New(project.Options{Remote: true, Written: []string{"~/log-*"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ word, want string }{
		{"~/data/set", "<~/data/set>/data/set"},
		{"--in=TOP/ref/*.bam", "--in=<TOP/ref/*.bam>TOP/ref/*.bam"},
		{"~/data/set/a/b", "<~/data/set>/data/set/a/b"},
		{"~/log-1", "@/OUT/home/log-1"},
		{"../ref/new", "@/OUT/ref/new"},
		{"TOP/ref/g", "@/OUT/ref/g"},
		{"~/data/here", "@/OUT/home/data/here"},
		{"open('TOP/home/data/here')", "open('@/OUT/home/data/here')"},
		{"open('TOP/home/data/here2')", "open('TOP/home/data/here2')"},
		{"host:TOP/home/data/here", "host:TOP/home/data/here"},
		{"TOP/home/data/set/c/d", "<TOP/home/data/set>TOP/home/data/set/c/d"},
	} {
		got := p.Args.AddTyped(strings.ReplaceAll(tt.word, "TOP", top))
		got = wire.ExpandHostPaths(got, func(h wire.HostPath) string { return "<" + h.Path + ">" })
		got = strings.NewReplacer(wire.DirMark, "@", top, "TOP").Replace(short(top, got))
		if got != tt.want {
			t.Errorf("Add(%q) = %q, want %q", tt.word, got, tt.want)
		}
	}
	if paths := p.Args.SitePaths(); len(paths) > 0 {
		t.Errorf("sites must have %q, which the command may create", paths)
	}
}

// Without git, the file of a build tool marks the root. A module belongs to the build that includes it.
func TestRootMarkers(t *testing.T) {
	for _, tt := range []struct{ files, want string }{
		{"p/a/pom.xml", "p/a"},
		{"p/pom.xml=<modules> p/a/pom.xml=<modules> p/a/b/pom.xml", "p"},
		{"p/pom.xml p/a/pom.xml", "p/a"},
		{"p/settings.gradle=include('a') p/a/build.gradle", "p"},
		{"p/settings.gradle.kts", "p"},
		{"p/build.gradle.kts", "p"},
		{"p/build.sbt", "p"},
		{"p/project.clj", "p"},
		{"p/study.Rproj", "p"},
		{"p/.Rproj.user/", "p/a/b"},
	} {
		t.Run(tt.files, func(t *testing.T) {
			top := tree(t, "p/a/b", append(strings.Fields(tt.files), "p/a/b/")...)
			p, _ := begin(t, project.Options{ReadsDir: true}, "")
			if want := filepath.Join(top, tt.want); p.Root != want {
				t.Errorf("the root is %s, want %s", p.Root, want)
			}
		})
	}
}

// A start script gets its whole application without the secrets, unless that directory may hold unrelated files.
func TestApplicationDirectory(t *testing.T) {
	skip.UnlessUnix(t, "start scripts are for Unix")
	const whole, onlyJars = "bin/sim conf/sim.conf lib/sim.jar", "bin/sim lib/sim.jar"
	for app, want := range map[string]string{
		"p/build/install/sim": whole,
		"p/tracked":           whole,
		"home/tools/sim":      whole,
		"home":                onlyJars,
		"home/.local":         onlyJars,
		"home/.sdkman/sim":    onlyJars,
		"p/build/.hidden":     onlyJars,
	} {
		t.Run(app, func(t *testing.T) {
			files := []string{"p/.git/HEAD", "p/.gitignore=build\n*.jar\n*.conf", "p/build/other"}
			for _, name := range []string{"bin/sim=#!/bin/sh\njava Main", "lib/sim.jar=PK\x03\x04", "conf/sim.conf", "conf/.env", "conf/store.p12", "conf/keystore.jks", ".aws/credentials"} {
				files = append(files, app+"/"+name)
			}
			top := tree(t, "p", files...)
			p, _ := begin(t, project.Options{}, filepath.Join(top, app, "bin", "sim"))

			var got []string
			for _, name := range workerFiles(t, p) {
				if name != ".gitignore" && name != "build/" {
					got = append(got, strings.TrimPrefix(name, strings.TrimSuffix(p.App, "bin/sim")))
				}
			}
			if got := strings.Join(got, " "); got != want {
				t.Errorf("workers get %s, want %s", got, want)
			}
		})
	}
}

// Of the files that git ignores, a script that starts Java gets the jars and classes of the build.
func TestBuiltJars(t *testing.T) {
	tree(t, "p", "p/.git/HEAD", "p/.gitignore=target\ndata\n*.jar", "p/.zorillaignore=old.jar", "p/run.sh", "p/tool.jar", "p/data/x.jar",
		"p/m/target/m.jar", "p/m/target/m-sources.jar", "p/m/target/old.jar", "p/m/target/classes/A.class", "p/m/target/core/B.class", "p/m/target/site/index.html")
	p, _ := begin(t, project.Options{}, "run.sh")
	p.Files.SendBuiltJars()

	const want = ".gitignore .zorillaignore data/ m/target/classes/A.class m/target/core/B.class m/target/m.jar run.sh tool.jar"
	if got := strings.Join(workerFiles(t, p), " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// The other files of a Java build, and the checksums beside a jar, are not worth a message.
func TestJavaBuildIsQuiet(t *testing.T) {
	for build, dir := range map[string]string{"pom.xml": "target", "build.sbt": "target", "build.gradle.kts": "build", "other.txt": "target"} {
		t.Run(build, func(t *testing.T) {
			top := tree(t, "p", "p/.git/HEAD", "p/.gitignore="+dir+"\nVersion.java", "p/m/"+build, "p/m/Version.java", "p/m/"+dir+"/app.jar=PK\x03\x04",
				"p/m/"+dir+"/status/files.lst", "home/.cache/x/dep.jar=PK\x03\x04", "home/.cache/x/dep.jar.sha1")
			classPath := "m/" + dir + "/app.jar" + string(filepath.ListSeparator) + filepath.Join(top, "home/.cache/x/dep.jar")
			p, _ := begin(t, project.Options{ReadsDir: true}, "", classPath)
			files := strings.Join(workerFiles(t, p), " ")

			omitted, _ := p.Contents.Omitted()
			if (omitted != "") != (build == "other.txt") {
				t.Errorf("the omitted files are %q", omitted)
			}
			if warnings := p.Contents.Warnings(); len(warnings) > 0 || strings.Contains(files, "sha1") {
				t.Errorf("got the files %s and the warnings %q", files, warnings)
			}
		})
	}
}

// A directory of classes has as little effect on the limits as a jar.
func TestClassesHaveNoLimit(t *testing.T) {
	for build, wantErr := range map[string]bool{"pom.xml": false, "other.txt": true} {
		t.Run(build, func(t *testing.T) {
			skip.UnlessLinux(t, "needs sparse files")
			tree(t, "p", "p/"+build, "p/target/classes/data")
			if err := os.Truncate("target/classes/data", 2<<30); err != nil {
				t.Fatal(err)
			}
			p, _ := begin(t, project.Options{ReadsDir: true}, "", "target/classes")
			if err := p.Scan(); (err != nil) != wantErr {
				t.Errorf("got %v", err)
			}
		})
	}
}

// Typing the path of a start script does not open its directory to a sandbox.
func TestSandboxGetsNoApplication(t *testing.T) {
	skip.UnlessUnix(t, "start scripts are for Unix")
	top := tree(t, "p", "p/x", "home/tools/sim/bin/sim=#!/bin/sh\njava Main", "home/tools/sim/lib/sim.jar=PK\x03\x04")
	p, _ := begin(t, project.Options{Untrusted: project.BoundaryOf(".", "")}, "", filepath.Join(top, "home/tools/sim/bin/sim"))
	if got := short(top, strings.Join(workerFiles(t, p), " ")); got != "OUT/home/tools/sim/bin/sim" {
		t.Errorf("a sandbox gets %s, want only the typed script", got)
	}
}
