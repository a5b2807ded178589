//go:build unix

package staging_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/zorilla-grid/zorilla/staging"
)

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
			list[name], err = "-> "+to, e
		case d.Type()&fs.ModeNamedPipe != 0:
			list[name] = "|"
		default:
			text, e := os.ReadFile(path)
			list[name], err = string(text), e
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
	src, dir := t.TempDir(), t.TempDir()
	write(t, src+"/input.txt", []byte("input"), 0o644)
	write(t, src+"/sub/old", []byte("old"), 0o600)
	write(t, src+"/sub/deep/er", []byte("er"), 0o600)
	set := build(t, staging.Input{Src: src, Dst: "."})
	store := openStore(t, 0)
	if err := store.Fetch(t.Context(), request(serving(t, set), set.Name())); err != nil {
		t.Fatal(err)
	}
	if err := staging.Materialize(t.Context(), set.Name(), store, openRoot(t, dir)); err != nil {
		t.Fatal(err)
	}
	symlink(t, "/usr/lib", dir+"/packages") // not part of the set
	original := listing(t, dir)
	for name, c := range map[string]struct {
		script    string
		globs     []string
		lend      map[string]string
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
		"reserved names":              {script: `echo 1 > stdout; echo 2 > stdout.file; mkdir stderr`, want: map[string]string{"stdout.file": "1\n", "stdout.file.file": "2\n", "stderr.file": "/"}},
		"unmatched":                   {script: `mkdir empty`, globs: []string{"empty", "*.csv"}, unmatched: []string{"*.csv"}, want: map[string]string{"empty": "/"}},
		"read-only top":               {script: `echo 1 > a; chmod 500 .`, want: map[string]string{"a": "1\n"}},
		"cache of a new module":       {script: `mkdir -p new/__pycache__; echo 1 > new/__pycache__/a`, want: map[string]string{"new": "/"}},
		"environment":                 {script: `mkdir -p new/env/lib node_modules; : > new/env/pyvenv.cfg; echo 1 > new/a`, want: map[string]string{"new": "/", "new/a": "1\n"}},
		"environment by name":         {script: `mkdir -p .pixi/a/conda-meta node_modules`, globs: []string{"**", ".pixi"}, want: map[string]string{".pixi": "/", ".pixi/a": "/", ".pixi/a/conda-meta": "/"}},
		"environment in an input":     {script: `: > sub/pyvenv.cfg; mkdir sub/lib; echo 1 > sub/old`, want: map[string]string{"sub": "/", "sub/old": "1\n"}},
		"environment replaces a link": {script: `rm packages; mkdir -p packages/conda-meta`},
		"own inputs": {script: `cat data/x data/y input.txt > out; cat out > data/out; echo new > data/y`, lend: map[string]string{"data/x": "x ", "data/y": "y ", "input.txt": "other"},
			want: map[string]string{"out": "x y other", "data": "/", "data/out": "x y other", "data/y": "new\n"}},
	} {
		t.Run(name, func(t *testing.T) {
			w, err := staging.NewWorkspace(t.Context(), dir, c.globs, set.Name(), store)
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()
			to := t.TempDir()
			write(t, to+"/stdout", nil, 0o600)
			if c.lend != nil {
				from := t.TempDir()
				for name, text := range c.lend {
					write(t, from+"/"+name, []byte(text), 0o600)
				}
				if err := w.AddTaskInputs(t.Context(), from); err != nil {
					t.Fatal(err)
				}
			}
			cmd := exec.Command("/bin/sh", "-c", c.script)
			cmd.Dir = dir
			if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
				t.Fatalf("%v: %s", err, out)
			}
			taken, err := w.Reset(t.Context(), to)
			if err != nil || !slices.Equal(taken.Unmatched, c.unmatched) {
				t.Errorf("unmatched globs %q, want %q: %v", taken.Unmatched, c.unmatched, err)
			}
			if d := cmp.Diff(original, listing(t, dir)); d != "" {
				t.Errorf("workspace after Reset (-want +got):\n%s", d)
			}
			if info, err := os.Stat(dir); err != nil || info.Mode()&0o700 != 0o700 {
				t.Errorf("the owner lacks access to the workspace after Reset: %v, %v", info, err)
			}
			if entries, _ := os.ReadDir(to); taken.Any != (len(entries) > 1) {
				t.Errorf("Any is %t, but the results directory has %v", taken.Any, entries)
			}
			if c.want == nil {
				c.want = map[string]string{}
			}
			c.want["stdout"] = ""
			moved := listing(t, to)
			delete(moved, staging.ChangesName) // see TestChanges
			if d := cmp.Diff(c.want, moved); d != "" {
				t.Errorf("results (-want +got):\n%s", d)
			}
		})
	}
}

// A task replaces the directory of its own input by a link. The removal of that input must not follow the link.
func TestResetRemovesNothingThroughLinks(t *testing.T) {
	dir, from, outside := t.TempDir(), t.TempDir(), t.TempDir()
	write(t, from+"/data/x", nil, 0o600)
	write(t, outside+"/x", nil, 0o600)
	w, err := staging.NewWorkspace(t.Context(), dir, []string{"result"}, staging.Name{}, openStore(t, 0))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.AddTaskInputs(t.Context(), from); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(dir + "/data"); err != nil {
		t.Fatal(err)
	}
	symlink(t, outside, dir+"/data")
	if _, err := w.Reset(t.Context(), t.TempDir()); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(outside + "/x"); err != nil {
		t.Errorf("a file outside the workspace was removed: %v", err)
	}
}

// A package's hook changes the directory before the baseline is taken, so a restored input can differ from the
// baseline. The baseline can then list a hard link whose path leads out of the workspace.
func TestResetMovesNothingThroughLinks(t *testing.T) {
	src, outside := t.TempDir(), t.TempDir()
	write(t, outside+"/x", nil, 0o600)
	symlink(t, "b", src+"/a")
	symlink(t, outside, src+"/b")
	set := build(t, staging.Input{Src: src, Dst: "."})
	store := openStore(t, 0)
	must(t, store.Fetch(t.Context(), request(serving(t, set), set.Name())))
	dir := t.TempDir()
	shell(t, dir, "mkdir a c; touch a/x c/x; ln c/x y; ln -s c b")
	w, err := staging.NewWorkspace(t.Context(), dir, nil, set.Name(), store)
	must(t, err)
	defer w.Close()
	for _, task := range []string{"rm -r a", "rm b; ln -s / b", "echo >>y"} {
		shell(t, dir, task)
		if _, err := w.Reset(t.Context(), t.TempDir()); err != nil {
			t.Logf("%s: %v", task, err)
			break
		}
	}
	if _, err := os.Stat(outside + "/x"); err != nil {
		t.Errorf("a file outside the workspace was moved: %v", err)
	}
}
