package staging_test

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// The ways in which a workspace finds changes.
const (
	byScan      = "scan"
	byWatch     = "watch"
	byOverlayfs = "overlay"
)

// A testSpace is a workspace in which a test runs shell scripts.
type testSpace struct {
	*staging.Workspace
	t       testing.TB
	project string // the directory in which the scripts start
	results string // the directory in which Finish leaves the results
	mount   string // the command that mounts overlayfs, or ""
}

// forEachMethod runs a test for each way in which a workspace finds changes.
func forEachMethod(t *testing.T, test func(t *testing.T, method string)) {
	for _, method := range []string{byScan, byWatch, byOverlayfs} {
		t.Run(method, func(t *testing.T) { test(t, method) })
	}
}

// newSpace returns a workspace with the files of the directory src. The script setup may add files that are not in the set.
func newSpace(t testing.TB, method, src, setup string) *testSpace {
	t.Helper()
	set, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "."}}, staging.BuildOptions{HardLinks: true})
	must(t, err)
	store := openStore(t, 0)
	must(t, store.Fetch(t.Context(), request(serving(t, set), set.Name())))

	top := scratch(t)
	s := &testSpace{t: t, project: filepath.Join(top, staging.ProjectDir)}
	cfg := staging.WorkspaceConfig{Dir: top, Inputs: &staging.Inputs{Store: store, Set: set.Name()}, Aliases: []string{s.project}}
	cfg.LeavesSpare = true
	must(t, os.MkdirAll(s.project, 0o700))
	must(t, cfg.Inputs.Copy(t.Context(), openRoot(t, s.project)))
	shell(t, s.project, setup)

	switch method {
	case byWatch:
		cfg.Notifier = new(changes.Notifier)
		cfg.Reused = true
		t.Cleanup(cfg.Notifier.Close)
	case byOverlayfs:
		skip.UnlessLinux(t, "other systems have no overlayfs")
		if err := overlayfsWorks(); err != nil {
			t.Skip("this host does not allow overlayfs:", err)
		}
		cfg.Dir = scratch(t)
		cfg.Lower, err = staging.OpenLower(t.Context(), top, nil)
		must(t, err)
		t.Cleanup(cfg.Lower.Close)
		s.mount = mountCommand(top, cfg.Dir, scratch(t))
	}

	s.results = filepath.Join(cfg.Dir, staging.ProjectDir)
	s.Workspace, err = staging.NewWorkspace(t.Context(), cfg)
	must(t, err)
	t.Cleanup(s.Close)
	return s
}

// scratch returns a temporary directory that is removed even if it has directories without permissions.
func scratch(t testing.TB) string {
	dir := filepath.Join(t.TempDir(), "dir")
	must(t, os.Mkdir(dir, 0o700))
	t.Cleanup(func() { disk.Remove(dir) })
	return dir
}

// mountCommand returns a shell command that mounts overlayfs on lower. When the shell exits, it removes the marker of
// the option volatile, which would prevent the next mount.
func mountCommand(lower, upper, work string) string {
	marker := filepath.Join(work, "work", "incompat")
	mount := fmt.Sprintf("mount -t overlay -o 'userxattr,volatile,lowerdir=%s,upperdir=%s,workdir=%s' overlay '%[1]s'", lower, upper, work)
	unmark := fmt.Sprintf("rm -f '%s/volatile/dirty'; rmdir '%[1]s/volatile' '%[1]s'", marker)
	return mount + `; trap "` + unmark + `" EXIT`
}

var overlayfsWorks = sync.OnceValue(func() error {
	dir, err := os.MkdirTemp("", "overlay")
	if err != nil {
		return err
	}
	defer disk.Remove(dir)
	script := "mkdir -p l/d u w; " + mountCommand(dir+"/l", dir+"/u", dir+"/w") + "; rmdir l/d; mkdir l/d"
	cmd := exec.Command("unshare", "-rm", "sh", "-ec", script)
	cmd.Dir = dir
	return cmd.Run()
})

