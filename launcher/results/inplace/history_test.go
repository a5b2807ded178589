//go:build unix

package inplace_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

var localSweep = inplace.Run{AllLocal: true, IsSweep: true}

// withoutState begins a further run of the sweep in root, with a new state directory. It sends the named files.
func withoutState(t *testing.T, root string, as inplace.Run, sent ...string) *run {
	t.Helper()
	r := &run{root: root, state: t.TempDir()}
	as.Out = filepath.Join(root, outName)
	as.Layout = project.Layout{Root: root}
	var err error
	r.Run, err = inplace.Begin(as, r.state, filepath.Join(r.state, "gone"))
	must(t, err)

	inputs := make(map[string]fs.FileMode)
	for _, name := range sent {
		inputs[filepath.Join(root, name)] = 0
	}
	must(t, r.NoteInputs(maps.All(inputs)))
	return r
}

// copyOf returns a copy of a project, whose files have new times.
func copyOf(t *testing.T, root string) string {
	to := filepath.Join(project.Real(t.TempDir()), "copy")
	must(t, os.CopyFS(to, os.DirFS(root)))
	return to
}

func historyOf(t *testing.T, out string) *project.SweepHistory {
	t.Helper()
	h, err := project.ReadSweepHistory(out)
	must(t, err)
	return h
}

func TestCopyTakesBackStaleResults(t *testing.T) {
	first := beginAs(t, localSweep, nil, files{"task-1/stale": "1", "task-1/edited": "1"})
	must(t, first.Put(nil, first.report))
	root := copyOf(t, first.root)
	files{"edited": "2"}.write(t, root)

	// The run that repeats the task is killed, and its state directory is lost too.
	as := localSweep
	as.Repeated = map[string]bool{"task-1": true}
	killed := withoutState(t, root, as)
	files{"task-1/new": "3"}.write(t, killed.Out)

	r := withoutState(t, root, localSweep)
	must(t, r.Put(nil, r.report))
	wantFiles(t, root, files{"edited": "2", "new": "3"})
	if h := historyOf(t, r.Out); h.Pending != nil {
		t.Errorf("results are still pending: %+v", h.Pending)
	}
}

func TestPendingResultsWithoutState(t *testing.T) {
	for name, tt := range map[string]struct{ wasPut, isCopy bool }{
		"conflict":           {wasPut: true},
		"conflict in a copy": {wasPut: true, isCopy: true},
		"killed":             {},
	} {
		t.Run(name, func(t *testing.T) {
			first := beginAs(t, localSweep, files{"x": "old", "y": "old", outName + "/.gitignore": "*\n"}, files{"task-1/x": "new", "task-1/y": "new"})
			files{"x": "own"}.write(t, first.root)
			if tt.wasPut {
				wantConflict(t, first.Put(nil, first.report))
			}
			root := first.root
			if tt.isCopy {
				root = copyOf(t, root)
			}

			r := withoutState(t, root, localSweep, "x", "y")
			wantConflict(t, r.Put(nil, r.report))
			wantFiles(t, root, files{"x": "own", "x." + outName: "new", "y": "new"})

			must(t, os.Remove(filepath.Join(root, "x")))
			r = withoutState(t, root, localSweep, "y")
			must(t, r.Put(nil, r.report))
			wantFiles(t, root, files{"x": "new", "y": "new"})
		})
	}
}

func TestCopyHasNoFalseConflict(t *testing.T) {
	first := beginAs(t, localSweep, files{"x": "old", outName + "/.gitignore": "*\n"}, files{"task-1/x": "new"})
	r := withoutState(t, copyOf(t, first.root), localSweep, "x")
	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"x": "new"})
}

func TestCodeOfUnknownRunIsWithheld(t *testing.T) {
	first := beginAs(t, localSweep, nil, files{"task-1/theirs.py": "x", "task-1/data": "x", "task-2/old.py": "x"})
	as := localSweep
	as.IsToRun = func(dir string) bool { return dir == "task-2" }
	second := withoutState(t, first.root, as)
	must(t, os.RemoveAll(filepath.Join(first.Out, "task-2")))
	files{"task-2/mine.py": "x"}.write(t, first.Out)

	// The second run is interrupted, and the state directory knows it.
	as = localSweep
	as.Out = first.Out
	as.Layout = first.Layout
	third, err := inplace.Begin(as, second.state, second.state)
	must(t, err)
	wantConflict(t, third.Put(nil, second.report))
	wantFiles(t, first.root, files{"data": "x", "mine.py": "x"})
}

