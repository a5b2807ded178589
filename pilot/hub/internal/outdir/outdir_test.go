package outdir_test

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/hub/internal/outdir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// open opens the directory of a sweep as a new hub does.
func open(t *testing.T, path string, accepted ...string) *outdir.Dir {
	t.Helper()
	skip.UnlessShell(t)
	d, err := outdir.Open(wire.JobID{1}, &wire.OpenOut{Path: path, Runs: []string{"run"}, Sweep: true, Accepted: accepted}, 0, disk.SyncTrees)
	must(t, err)
	t.Cleanup(d.Close)
	return d
}

// store stores the files that a script writes as the results of task 7, whose index is 0.
func store(t *testing.T, d *outdir.Dir, trusted bool, script string) (set *wire.OutSet, withheld []string) {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer root.Close()
	must(t, exec.CommandContext(t.Context(), "sh", "-ec", `mkdir "$0/0"; cd "$0/0"; `+script, root.Name()).Run())
	found, err := staging.Collect(t.Context(), root)
	must(t, err)

	set = &wire.OutSet{Root: found.Set.Root(), Times: found.Set.Name().Times, Units: []wire.OutUnit{{Index: 0, Number: 7}}}
	withheld, err = d.Store(t.Context(), set, trusted, func() staging.Request {
		return staging.LocalRequest(t.Context(), func(wire.JobID) (staging.Source, error) { return found.Set, nil })
	})
	must(t, err)
	return set, withheld
}

func wantEntries(t *testing.T, dir string, want ...string) {
	t.Helper()
	got, err := fs.Glob(os.DirFS(dir), "*")
	must(t, err)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("entries of %s (-want +got):\n%s", dir, diff)
	}
}

func TestOnlyOneAttemptIsInPlace(t *testing.T) {
	path := t.TempDir()
	task := filepath.Join(path, "task-7")
	d := open(t, path)
	must(t, os.MkdirAll(filepath.Join(task, "of-an-earlier-run"), 0o700))
	first, _ := store(t, d, true, "echo >first")
	second, _ := store(t, d, true, "echo >second")

	must(t, d.Preview(first), d.Preview(second))
	wantEntries(t, task, "first")
	must(t, d.Place(second), d.Preview(first), open(t, path).Place(second))
	wantEntries(t, task, "second")

	// The launcher was killed before it recorded the second attempt, and its successor accepts the first.
	must(t, open(t, path).Place(first))
	wantEntries(t, task, "first")

	must(t, os.Rename(task, filepath.Join(path, "moved")))
	if err := d.Place(first); !errors.Is(err, outdir.ErrMissing) {
		t.Errorf("Place of results that the user has moved: %v, want %v", err, outdir.ErrMissing)
	}
	must(t, d.Preview(second), d.End(t.Context(), staging.Request{}))
	wantEntries(t, path, "moved", "replaced", "runs")
	wantEntries(t, filepath.Join(path, "replaced", filepath.Base(task)), "of-an-earlier-run")
}

func TestLateAttemptReplacesNothing(t *testing.T) {
	path := t.TempDir()
	task := filepath.Join(path, "task-7")
	earlier := open(t, path)
	ofEarlierJob, _ := store(t, earlier, true, "echo >earlier")

	d, err := outdir.Open(wire.JobID{2}, &wire.OpenOut{Path: path, Runs: []string{"rerun", "run"}, Sweep: true}, 0, disk.SyncTrees)
	must(t, err)
	defer d.Close()
	accepted, _ := store(t, d, true, "echo >accepted")
	late, _ := store(t, d, true, "echo >late")
	must(t, d.Place(accepted))

	if err := earlier.Preview(ofEarlierJob); err == nil {
		t.Error("an earlier job can still place results")
	}
	wantEntries(t, task, "accepted")

	// A power cut has emptied the record.
	records, _ := filepath.Glob(path + "/.zorilla-part/*/placed/task-7")
	must(t, os.Truncate(records[0], 0), d.Preview(late))
	wantEntries(t, task, "accepted")
}

// The holder of a stored set may have removed its copy.
func TestEndRetainsUnplacedResults(t *testing.T) {
	path := t.TempDir()
	d := open(t, path)
	set, _ := store(t, d, true, "echo >only-copy")
	records, _ := filepath.Glob(path + "/.zorilla-part/*/placed")

	must(t, os.Remove(records[0])) // like a full quota, this prevents a new record
	if err := d.Place(set); !errors.Is(err, staging.ErrDestination) {
		t.Fatalf("Place: %v, want %v", err, staging.ErrDestination)
	}
	if err := d.End(t.Context(), staging.Request{}); !errors.Is(err, outdir.ErrUnplaced) {
		t.Fatalf("End: %v, want %v", err, outdir.ErrUnplaced)
	}

	must(t, os.Mkdir(records[0], 0o700), d.Place(set), d.End(t.Context(), staging.Request{}))
	wantEntries(t, path, "runs", "task-7")
	wantEntries(t, filepath.Join(path, "task-7"), "only-copy")
}