// run runs a script in the project, and returns its output.
func (s *testSpace) run(script string) string {
	s.t.Helper()
	cmd := exec.Command("sh", "-ec", "umask 022; cd '"+s.project+"'; "+script)
	if s.mount != "" {
		cmd = exec.Command("unshare", "-rm", "sh", "-ec", s.mount+"; "+cmd.Args[2])
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// view describes the files that a program sees, including those beside the project.
func (s *testSpace) view() string {
	s.t.Helper()
	return s.run(`cd ../../..; find . | sort | while read -r f; do ls -ld "$f" | cut -c1-10; echo "$f"; readlink "$f" || test -d "$f" || cat "$f"; done`)
}

// reset resets the workspace, and returns the directory with the results.
func (s *testSpace) reset(sel staging.Selection) (string, staging.Moved) {
	s.t.Helper()
	to := scratch(s.t)
	moved, err := s.Reset(s.t.Context(), to, sel)
	must(s.t, err)
	return to, moved
}

// finish returns the directory with the results of a worker.
func (s *testSpace) finish(sel staging.Selection) string {
	s.t.Helper()
	moved, err := s.Finish(s.t.Context(), sel)
	must(s.t, err)
	if !moved.Any {
		return s.t.TempDir()
	}
	return s.results
}

func selecting(t testing.TB, patterns ...string) staging.Selection {
	globs, err := glob.ParseList(patterns)
	must(t, err)
	return staging.Selection{Globs: globs}
}

// listing returns the entries below a directory, with the content of each file and the target of each
// link.
func listing(t *testing.T, dir string) map[string]string {
	t.Helper()
	list := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, path)
		switch {
		case err != nil || name == ".":
		case d.IsDir():
			list[name] = "/"
		case d.Type()&fs.ModeSymlink != 0:
			to, e := os.Readlink(path)
			list[name] = "-> " + to
			err = e
		case d.Type()&fs.ModeNamedPipe != 0:
			list[name] = "|"
		default:
			text, e := os.ReadFile(path)
			list[name] = string(text)
			err = e
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// Programs run one after another in the same working directory. The files that each program creates or
// changes are moved to its own results directory, and the next program finds the original inputs.
func TestWorkspaceReset(t *testing.T) {
	src := t.TempDir()
	write(t, src+"/input.txt", []byte("input"), 0o644)
	write(t, src+"/sub/old", []byte("old"), 0o600)
	write(t, src+"/sub/deep/er", []byte("er"), 0o600)
	cases := map[string]struct {
		script    string
		globs     []string
		keep      bool
		linked    bool
		own       map[string]string
		want      map[string]string
		unmatched []string
	}{
		"nothing": {},
		"new": {script: `echo 1 > a; mkdir -p new/x; echo 2 > new/x/b; echo 3 > sub/c; echo 4 > stdout; ln -s "$PWD/sub/old" new/link`,
			want: map[string]string{"a": "1\n", "new": "/", "new/x": "/", "new/x/b": "2\n", "sub": "/", "sub/c": "3\n", "stdout.file": "4\n", "new/link": "-> ../sub/old"}},
		"changed": {script: `echo more >> input.txt; rm packages; ln -s / packages`,
			want: map[string]string{"input.txt": "inputmore\n", "packages": "-> /"}},
		"removed":                 {script: `rm -r sub packages`},
		"file replaces directory": {script: `rm -r sub; echo 1 > sub`, want: map[string]string{"sub": "1\n"}},
		"directory replaces file": {script: `rm input.txt; mkdir input.txt; echo 1 > input.txt/x`, want: map[string]string{"input.txt": "/", "input.txt/x": "1\n"}},
		"closed":                  {script: `mkdir new; echo 1 > new/a; chmod 0 new sub`, want: map[string]string{"new": "/", "new/a": "1\n"}},
		"globs": {script: `mkdir new; echo 1 > new/a; echo 2 > new/b; echo 3 > c; echo more >> input.txt`, globs: []string{"new/a", "*.txt"},
			want: map[string]string{"new": "/", "new/a": "1\n", "input.txt": "inputmore\n"}},
		"pipe":                        {script: `mkdir new; mkfifo pipe new/pipe; echo 1 > a`, want: map[string]string{"a": "1\n", "new": "/", "pipe": "|", "new/pipe": "|"}},
		"cache":                       {script: `mkdir __pycache__ sub/__pycache__; echo 1 > __pycache__/a.pyc`},
		"cache by name":               {script: `mkdir __pycache__; echo 1 > __pycache__/a.pyc`, globs: []string{"**/*.pyc"}, want: map[string]string{"__pycache__": "/", "__pycache__/a.pyc": "1\n"}},
		"cache among all files":       {script: `mkdir sub/__pycache__; : >sub/__pycache__/a.pyc; : >a`, globs: []string{"**"}, want: map[string]string{"a": ""}},
		"reserved names":              {script: `echo 1 > stdout; echo 2 > stdout.file; mkdir stderr`, want: map[string]string{"stdout.file": "1\n", "stdout.file.file": "2\n", "stderr.file": "/"}},
		"unmatched":                   {script: `mkdir empty`, globs: []string{"empty", "*.csv"}, unmatched: []string{"empty", "*.csv"}, want: map[string]string{"empty": "/"}},
		"read-only top":               {script: `echo 1 > a; chmod 500 .`, want: map[string]string{"a": "1\n"}},
		"cache of a new module":       {script: `mkdir -p new/__pycache__; echo 1 > new/__pycache__/a`, want: map[string]string{"new": "/"}},
		"environment":                 {script: `mkdir -p new/env/lib node_modules; : > new/env/pyvenv.cfg; echo 1 > new/a`, want: map[string]string{"new": "/", "new/a": "1\n"}},
		"environment by name":         {script: `mkdir -p .pixi/a/conda-meta node_modules`, globs: []string{"**", ".pixi"}, unmatched: []string{"**", ".pixi"}, want: map[string]string{".pixi": "/", ".pixi/a": "/", ".pixi/a/conda-meta": "/"}},
		"environment in an input":     {script: `: > sub/pyvenv.cfg; mkdir sub/lib; echo 1 > sub/old`, want: map[string]string{"sub": "/", "sub/old": "1\n"}},
		"environment replaces a link": {script: `rm packages; mkdir -p packages/conda-meta`},
		"own inputs": {script: `cat data/x data/y input.txt > out; cat out > data/out; echo new > data/y`, own: map[string]string{"data/x": "x ", "data/y": "y ", "input.txt": "other"},
			want: map[string]string{"out": "x y other", "data": "/", "data/out": "x y other", "data/y": "new\n"}},
		"opened for writing":          {script: `: >>input.txt`},
		"same size and time":          {script: `cp -p input.txt t; printf INPUT >input.txt; touch -r t input.txt; rm t`, want: map[string]string{"input.txt": "INPUT"}},
		"through a removed hard link": {script: `ln sub/old ../link; echo more >>../link; rm ../link`, want: map[string]string{"sub": "/", "sub/old": "oldmore\n"}},
		"recreated directory":         {script: `rm -r sub; mkdir sub; echo 1 >sub/new`, want: map[string]string{"sub": "/", "sub/new": "1\n"}},
		"recreated project":           {script: `cd ..; rm -r "$OLDPWD"; mkdir "$OLDPWD"; echo 1 >"$OLDPWD/a"`, want: map[string]string{"a": "1\n"}},
		"outside": {script: `mkdir ../results; echo 1 >../results/a; echo 2 >../../b; echo 3 >../../../c`, globs: []string{"none"}, unmatched: []string{"none"},
			want: map[string]string{"zorilla-outside": "/", "zorilla-outside/results": "/", "zorilla-outside/results/a": "1\n",
				"zorilla-outside-2": "/", "zorilla-outside-2/b": "2\n", "zorilla-outside-3": "/", "zorilla-outside-3/c": "3\n"}},
		"cache beside the project": {script: `mkdir -p ../.cache/tool; echo 1 >../.cache/tool/a`},
		"mistyped glob": {script: `echo 1 >a.csv; echo 2 >sub/b.png; echo 3 >c.tmp`, globs: []string{"*.csv", "*.pgn", "!*.tmp"}, keep: true, unmatched: []string{"*.pgn"},
			want: map[string]string{"a.csv": "1\n", "zorilla-unmatched": "/", "zorilla-unmatched/sub": "/", "zorilla-unmatched/sub/b.png": "2\n"}},
		"linked file": {script: `echo 6 >e6; echo 7 >sub/e7; ln -s sub/e7 now; ln -s now best`, globs: []string{"best"},
			want: map[string]string{"best": "-> now", "now": "-> sub/e7", "sub": "/", "sub/e7": "7\n"}},
		"linked directory": {script: `mkdir s8 s9; : >s8/a; : >s9/a; : >s9/b.tmp; : >c; ln -s ../c s9/c; ln -s s9 last`, globs: []string{"last", "!*.tmp"},
			want: map[string]string{"last": "-> s9", "s9": "/", "s9/a": "", "s9/c": "-> ../c", "c": ""}},
		"linked input":         {script: `ln -s input.txt best; : >other`, globs: []string{"best"}, want: map[string]string{"best": "-> input.txt"}},
		"linked changed input": {script: `echo more >>input.txt; ln -s input.txt best`, globs: []string{"best"}, want: map[string]string{"best": "-> input.txt", "input.txt": "inputmore\n"}},
		"link through an input": {script: `: >alias/new; ln -s alias/new best`, globs: []string{"best"},
			want: map[string]string{"best": "-> sub/new", "sub": "/", "sub/new": ""}},
		"link to its own directory": {script: `mkdir new; : >new/a; ln -s . new/best`, globs: []string{"best"}, want: map[string]string{"new": "/", "new/best": "-> ."}},
		"link in a circle":          {script: `ln -s best a; ln -s a best`, globs: []string{"best"}, unmatched: []string{"best"}, want: map[string]string{"best": "-> a"}},
		"link to an own input":      {script: `ln -s data/x best`, own: map[string]string{"data/x": "x"}, want: map[string]string{"best": "-> data/x"}},
		"link with its own input": {script: `ln -s data/x best`, own: map[string]string{"data/x": "x", "data/y": "y"}, linked: true,
			want: map[string]string{"best": "-> data/x", "data": "/", "data/x": "x"}},
		"matching glob": {script: `echo 1 >a.csv; echo 2 >b.png`, globs: []string{"*.csv"}, keep: true, want: map[string]string{"a.csv": "1\n"}},
	}

	forEachMethod(t, func(t *testing.T, method string) {
		const setup = "ln -s /usr/lib packages; ln -s sub alias"
		s := newSpace(t, method, src, setup)
		original := s.view()
		for name, c := range cases {
			sel := selecting(t, c.globs...)
			sel.KeepUnmatched = c.keep
			sel.LinkedTaskInputs = c.linked
			if c.own == nil && name != "reserved names" && name != "new" { // only a task's files are renamed on its host
				worker := newSpace(t, method, src, setup)
				worker.run(c.script)
				results := listing(t, worker.finish(sel))
				delete(results, staging.ChangesName)
				if d := cmp.Diff(c.want, results); d != "" && len(c.want)+len(results) > 0 {
					t.Errorf("%s: results of a worker (-want +got):\n%s", name, d)
				}
			}

			if c.own != nil {
				from := t.TempDir()
				for name, text := range c.own {
					write(t, from+"/"+name, []byte(text), 0o600)
				}
				must(t, s.AddTaskInputs(t.Context(), from))
			}
			s.run(c.script)
			to, moved := s.reset(sel)

			if !slices.Equal(moved.Unmatched, c.unmatched) {
				t.Errorf("%s: unmatched globs %q, want %q", name, moved.Unmatched, c.unmatched)
			}
			if d := cmp.Diff(original, s.view()); d != "" {
				t.Fatalf("%s: workspace after Reset (-want +got):\n%s", name, d)
			}
			results := listing(t, to)
			if moved.Any != (len(results) > 0) {
				t.Errorf("%s: Any is %t, but the results are %v", name, moved.Any, results)
			}
			delete(results, staging.ChangesName) // see TestChanges
			if d := cmp.Diff(c.want, results); d != "" && len(c.want)+len(results) > 0 {
				t.Errorf("%s: results (-want +got):\n%s", name, d)
			}
		}
	})
}

// Whichever way a workspace finds the changes, its results turn the inputs into the directory of a direct run, and the
// next program finds the original inputs.
func TestRandomPrograms(t *testing.T) {
	const inputs = `umask 022; mkdir -p d/e f; for name in a b d/a d/e/a; do echo $name >$name; done; ln -s a l`
	paths := []string{"a", "b", "l", "n", "d", "d/a", "d/n", "d/e", "d/e/a", "f", "f/a", "n/a"}
	commands := []string{
		"echo x >>%[1]s", "echo y >%[1]s", "rm -r %[1]s", "mkdir %[1]s", "mv %s %s", "cp -p %s %s", "chmod 750 %[1]s",
		"ln -s a %[1]s", "ln %[1]s t && echo z >>t; rm t", "mv %[1]s t && mv t %[1]s", "rm -r %[1]s; mkdir %[1]s",
	}
	src := t.TempDir()
	shell(t, src, inputs)
	programs := 20
	if testing.Short() {
		programs = 4
	}

	forEachMethod(t, func(t *testing.T, method string) {
		s := newSpace(t, method, src, "")
		random := rand.New(rand.NewPCG(1, 2))
		original := s.view()
		for range programs {
			script := "exec 2>/dev/null; set +e"
			for range 6 {
				command := commands[random.IntN(len(commands))] + " #%[2]s"
				script += "\n" + fmt.Sprintf(command, paths[random.IntN(len(paths))], paths[random.IntN(len(paths))])
			}
			script += "\ntrue"
			direct := t.TempDir()
			shell(t, direct, inputs+"; "+script)

			worker := newSpace(t, method, src, "")
			worker.run(script)
			if d := cmp.Diff(listing(t, direct), listing(t, applied(t, inputs, worker.finish(staging.Selection{})))); d != "" {
				t.Fatalf("%s\nresults of a worker (-want +got):\n%s", script, d)
			}

			s.run(script)
			to, _ := s.reset(staging.Selection{})
			if d := cmp.Diff(listing(t, direct), listing(t, applied(t, inputs, to))); d != "" {
				t.Fatalf("%s\nresults (-want +got):\n%s", script, d)
			}
			if d := cmp.Diff(original, s.view()); d != "" {
				t.Fatalf("%s\nworkspace after Reset (-want +got):\n%s", script, d)
			}
		}
	})
}

// applied returns a directory in which the script inputs has run, and to which a directory of results was applied.
func applied(t *testing.T, inputs, results string) string {
	t.Helper()
	found, err := staging.Collect(t.Context(), openRoot(t, results))
	must(t, err)
	store := openStore(t, 0)
	dir := scratch(t)
	must(t, store.Fetch(t.Context(), request(serving(t, found.Set), found.Set.Name())))
	shell(t, dir, inputs)
	must(t, staging.MaterializeChanges(t.Context(), found.Set.Name(), store, openRoot(t, dir)))
	return dir
}

// The next attempt finds the files beside the project where the previous one has written them.
func TestRestoreOutside(t *testing.T) {
	s := newSpace(t, byScan, t.TempDir(), "")
	s.run("mkdir -p zorilla-outside/results zorilla-outside-3; echo 1 >zorilla-outside/results/a; echo 2 >zorilla-outside-3/b")
	must(t, s.RestoreOutside())
	if got := s.run("ls; cat ../results/a ../../../b"); got != "1\n2\n" {
		t.Errorf("the program prints %q", got)
	}
}

// A task replaces the directory of its own input by a link. The removal of that input must not follow the link.
func TestResetRemovesNothingThroughLinks(t *testing.T) {
	from := t.TempDir()
	outside := t.TempDir()
	write(t, from+"/data/x", nil, 0o600)
	write(t, outside+"/x", nil, 0o600)
	s := newSpace(t, byWatch, t.TempDir(), "")
	must(t, s.AddTaskInputs(t.Context(), from))
	s.run("rm -r data; ln -s " + outside + " data")
	s.reset(selecting(t, "result"))
	if _, err := os.Stat(outside + "/x"); err != nil {
		t.Errorf("a file outside the workspace was removed: %v", err)
	}
}

// A package's hook changes the directory before the baseline is taken, so a restored input can differ from the
// baseline. The baseline can then list a hard link whose path leads out of the workspace.
func TestResetMovesNothingThroughLinks(t *testing.T) {
	skip.UnlessSymlinks(t)
	src := t.TempDir()
	outside := t.TempDir()
	write(t, outside+"/x", nil, 0o600)
	symlink(t, "b", src+"/a")
	symlink(t, outside, src+"/b")
	s := newSpace(t, byScan, src, "rm a b; mkdir a c; touch a/x c/x; ln c/x y; ln -s c b")
	for _, task := range []string{"rm -r a", "rm b; ln -s / b", "echo >>y"} {
		s.run(task)
		if _, err := s.Reset(t.Context(), t.TempDir(), staging.Selection{}); err != nil {
			t.Logf("%s: %v", task, err)
			break
		}
	}
	if _, err := os.Stat(outside + "/x"); err != nil {
		t.Errorf("a file outside the workspace was moved: %v", err)
	}
}

// A relocated file is on the disk once, has one name, and can be copied from the store during and after the relocation.
func TestRelocate(t *testing.T) {
	src := t.TempDir()
	data := random(1 << 20)
	write(t, src+"/large", data, 0o640)
	set := build(t, staging.Input{Src: src, Dst: "."})
	common := t.TempDir()
	store, err := staging.OpenStore(common+"/store", 0)
	must(t, err)
	defer store.Close()
	store.Common = common
	r := request(serving(t, set), set.Name())
	must(t, store.Fetch(t.Context(), r))

	inputs := &staging.Inputs{Store: store, Job: r.Job, Set: set.Name()}
	checkCopy := func() {
		t.Helper()
		dir := t.TempDir()
		must(t, inputs.Copy(t.Context(), openRoot(t, dir)))
		shell(t, dir, "cmp large "+src+"/large")
	}

	must(t, os.Mkdir(common+"/lower", 0o700))
	giveBack, err := inputs.Relocate(t.Context(), openRoot(t, common+"/lower"))
	must(t, err)
	shell(t, common, `test "$(find . -type f -size +1000)" = ./lower/large; test "$(find lower -type f -links 1 -perm 640)"`)
	checkCopy()

	giveBack()
	must(t, disk.Remove(common+"/lower"))
	checkCopy()
}

// BenchmarkWorkspace resets a workspace after a program has created one file, and optionally changed another.
func BenchmarkWorkspace(b *testing.B) {
	for _, files := range []int{50, 5000} {
		src := b.TempDir()
		for i := range files {
			write(b, fmt.Sprintf("%s/d%d/f%d", src, i%50, i), random(3000), 0o644)
		}
		for _, method := range []string{byScan, byWatch} {
			for _, written := range []string{"new", "new f7"} {
				b.Run(fmt.Sprintf("files=%d/%s/%s", files, method, written), func(b *testing.B) {
					s := newSpace(b, method, src, "")
					for b.Loop() {
						for name := range strings.FieldsSeq(written) {
							write(b, s.project+"/d7/"+name, nil, 0o600)
						}
						s.reset(staging.Selection{})
					}
				})
			}
		}
	}
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