// Without the state directory, only the history can tell that the files of an interrupted Put are results.
func TestResultsOfKilledPut(t *testing.T) {
	r := beginAs(t, localSweep, nil, files{"task-1/d/made": "1", "task-1/e/missing": "1", "task-1/code.py": "1"})
	var planned []byte
	file := filepath.Join(r.Out, "runs/in-place.json")
	must(t, r.Put(nil, func(inplace.Line) { // the first line is the warning of code, before any change
		if planned == nil {
			planned, _ = os.ReadFile(file)
		}
	}))
	must(t, os.WriteFile(file, planned, 0o666))
	files{"e/missing": "mine"}.write(t, r.root)

	h := historyOf(t, r.Out)
	if !h.IsResult(filepath.Join(r.root, "d")) || h.IsResult(filepath.Join(r.root, "e/missing")) || h.Pending == nil {
		t.Errorf("got the history %+v", h)
	}
}

func TestForeignHistory(t *testing.T) {
	victims := files{"../other/x": "x", "../vouched": "x", ".git/config": "x", "kaggle.json": "x", ".ssh/notes": "x", "plain": "x"}
	first := beginAs(t, localSweep, victims, nil)
	top := filepath.Dir(first.root)
	must(t, os.Mkdir(filepath.Join(top, "empty"), 0o777))

	h := historyOf(t, first.Out)
	h.Dirs[filepath.Join(top, "empty")] = true
	h.Placed[filepath.Join(top, "empty/gone")] = project.SweepFile{}
	h.Moved["task-1/gone"] = filepath.Join(top, "empty/gone")
	for name := range victims {
		path := filepath.Join(first.root, name)
		h.Placed[path] = project.SweepFile{Size: 1, Digest: project.FileDigest(path)}
		h.Moved["task-1/"+filepath.Base(name)] = path
	}
	must(t, h.Save(usualUmask))

	as := localSweep
	as.PlacedList = project.PlacedList{Store: t.TempDir(), Start: first.root}
	info, err := os.Lstat(filepath.Join(top, "vouched"))
	must(t, err)
	must(t, as.PlacedList.Add(map[string]project.PlacedFile{filepath.Join(top, "vouched"): project.NewPlacedFile(info)}))
	r := withoutState(t, first.root, as)

	files{"task-2/kaggle.json": "theirs"}.write(t, r.Out)
	wantConflict(t, r.Put(nil, r.report))
	_, _, err = r.TakeBack(map[string]bool{"task-1": true})
	must(t, err)

	wantFiles(t, top, files{"other/x": "x", "project/.git/config": "x", "project/kaggle.json": "x", "project/kaggle.json." + outName: "theirs", "project/.ssh/notes": "x"})
	if _, err := os.Lstat(filepath.Join(top, "empty")); err != nil {
		t.Error(err)
	}
}

func TestResultsDoNotReachRecords(t *testing.T) {
	here := files{
		"sweep/runs/tasks.jsonl":            "state",
		"sweep/outputs":                     "state",
		"single/.gitignore":                 "*\n",
		"single/runs/bbbb2345/request.json": "state",
		"link":                              "-> sweep/runs",
	}
	results := files{changes1: removed("sweep/runs/tasks.jsonl"), "task-1/l": "-> sweep/runs/tasks.jsonl"}
	for _, name := range []string{"sweep/outputs", "sweep/runs/in-place.json", "single/runs/bbbb2345/request.json", "link/in-place.json"} {
		results["task-1/"+name] = "evil"
	}
	r := begin(t, here, results)
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, here)

	// The command may name a place among the records, or run there.
	for base, path := range map[string]string{
		"sweep":                "sweep/runs/tasks.jsonl",
		"sweep/runs":           "sweep/runs/tasks.jsonl",
		"single/runs/bbbb2345": "single/runs/bbbb2345/request.json",
	} {
		if inplace.Refusal(filepath.Join(r.root, base), filepath.Join(r.root, path)) != inplace.ReasonReserved {
			t.Errorf("a run in %s may write to %s", base, path)
		}
	}
}