// A hub is killed after each step of replacing one attempt by another. Its successor can still place either.
func TestKilledWhileReplacing(t *testing.T) {
	for steps := range 5 {
		for _, name := range []string{"old", "new"} {
			path := t.TempDir()
			task := filepath.Join(path, "task-7")
			d := open(t, path)
			sets := make(map[string]*wire.OutSet)
			dirs := make(map[string]string)
			for _, name := range []string{"old", "new"} {
				sets[name], _ = store(t, d, true, "echo >"+name)
				found, _ := filepath.Glob(path + "/.zorilla-part/*/sets/*/files/0/" + name)
				dirs[name] = filepath.Dir(found[0])
			}
			must(t, d.Place(sets["old"]))

			records, _ := filepath.Glob(path + "/.zorilla-part/*/placed/task-7")
			for _, step := range []func() error{
				func() error { return os.Rename(task, dirs["old"]) },
				func() error { return os.Truncate(records[0], 0) },
				func() error {
					return os.WriteFile(records[0], []byte(strings.TrimPrefix(dirs["new"], path+"/")), 0o600)
				},
				func() error { return os.Rename(dirs["new"], task) },
			}[:steps] {
				must(t, step())
			}

			must(t, open(t, path).Place(sets[name]))
			wantEntries(t, task, name)
		}
	}
}

func TestDirectoryBelongsToOneRun(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "out")
	first := open(t, path)
	openAs := func(runs ...string) (*outdir.Dir, error) {
		return outdir.Open(wire.JobID{2}, &wire.OpenOut{Path: path, Runs: runs}, 0, disk.SyncTrees)
	}
	if _, err := openAs("other", "earlier"); !errors.Is(err, outdir.ErrOccupied) {
		t.Errorf("Open for another run: %v, want %v", err, outdir.ErrOccupied)
	}

	rerun, err := openAs("rerun", "run")
	must(t, err)
	defer rerun.Close()
	must(t, rerun.End(t.Context(), staging.Request{}), first.End(t.Context(), staging.Request{}))
	wantEntries(t, path) // so the same command can be tried again
}

func TestCodeFromOtherSitesIsWithheld(t *testing.T) {
	const script = `mkdir -p .git bin src/bin bare
		for f in data.csv job.sh Makefile .bashrc .envrc .git/config bin/tool.py src/bin/tool.py runs; do echo 1 >$f; done
		chmod +x runs; echo '#!/bin/sh' | tee script >stdout; echo 'ref: x' >bare/HEAD; touch .marker; ln -s data.csv link.py`
	path := t.TempDir()
	d := open(t, path, "bin", ".envrc")
	set, withheld := store(t, d, false, script)

	want := strings.Fields("0/.bashrc 0/.envrc 0/.git 0/Makefile 0/bare/HEAD 0/job.sh 0/link.py 0/runs 0/script 0/src/bin/tool.py")
	if diff := cmp.Diff(want, withheld); diff != "" {
		t.Errorf("withheld (-want +got):\n%s", diff)
	}
	again, err := open(t, path).Store(t.Context(), set, true, nil)
	if err != nil || !slices.Equal(again, want) {
		t.Errorf("a second Store returned %q, %v; want %q", again, err, want)
	}
	must(t, d.Place(set))
	wantEntries(t, filepath.Join(path, "task-7"), ".marker", "bare", "bin", "data.csv", "src", "stdout")

	if _, withheld := store(t, d, true, script); len(withheld) > 0 {
		t.Errorf("withheld %q of the directory's own site", withheld)
	}
}

// The launcher downloads a withheld file by its path in the set, which is not always its path among the results.
func TestWithheldFileOfWorkerHasItsPathInTheSet(t *testing.T) {
	skip.UnlessShell(t)
	d, err := outdir.Open(wire.JobID{1}, &wire.OpenOut{Path: t.TempDir(), Runs: []string{"run"}}, 0, disk.SyncTrees)
	must(t, err)
	defer d.Close()

	_, withheld := store(t, d, false, "cd ..; echo '#!/bin/sh' >stdout")
	if diff := cmp.Diff([]string{"stdout"}, withheld); diff != "" {
		t.Errorf("withheld (-want +got):\n%s", diff)
	}
}

func TestPlantedLinksAreNotFollowed(t *testing.T) {
	skip.UnlessShell(t)
	path := t.TempDir()
	must(t, exec.CommandContext(t.Context(), "sh", "-ec",
		`cd "$0"; mkdir -p runs/run mine; echo >mine/file; ln -s mine .zorilla-part; ln -s mine task-7`, path).Run())

	d := open(t, path)
	set, _ := store(t, d, true, "echo >result")
	must(t, d.Place(set), d.End(t.Context(), staging.Request{}))
	wantEntries(t, filepath.Join(path, "mine"), "file")
	wantEntries(t, filepath.Join(path, "task-7"), "result")
}

