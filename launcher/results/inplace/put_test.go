//go:build unix

package inplace_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// files maps paths to contents. The content "-> x" stands for a symbolic link to x.
type files map[string]string

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantConflict(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, inplace.ErrConflict) {
		t.Fatalf("Put() = %v, want %v", err, inplace.ErrConflict)
	}
}

// usualUmask gives the files of the tests the same modes, whatever the umask of this process is.
var usualUmask = disk.NewUmask(0o022)

func (f files) write(t *testing.T, dir string) {
	t.Helper()
	for name, text := range f {
		path := filepath.Join(dir, name)
		must(t, usualUmask.MkdirAll(disk.Paths{}, filepath.Dir(path), 0o755))
		if to, ok := strings.CutPrefix(text, "-> "); ok {
			must(t, os.Symlink(to, path))
		} else {
			must(t, usualUmask.WriteFile(disk.Paths{}, path, []byte(text)))
		}
	}
}

const outName = "zorilla-abcd2345"

// wantFiles checks all files below a directory, except those in the output directory.
func wantFiles(t *testing.T, dir string, want files) {
	t.Helper()
	if diff := cmp.Diff(want, read(t, dir)); diff != "" {
		t.Errorf("%s (-want +got):\n%s", dir, diff)
	}
}

func read(t *testing.T, dir string) files {
	got := files{}
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || path == dir:
		case d.Name() == outName:
			return fs.SkipDir
		case d.Type() == fs.ModeSymlink:
			to, _ := os.Readlink(path)
			got[path[len(dir)+1:]] = "-> " + to
		case !d.IsDir():
			text, _ := os.ReadFile(path)
			got[path[len(dir)+1:]] = string(text)
		}
		return err
	}))
	return got
}

type run struct {
	*inplace.Run
	root, state string
	messages    string
}

// begin starts a run on this machine. The project has the files here, and the output directory has the
// files results.
func begin(t *testing.T, here, results files) *run {
	return beginAs(t, inplace.Run{AllLocal: true}, here, results)
}

// beginAs is like begin for the given run. Files whose names contain "ignored" are not sent.
func beginAs(t *testing.T, as inplace.Run, here, results files) *run {
	r := &run{root: filepath.Join(project.Real(t.TempDir()), "project"), state: filepath.Join(t.TempDir(), "run")}
	out := filepath.Join(r.root, outName)
	here.write(t, r.root)
	must(t, usualUmask.MkdirAll(disk.Paths{}, out, 0o755))
	must(t, os.Mkdir(r.state, 0o700))
	var err error
	as.Out = out
	as.Layout = project.Layout{Root: r.root}
	r.Run, err = inplace.Begin(as, r.state, "")
	must(t, err)
	sent := make(map[string]fs.FileMode)
	must(t, filepath.WalkDir(r.root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !strings.Contains(path[len(r.root):], "ignored") {
			sent[path] = d.Type()
		}
		return err
	}))
	must(t, r.NoteInputs(maps.All(sent)))
	for { // wait for the next tick of the file system's clock
		files{"clock": "x"}.write(t, r.state)
		info, err := os.Stat(filepath.Join(r.state, "clock"))
		must(t, err)
		if info.ModTime().After(r.Since) {
			break
		}
	}
	results.write(t, out)
	return r
}

func (r *run) report(l inplace.Line) { r.messages += l.Text + "\n" }

// checkMessages compares all messages of the run with the golden file.
func (r *run) checkMessages(t *testing.T) {
	t.Helper()
	golden.Check(t, "", strings.TrimSpace(r.messages))
}

// mentions checks that the messages of the run contain each of the texts.
func (r *run) mentions(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(r.messages, text) {
			t.Errorf("the messages do not mention %q:\n%s", text, r.messages)
		}
	}
}

func TestEqualResultsMergeAndConflictsAreSkipped(t *testing.T) {
	r := begin(t, files{"old": "old", "via": "-> sub", "sub/x": "x"}, files{
		"task-1/r/1": "1", "task-1/same": "s", "task-1/log": "a", "task-1/both": "file", "task-1/stdout": "o", "task-1/old": "new", "task-1/via/y": "y",
		"task-2/r/2": "2", "task-2/same": "s", "task-2/log": "b", "task-2/both/in": "dir", "task-2/stdout.file": "f", "task-2/last": "-> r/2",
	})
	must(t, os.Chmod(filepath.Join(r.Out, "task-1/r/1"), 0o666))
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"r/1": "1", "r/2": "2", "same": "s", "old": "new", "stdout": "f", "last": "-> r/2", "via": "-> sub", "sub/x": "x", "sub/y": "y"})
	wantFiles(t, r.Out, files{"task-1/log": "a", "task-2/log": "b", "task-1/both": "file", "task-2/both/in": "dir", "task-1/stdout": "o", "replaced/old": "old"})
	r.checkMessages(t)
	if info, err := os.Stat(filepath.Join(r.root, "r/1")); err != nil || info.Mode()&0o022 != 0 {
		t.Errorf("a result is writable by other users: %v, %v", info, err)
	}
}

