package project_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/gat/x/textfile/textfiletest"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
)

// sent returns the files that a worker gets, separated by spaces. It omits directories and ignore files.
func sent(t *testing.T, top string, p *project.Project) string {
	t.Helper()
	list := slices.DeleteFunc(workerFiles(t, p), func(name string) bool {
		return strings.HasSuffix(name, "/") || strings.HasSuffix(name, "ignore")
	})
	return short(top, strings.Join(list, " "))
}

func symlinks(t *testing.T, pairs ...string) {
	t.Helper()
	skip.UnlessSymlinks(t)
	for _, pair := range pairs {
		name, target, _ := strings.Cut(pair, " -> ")
		if err := os.Symlink(target, name); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRepositories(t *testing.T) {
	for _, tt := range []struct{ name, at, files, want string }{
		{"nested", "p", "p/.git/HEAD p/.gitignore=*.csv p/a.csv p/m/.git/HEAD p/m/.gitignore=*.o p/m/b.csv p/m/b.o p/z.o", "m/b.csv z.o"},
		{"zorillaignore applies in a nested repository", "p", "p/.git/HEAD p/.zorillaignore=*.csv p/m/.git/HEAD p/m/b.csv p/m/c", "m/c"},
		{"exclude file of a submodule", "p", "p/.git/modules/m/info/exclude=/x p/m/.git=gitdir:../.git/modules/m p/m/x p/m/y p/x", "m/y x"},
		{"exclude file of a work tree", "w", "p/.git/info/exclude=x p/.git/worktrees/w/commondir=../.. w/.git=gitdir:../p/.git/worktrees/w w/x w/y", "y"},
		{"inside a dotfiles repository", "home/p", "home/.git/HEAD home/.gitignore=* home/p/.gitignore=x home/p/x home/p/d/y", "d/y"},
		{"inside a dotfiles repository that allows directories", "home/p", "home/.git/HEAD home/.gitignore=*\n!*/ home/p/d/y", "d/y"},
		{"project inside a dotfiles repository", "home/p/d", "home/.git/HEAD home/.gitignore=* home/p/package.json home/p/d/y", "d/y package.json"},
		{"in an ignored directory", "p/build/a", "p/.git/HEAD p/.gitignore=build p/in p/build/a/params p/build/b/x", "build/a/params in"},
		{"byte order mark", "p", "p/.gitignore=\uFEFFx p/.zorillaignore=\xff\xfey\x00 p/x p/y p/z", "z"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			top := tree(t, tt.at, strings.Split(tt.files, " ")...)
			p, _ := begin(t, project.Options{ReadsDir: true}, "")
			if got := sent(t, top, p); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// The tracked files of a submodule are sent, even if the submodule is in an ignored directory and its own
// ignore rules match them.
func TestTrackedInSubmodule(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	top := tree(t, "p", "p/.gitignore=lib/", "p/lib/other", "p/lib/m/.gitignore=*.csv", "p/lib/m/kept.csv", "p/lib/m/new.csv", "p/lib/m/a")
	out, err := exec.Command("sh", "-ec", `git init -q; cd lib/m; git init -q; git add -f kept.csv
git -c user.name=u -c user.email=u@example.org commit -qm one; cd ../..; git add -f lib/m`).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p, _ := begin(t, project.Options{ReadsDir: true}, "")
	if got, want := sent(t, top, p), "lib/m/a lib/m/kept.csv"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Each symbolic link either resolves to its file on the worker, or is reported to the user.
func TestLinks(t *testing.T) {
	top := tree(t, "p", "p/.gitignore=raw\nhop\n", "p/raw/a=a", "p/raw/b", "p/raw/d/c=c", "p/.env=secret", "far/f=f", "far/g=g", "far/unused",
		"dir/x=x", "dir/.env", "home/.aws/credentials", "huge/file")
	if err := os.Truncate("../huge/file", 2<<30); err != nil {
		t.Fatal(err)
	}
	symlinks(t, "ignored -> raw/a", "hop -> raw/d", "chain -> hop/c", "relative -> ../far/f", "absolute -> "+top+"/far/f", "dir -> ../dir",
		"../dir/next -> ../far/g", "../dir/back -> ../p/raw/a", "loop -> loop", "dangling -> none",
		"secret -> .env", "keys -> ../home/.aws", "huge -> ../huge", "system -> /dev/null", "up -> ..")
	p, _ := begin(t, project.Options{ReadsDir: true}, "", "sec*") // a wildcard match is not enough to send a secret
	if err := p.Scan(); err != nil {
		t.Fatal(err)
	}
	set, err := staging.Build(t.Context(), p.Inputs(), staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var files, reported []string
	worker := t.TempDir()
	for f := range set.All() {
		to := filepath.Join(worker, f.Path)
		switch {
		case f.Link != "":
			err = os.Symlink(f.Link, to)
		case f.Mode&(1<<16) != 0:
			err = os.Mkdir(to, 0o700)
		default:
			files = append(files, f.Path)
			err = os.WriteFile(to, []byte(short(top, f.Path)), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if got, want := short(top, strings.Join(files, " ")), ".gitignore OUT/dir/x OUT/far/f OUT/far/g raw/a raw/d/c"; got != want {
		t.Errorf("got the files %q, want %q", got, want)
	}
	for name, want := range map[string]string{"ignored": "raw/a", "chain": "raw/d/c", "relative": "OUT/far/f", "absolute": "OUT/far/f",
		"dir/x": "OUT/dir/x", "dir/next": "OUT/far/g", "dir/back": "raw/a"} {
		got, err := os.ReadFile(filepath.Join(worker, name))
		if string(got) != want {
			t.Errorf("%s leads to %q (%v), want %s", name, got, err, want)
		}
	}
	for _, text := range set.Outside {
		name, _, _ := strings.Cut(text, " -> ")
		reported = append(reported, filepath.Base(name))
	}
	if got, want := strings.Join(reported, " "), "huge keys secret system up"; got != want {
		t.Errorf("got the reported links %q, want %q", got, want)
	}
	if places := p.Files.Layout().Places; len(places) > 0 {
		t.Errorf("links allow a site to write to %v", places)
	}
}

func TestNamedFiles(t *testing.T) {
	for _, tt := range []struct{ words, want, args string }{
		{"../ref/g.fa", "OUT/ref/g.dict OUT/ref/g.fa OUT/ref/g.fa.fai", "@/OUT/ref/g.fa"},
		{"../ref/g", "OUT/ref/g.dict OUT/ref/g.fa OUT/ref/g.fa.fai OUT/ref/g.txt", "@/OUT/ref/g"},
		{"raw/x.db", "raw/x.db raw/x.db-wal", "raw/x.db"},
		{"-I../ref/gg a=../ref/gg,raw/y @raw/y", "OUT/ref/gg raw/y", "-I@/OUT/ref/gg a=@/OUT/ref/gg,raw/y @raw/y"},
		{"data/gg", "data OUT/ref/gg", "data/gg"},
		{"data/g*.txt", "data OUT/ref/g.dict OUT/ref/g.txt", "data/g*.txt"},
		{"../alias/gg", "OUT/alias/gg", "@/OUT/alias/gg"},
		{"zorilla-last/x", "zorilla-runs/abcdefgh/x", "@/zorilla-runs/abcdefgh/x"},
	} {
		t.Run(strings.ReplaceAll(tt.words, "/", "_"), func(t *testing.T) {
			top := tree(t, "p", "p/.gitignore=raw\ndata", "p/raw/x.db", "p/raw/x.db-wal", "p/raw/y", "p/zorilla-runs/abcdefgh/report.json", "p/zorilla-runs/abcdefgh/x",
				"ref/g.fa", "ref/g.fa.fai", "ref/g.dict", "ref/g.txt", "ref/gg", "ref/g.fa.p12")
			symlinks(t, "data -> ../ref", "../alias -> ref", "zorilla-last -> zorilla-runs/abcdefgh")
			p, args := begin(t, project.Options{ReadsDir: true}, "", strings.Fields(tt.words)...)
			if got := sent(t, top, p); got != tt.want {
				t.Errorf("got the files %q, want %q", got, tt.want)
			}
			if got := short(top, strings.Join(args, " ")); got != tt.args {
				t.Errorf("got the arguments %q, want %q", got, tt.args)
			}
		})
	}
}

func TestLeftReportsOmittedFiles(t *testing.T) {
	for _, tt := range []struct {
		name, at, files string
		want            string // part of the message; empty if there must be no message
		likely          bool
	}{
		{"dotenv", "p", "p/.gitignore=.env p/.env", "--input .env", false},
		{"dotenv that is named as a secret", "p", "p/.env", "", false},
		{"settings first", "p", "p/.gitignore=a\nlocal.conf p/a=1 p/local.conf", "--input local.conf --input a", true},
		{"ignored", "p", "p/.gitignore=n p/n", "--input n", false},
		{"many in a directory", "p", "p/.gitignore=d/* p/d/1 p/d/2 p/d/3 p/d/4", "--input d", false},
		{"byproducts", "p", "p/.gitignore=*.o\nempty p/a.o p/empty/ p/__pycache__/x p/.netrc", "", false},
		{"generated", "p", "p/.gitignore=build p/build/x", "", false},
		{"dotenv of another program", "p", "p/.gitignore=.env p/docker/.env p/main.py=load('.env')", "--input docker/.env", false},
		{"excluded by zorillaignore", "p", "p/.zorillaignore=.env p/.env", "", false},
		{"large and excluded", "p", "p/.zorillaignore=d p/d/x=" + strings.Repeat("x", 2<<20), "", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tree(t, tt.at, append([]string{tt.at + "/main.py"}, strings.Split(tt.files, " ")...)...)
			p, _ := begin(t, project.Options{}, "main.py")
			workerFiles(t, p)
			got, likely := p.Contents.Omitted()
			if !strings.Contains(filepath.ToSlash(got), tt.want) || (got == "") != (tt.want == "") || likely != tt.likely {
				t.Errorf("Omitted() = %q, %v; want %q in the message, %v", got, likely, tt.want, tt.likely)
			}
			if got != "" {
				golden.Check(t, "", got)
			}
		})
	}
}

func TestVariables(t *testing.T) {
	tree(t, "p", "p/sim=\x7fELF\x00STEPS\x00", "p/a.py=os.environ.get('LR')\nEDITOR = 1", "p/notes.txt=$PAGER")
	p, _ := begin(t, project.Options{Command: []string{"${N:-1}"}}, "sim")
	workerFiles(t, p)
	got := p.Contents.Sources.Variables([]string{"EDITOR", "LR", "N", "PAGER", "PYTHONHASHSEED", "STEP", "STEPS"})
	if want := []string{"LR", "N", "PYTHONHASHSEED", "STEPS"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAlteredIgnoreFile(t *testing.T) {
	top := tree(t, "p", "p/a.csv", "p/b.csv", "p/é", "p/z")
	for seed := range textfiletest.Seeds {
		data := textfiletest.Alter(seed, "*.csv\n# data\n!b.csv \né\n", textfiletest.LineEnds()...)
		if err := os.WriteFile(".zorillaignore", data, 0o644); err != nil {
			t.Fatal(err)
		}
		p, _ := begin(t, project.Options{ReadsDir: true}, "")
		if got, want := sent(t, top, p), "b.csv z"; got != want {
			t.Errorf("%q: got %q, want %q", data, got, want)
		}
	}
}
