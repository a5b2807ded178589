package sweep

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An endedSweep is a sweep whose results "zorilla attach" fetches.
type endedSweep struct {
	t      *testing.T
	list   *tasks.Sweep
	disk   *disktest.Disk
	placer results.Placer
}

func newEndedSweep(t *testing.T) *endedSweep {
	job := newSweep(t)
	disk := disktest.New(t, job.Out)
	e := &endedSweep{t: t, list: job.Sweep, disk: disk, placer: results.Placer{Out: lockOut(t, job, disk)}}
	e.setRows(nil)
	return e
}

func (e *endedSweep) setRows(rows map[int]tasks.Row) {
	dir, err := results.Open(e.placer.Out, e.list)
	must(e.t, err)
	must(e.t, errors.Join(dir.Set(rows), dir.Close()))
}

func (e *endedSweep) row(index int) tasks.Row {
	table, err := results.ReadTable(e.placer.Out.Path, e.list)
	must(e.t, err)
	defer table.Close()
	return table.Row(index)
}

// fetched returns a directory with the results that a host has retained. Each task has printed a line, and has a result
// file with the given content.
func (e *endedSweep) fetched(result string, ended ...wire.TaskEnd) string {
	files := make(map[string]string)
	for _, t := range (&table{tasks: e.list}).numbers(ended) {
		line, err := json.Marshal(t)
		must(e.t, err)
		files["parked-1/tasks.jsonl"] += string(line) + "\n"

		name := "parked-1/" + tasks.Name(int(t.Number))
		files[name+"/stdout"] = printed(t.Index)
		files[name+"/result"] = result
	}

	dir := e.t.TempDir()
	disktest.Write(e.t, dir, files)
	return dir
}

// attach records the results in a fetched directory.
func (e *endedSweep) attach(dir string) error {
	f, err := OpenFetched("run", e.list, e.placer, ignore)
	must(e.t, err)
	f.Add(e.t.Context(), dir, testPilot.Site+"/"+testPilot.Name)

	// The launcher may be killed before it closes the table.
	for index := range uint32(e.list.Count()) {
		isRemoved := f.table.dir.Row(int(index)).Run == "run" && !e.hasOriginal(dir, index)
		if !isRemoved {
			continue
		}
		result := disktest.Read(e.placer.Out.Path, f.table.dirName(index)+"/result")
		if err := checkStored(e.disk.Synced(), e.list, index, result); err != nil {
			e.t.Errorf("attach has removed results that a power failure would lose: %v", err)
		}
	}

	_, _, err = f.Close(e.t.Context())
	return err
}

func (e *endedSweep) hasOriginal(dir string, index uint32) bool {
	return disktest.Read(dir, "parked-1/"+tasks.Name(e.list.Number(int(index)))+"/result") != ""
}

func TestFetchedResultsAreSyncedBeforeRemoval(t *testing.T) {
	for name, count := range map[string]int{"some tasks": 2, "all tasks": 3} {
		t.Run(name, func(t *testing.T) {
			disktest.EachFailure(t, func(t *testing.T, n int) *disktest.Disk {
				e := newEndedSweep(t)
				dir := e.fetched("result", succeeded(count)...)
				e.disk.FailAt(n)
				err := e.attach(dir)

				if err != nil && !e.disk.HasFailed() {
					t.Fatal(err)
				}
				for index := range uint32(count) {
					if !e.hasOriginal(dir, index) {
						must(t, checkStored(e.disk.Synced(), e.list, index, "result"))
					} else if err == nil {
						t.Errorf("index %d: attach has left the original, and reports no error", index)
					}
				}
				return e.disk
			})
		})
	}
}

// Any site can offer results for any task, so they must not replace those of an attempt that counts.
func TestFetchedResultsFillOnlyGaps(t *testing.T) {
	for name, tt := range map[string]struct {
		row      tasks.Row
		replaced bool
	}{
		"waiting":    {tasks.Row{State: tasks.Waiting}, true},
		"incomplete": {tasks.Row{State: tasks.Failed, Exit: record.ExitSites}, true},
		"failed":     {tasks.Row{State: tasks.Failed, Exit: 1}, false},
		"done":       {tasks.Row{State: tasks.Done}, false},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEndedSweep(t)
			e.setRows(map[int]tasks.Row{0: tt.row})
			disktest.Write(t, e.placer.Out.Path, map[string]string{"task-10/result": "old"})
			dir := e.fetched("new", succeeded(1)...)
			must(t, e.attach(dir))

			if tt.replaced {
				must(t, checkStored(e.placer.Out.Path, e.list, 0, "new"))
				return
			}
			if row, result := e.row(0), disktest.Read(e.placer.Out.Path, "task-10/result"); row != tt.row || result != "old" {
				t.Errorf("the task has the row %+v and the result %q, want no change", row, result)
			}
			if !e.hasOriginal(dir, 0) {
				t.Error("the unused results were removed")
			}
		})
	}
}

// With --out SITE:/PATH, a task is done only when the site has its files.
func TestFetchedResultsGoToSite(t *testing.T) {
	for _, failing := range []string{"", "task-10", tasks.TableName} {
		e := newEndedSweep(t)
		var mu sync.Mutex
		atSite := make(map[string]bool)
		e.placer.PutAtSite = func(_ context.Context, name string, files map[string]string) error {
			if name == failing {
				return os.ErrPermission
			}
			_, err := os.Stat(files["."])
			mu.Lock()
			defer mu.Unlock()
			atSite[name] = err == nil
			return nil
		}
		dir := e.fetched("result", succeeded(2)...)

		if err := e.attach(dir); (err != nil) != (failing != "") {
			t.Errorf("the upload of %q fails: got the error %v", failing, err)
		}
		for index, name := range []string{"task-10", "task-20"} {
			want := name != failing
			if isDone := e.row(index).State == tasks.Done; isDone != want || atSite[name] != want {
				t.Errorf("the upload of %q fails: %s is done: %v, and at the site: %v", failing, name, isDone, atSite[name])
			}
			if e.hasOriginal(dir, uint32(index)) == want {
				t.Errorf("the upload of %q fails: %s has its original: %v", failing, name, want)
			}
		}
	}
}

func TestUnreadableFetchedTaskIsNotDone(t *testing.T) {
	e := newEndedSweep(t)
	dir := t.TempDir()
	disktest.Write(t, dir, map[string]string{"parked-1/tasks.jsonl": `{"Number": 10}`, "parked-1/task-10": "not a directory"})
	if err := e.attach(dir); err == nil || e.row(0).State != tasks.Waiting {
		t.Errorf("got the error %v and the row %+v, want a failure and a waiting task", err, e.row(0))
	}
}