func TestLocalEditsArePreserved(t *testing.T) {
	r := begin(t, files{"edited": "old", "backdated": "old", "late": "old"}, files{
		"task-1/edited": "run", "task-1/backdated": "run", "task-1/new": "run", "task-1/late": "run", "task-1/latenew": "run", "task-1/a.sh": "run"})
	files{"edited": "own", "backdated": "own", "new": "own"}.write(t, r.root)
	must(t, os.Chtimes(filepath.Join(r.root, "backdated"), time.Time{}, time.Unix(1, 1)))
	wantConflict(t, r.Put(nil, func(l inplace.Line) {
		if r.messages == "" { // the warning about a.sh comes after the listing and before the first write
			files{"late": "own", "latenew": "own"}.write(t, r.root)
		}
		r.report(l)
	}))
	want := files{"a.sh": "run"}
	for _, name := range []string{"edited", "backdated", "new", "late", "latenew"} {
		want[name] = "own"
		want[name+"."+outName] = "run"
	}
	r.checkMessages(t)
	wantFiles(t, r.root, want)
}

func TestHostileResults(t *testing.T) {
	here := files{".git/config": "c", "hooks": "-> .git", "away": "-> ../other", "../other/x": "x", "self": "-> .", "store/HEAD": "ref: refs/heads/main",
		"env/pyvenv.cfg": "", "tools/x": "x", "zorilla-runs/bbbb2345/.gitignore": "*\n"}
	results := files{}
	for _, name := range []string{".git/config", ".GIT/config", "sub/.git", ".git./x", ".git /x", "GIT~1/x", ".g\u200cit/x", ".git::$INDEX_ALLOCATION/x", `a\.git\x`, ".hg/hgrc",
		"hooks/config", "away/x", "store/config", "env/lib/x.pth", "tools/ls", "sites.toml", "Sites.TOML", "sub/.ssh/config", ".bashrc", "self/.profile", ".config/x", "bin/ls",
		outName + "/report.json", "zorilla-runs/bbbb2345/x", "zorilla-last", "sub/__pycache__/a.pyc"} {
		results["task-1/"+name] = "evil"
	}
	for name, text := range (files{"bare/HEAD": "ref: x", "l1": "-> .git/config", "l2": "-> /etc", "l3": "-> ../other", "l4": "-> self/..", "l5": "-> away/x", "l6": "-> hooks"}) {
		results["task-2/"+name] = text
	}
	results["task-3"] = "-> ../../other"
	r := begin(t, here, results)
	t.Setenv("HOME", r.root)
	t.Setenv("PATH", filepath.Join(r.root, "tools"))
	before := read(t, filepath.Dir(r.root))
	left := read(t, r.Out)
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, filepath.Dir(r.root), before)
	wantFiles(t, r.Out, left)
	r.mentions(t, inplace.ReasonVersionControl, inplace.ReasonOutside, inplace.ReasonSettings, inplace.ReasonReserved)
}

// A path outside the project that the command names allows only writes to that path, and to files whose
// names are derived from it.
func TestNamedPaths(t *testing.T) {
	r := begin(t, files{"../.ssh/config": "c", "../data/x.bam": "x"}, files{"task-1/outside/config": "evil", "task-1/outside/x.bai": "i", "task-1/outside/y": "evil"})
	top := filepath.Dir(r.root)
	r.Layout.Outside = "outside"
	r.Layout.Places = map[string]string{"outside/config": top + "/.ssh/config", "outside/x.bam": top + "/data/x.bam"}
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, top, files{".ssh/config": "c", "data/x.bam": "x", "data/x.bai": "i"})
}

func TestNothingIsWrittenThroughALink(t *testing.T) {
	r := begin(t, files{"x": "-> .git/config", ".git/config": "c"}, files{"task-1/x": "new"})
	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"x": "new", ".git/config": "c"})
}