// A pilot deletes its copy of a set when Store succeeds, so the set must be on the disk by then.
func TestSetIsStoredOnlyIfSynced(t *testing.T) {
	from := t.TempDir()
	must(t, os.Mkdir(filepath.Join(from, "0"), 0o700), os.WriteFile(filepath.Join(from, "0", "result"), nil, 0o600))
	root, err := os.OpenRoot(from)
	must(t, err)
	defer root.Close()
	found, err := staging.Collect(t.Context(), root)
	must(t, err)
	set := &wire.OutSet{Root: found.Set.Root(), Times: found.Set.Name().Times, Units: []wire.OutUnit{{Number: 7}}}

	var synced []string
	errSync := errors.New("the disk has failed")
	m := &wire.OpenOut{Path: t.TempDir(), Runs: []string{"run"}, Sweep: true}
	d, err := outdir.Open(wire.JobID{1}, m, 0, func(paths ...string) error {
		synced, _ = filepath.Glob(filepath.Join(paths[0], "*", "0", "result"))
		return errSync
	})
	must(t, err)
	defer d.Close()

	_, err = d.Store(t.Context(), set, true, func() staging.Request {
		return staging.LocalRequest(t.Context(), func(wire.JobID) (staging.Source, error) { return found.Set, nil })
	})
	if !errors.Is(err, errSync) || d.Has(set) || len(synced) != 1 {
		t.Errorf("got the error %v after a sync of %q, and the set is stored: %v", err, synced, d.Has(set))
	}
}

// The files of a failed task do not match task-*, and do not replace a complete result.
func TestFailedTaskIsKeptApart(t *testing.T) {
	path := t.TempDir()
	d := open(t, path)
	must(t, os.MkdirAll(filepath.Join(path, "task-7", "complete"), 0o700))

	failed, _ := store(t, d, true, "echo >half")
	failed.Units[0].Failed = true
	must(t, d.Place(failed), open(t, path).Place(failed))
	wantEntries(t, filepath.Join(path, "task-7"), "complete")
	wantEntries(t, filepath.Join(path, "failed", "task-7"), "half")

	succeeded, _ := store(t, d, true, "echo >new")
	must(t, d.Place(succeeded), d.End(t.Context(), staging.Request{}))
	wantEntries(t, path, "replaced", "runs", "task-7")
	wantEntries(t, filepath.Join(path, "replaced"), "failed-task-7", "task-7")
}

// A single command is repeated. Its earlier results are kept, even those of a worker that delivers nothing this time.
func TestRepeatedCommandKeepsEarlierResults(t *testing.T) {
	skip.UnlessShell(t)
	path := t.TempDir()
	for _, dir := range []string{"runs/first", "worker-0/old", "worker-7/old", "worker-notes", "worker-0.old"} {
		must(t, os.MkdirAll(filepath.Join(path, dir), 0o700))
	}
	reopen := func() *outdir.Dir {
		d, err := outdir.Open(wire.JobID{1}, &wire.OpenOut{Path: path, Runs: []string{"second", "first"}}, 0, disk.SyncTrees)
		must(t, err)
		t.Cleanup(d.Close)
		return d
	}

	d := reopen()
	must(t, os.MkdirAll(filepath.Join(path, "worker-7", "by-hand"), 0o700))
	set, _ := store(t, d, true, "echo >new")
	must(t, d.Place(set), reopen().End(t.Context(), staging.Request{}))

	wantEntries(t, path, "replaced", "runs", "worker-0.old", "worker-7", "worker-notes")
	wantEntries(t, filepath.Join(path, "replaced", "before-second"), "worker-0", "worker-7")
	wantEntries(t, filepath.Join(path, "replaced", "before-second", "worker-7"), "old")
	wantEntries(t, filepath.Join(path, "replaced", "worker-7"), "by-hand")
}

// Only the launcher can make a link lead to an input, and that replaces nothing but a link.
func TestLinksToInputs(t *testing.T) {
	path := t.TempDir()
	d := open(t, path)
	set, _ := store(t, d, true, "mkdir sub; ln -s sub alias; ln -s das/data/a loose; ln -s /data/a absolute; ln -s x other; echo >file")
	for name, index := range map[string]uint32{"loose": 0, "absolute": 0, "file": 0, "alias/below": 0, "other": 1} {
		set.Links = append(set.Links, wire.OutLink{Index: index, Path: []byte(name), Target: []byte("/data/a")})
	}
	wantTargets := func(want map[string]string) {
		t.Helper()
		for name, target := range want {
			if got, _ := os.Readlink(filepath.Join(path, "task-7", name)); got != target {
				t.Errorf("%s leads to %q, want %q", name, got, target)
			}
		}
	}

	must(t, d.Preview(set))
	wantTargets(map[string]string{"loose": "das/data/a", "absolute": ""})
	must(t, d.Place(set), d.Place(set))
	wantTargets(map[string]string{"loose": "/data/a", "absolute": "/data/a", "file": "", "sub/below": "", "other": "x"})
}