func TestEachScriptIsNamed(t *testing.T) {
	code := files{"was": "no more", "plain": "#!/bin/sh", "elf": "\x7fELF", "Makefile": "", ".vscode/tasks.json": "", "mode": "", "lib.py": "-> data.csv", "tool": "-> plain"}
	for i := range 50 {
		code[fmt.Sprintf("m%d.PY", i)] = ""
	}
	r := begin(t, files{"was": "#!/bin/sh", "same.py": "s"}, files{"task-1/data.csv": "1", "task-1/same.py": "s", "task-1/\x1b[2J.sh": ""})
	code.write(t, filepath.Join(r.Out, "task-1"))
	must(t, os.Chmod(filepath.Join(r.Out, "task-1/mode"), 0o755))
	must(t, r.Put(nil, func(l inplace.Line) {
		if l.Warning {
			r.report(l)
		}
	}))
	for name := range code {
		r.mentions(t, " "+name)
	}
	for _, name := range []string{"data.csv", "same.py", "\x1b"} {
		if strings.Contains(r.messages, name) {
			t.Errorf("the warnings mention %q:\n%s", name, r.messages)
		}
	}
}

func TestRerunReplacesOnlyFilesOfFailedTasks(t *testing.T) {
	r := begin(t, nil, files{"task-1/best": "1", "task-2/log": "failed", "task-2/notes": "failed"})
	must(t, r.Put(map[string]bool{"task-2": true}, r.report))
	files{"notes": "own"}.write(t, r.root)
	again, err := inplace.Begin(inplace.Run{Out: r.Out, Layout: r.Layout, AllLocal: true}, r.state, r.state)
	must(t, err)
	files{"task-2/best": "2", "task-2/log": "done", "task-2/notes": "done"}.write(t, r.Out)
	wantConflict(t, again.Put(nil, r.report))
	wantFiles(t, r.root, files{"best": "1", "log": "done", "notes": "own", "notes." + outName: "done"})
	wantFiles(t, r.Out, files{"task-2/best": "2", "task-2/notes": "done", "replaced/log": "failed"})
}

func TestKilledInTheMiddle(t *testing.T) {
	if state := os.Getenv("INPLACE_STATE"); state != "" {
		r, err := inplace.Open(state)
		must(t, err)
		must(t, r.PutEach(func(path string) {
			switch filepath.Base(path) {
			case "100":
				fmt.Println("kill me")
			case "250": // wait here to be killed
				os.Stdin.Read(make([]byte, 1))
			}
		}))
		return
	}
	here := files{}
	results := files{}
	want := files{}
	for i := range 300 {
		name := fmt.Sprintf("%03d", i)
		here[name] = "old"
		results["task-1/"+name] = "new"
		results["task-2/"+name] = "new"
		want[name] = "new"
	}
	r := begin(t, here, results)
	for _, name := range []string{"100", "250"} {
		files{name: "old"}.write(t, r.root)
		want[name] = "old"
		want[name+"."+outName] = "new"
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "INPLACE_STATE="+r.state)
	_, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	stdout.Read(make([]byte, 1))
	must(t, cmd.Process.Kill())
	cmd.Wait()
	got := read(t, r.root)
	for name := range here {
		if (got[name] != "old" && got[name] != "new") || got["000"] != "new" || got["299"] != "old" {
			t.Fatalf("after the kill %s is %q, the first file %q, the last %q", name, got[name], got["000"], got["299"])
		}
	}
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, want)
	wantFiles(t, filepath.Join(r.Out, "task-2"), files{"100": "new", "250": "new"})
	delete(here, "100")
	delete(here, "250")
	wantFiles(t, filepath.Join(r.Out, "replaced"), here)
}

// Nextflow treats .exitcode as the end of a task, and then reads the task's outputs.
func TestWatchedFilesAppearInWriteOrder(t *testing.T) {
	r := begin(t, nil, files{"worker-0/result": "12", "worker-0/link": "-> result"})
	files{"worker-0/.exitcode": "0"}.write(t, r.Out)
	r.Watched = true
	must(t, r.Put(nil, r.report))
	r.mentions(t, "link, result, .exitcode")
}

// Allocations stand for the work, because they do not depend on the machine's load.
func TestLargeDirectoryIsNotListedForEachTask(t *testing.T) {
	const tasks, siblings = 50, 1000
	allocations := func(existing int) int {
		here := files{}
		results := files{}
		for i := range existing {
			here[fmt.Sprint("out/", i)] = ""
		}
		for i := range tasks {
			results[fmt.Sprintf("task-%d/out/run-%[1]d/ckpt/f", i)] = ""
		}
		r := begin(t, here, results)

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		must(t, r.Put(nil, r.report))
		runtime.ReadMemStats(&after)
		return int(after.Mallocs - before.Mallocs)
	}

	large := allocations(siblings)
	small := allocations(1)
	if large-small > tasks*siblings/2 {
		t.Errorf("%d allocations beside %d files, and %d beside one", large, siblings, small)
	}
}
