package results

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
)

var twoTasks = &tasks.Sweep{Numbers: []int{1, 2}}

// openOnDisk opens the results of two tasks on a new disk.
func openOnDisk(t *testing.T) (*Dir, *disktest.Disk) {
	out := &record.Out{Path: t.TempDir()}
	disk := disktest.New(t, out.Path)
	out.Disk = disk
	d, err := Open(out, twoTasks)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Kill)
	return d, disk
}

// doneIn returns the number of tasks that a later run would find done in a directory.
func doneIn(t *testing.T, path string) int {
	t.Helper()
	table, err := ReadTable(path, twoTasks)
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	return table.Count(tasks.Done)
}

// If Set succeeds, its rows survive a power failure. If it fails, it can be repeated.
func TestSetSyncsRows(t *testing.T) {
	done := tasks.Row{State: tasks.Done}
	for name, rows := range map[string]map[int]tasks.Row{"first task": {0: done}, "all tasks": {0: done, 1: done}} {
		t.Run(name, func(t *testing.T) {
			disktest.EachFailure(t, func(t *testing.T, n int) *disktest.Disk {
				d, disk := openOnDisk(t)
				disk.FailAt(n)
				err := d.Set(rows)
				if disk.HasFailed() {
					if !errors.Is(err, disktest.ErrSync) {
						t.Errorf("got the error %v, want that of the sync", err)
					}
					err = d.Set(rows)
				}

				if got := doneIn(t, disk.Synced()); got != len(rows) || err != nil {
					t.Errorf("%d rows are synced, want %d; error %v", got, len(rows), err)
				}
				return disk
			})
		})
	}
}

// A failure while tasks.csv is written loses no row.
func TestRowsSurviveFailedSave(t *testing.T) {
	for name, save := range map[string]func(*Dir) error{"Save": (*Dir).Save, "SaveDue": (*Dir).SaveDue, "Close": (*Dir).Close} {
		t.Run(name, func(t *testing.T) {
			disktest.EachFailure(t, func(t *testing.T, n int) *disktest.Disk {
				d, disk := openOnDisk(t)
				if err := d.Set(map[int]tasks.Row{0: {State: tasks.Done}}); err != nil {
					t.Fatal(err)
				}
				before := disktest.Read(d.path, tasks.TableName)
				disk.FailAt(n)
				if err := save(d); (err != nil) != disk.HasFailed() {
					t.Errorf("got the error %v; a sync has failed: %v", err, disk.HasFailed())
				}
				if n == 1 && disktest.Read(d.path, tasks.TableName) != before {
					t.Error("a table that was not synced has replaced the old one")
				}

				if doneIn(t, disk.Synced()) != 1 {
					t.Error("a power failure would lose the row")
				}
				return disk
			})
		})
	}
}

func TestFailedAppendIsReported(t *testing.T) {
	d, _ := openOnDisk(t)
	state := filepath.Join(d.path, record.TasksPath)
	readOnly, err := os.Open(d.path)
	if err := errors.Join(err, os.Remove(state), os.Mkdir(state, 0o700)); err != nil {
		t.Fatal(err)
	}
	d.outputs = readOnly

	if d.Set(map[int]tasks.Row{0: {State: tasks.Done}}) == nil {
		t.Error("Set has succeeded without writing the row")
	}
	if d.AddOutputs([]byte("output")) == nil {
		t.Error("AddOutputs has succeeded without writing")
	}
}

func TestPlaceReportsFailedMove(t *testing.T) {
	d, _ := openOnDisk(t)
	disktest.Write(t, d.path, map[string]string{"task-1/result": "old"})
	invalid := filepath.Join(d.Part(), "\x00")

	for index := range 2 {
		if d.Place(index, invalid) == nil {
			t.Errorf("index %d: Place has succeeded without moving the results", index)
		}
	}
	if got := disktest.Read(d.path, "task-1/result"); got != "old" {
		t.Errorf("the older result is %q, want it to be restored", got)
	}
}

// A hub may offer the original of a dead pilot, whose unsendable files the cleanup must not discard.
func TestIncompleteSetOfHubIsExpected(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.outputs.Leave(t.Context(), &ResultSet{Holder: hub.ID, Incomplete: true}, NotSent(1))
		if !w.expects {
			t.Error("no results are expected at the site")
		}
	})
}

// The files that a dead pilot could not send are lost only if its disk is.
func TestPlaceOfIncompleteSetOfHub(t *testing.T) {
	const dir = "/scratch/s-run"
	for name, tt := range map[string]struct {
		where Location
		want  string
	}{
		"a host":              {Location{}, dir},
		"hosts behind a hub":  {Location{HasHosts: true}, "s-run"},
		"a cluster":           {Location{HasHosts: true, InJob: true}, ""},
		"a cloud's instances": {Location{HubInstance: "i-1"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, w *fixture) {
				where := tt.where
				where.Role = wire.RoleHub
				where.Site = &sites.Site{Name: "lab"}
				where.HeldIn = dir
				w.outputs.cfg.Holders = holderAt{Holders: w, where: where}

				away := w.outputs.Leave(t.Context(), &ResultSet{Holder: hub.ID, Incomplete: true}, NotSent(1))
				if away.Path != tt.want || away.Attachable {
					t.Errorf("Leave = %+v, want the path %q and no download", away, tt.want)
				}
			})
		})
	}
}

// A pilot deletes the results of a worker unless Collect fails.
func TestWorkerIsSyncedOrRetained(t *testing.T) {
	for name, tt := range map[string]struct {
		failAt   int
		missing  uint32
		retained bool
	}{
		"delivered":             {},
		"the sync fails":        {failAt: 1, retained: true},
		"a file cannot be sent": {missing: 1, retained: true},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, w *fixture) {
				disk := disktest.New(t, w.out.Path)
				disk.FailAt(tt.failAt)
				w.out.Disk = disk
				c := w.finish(pilotA, 0, 1, "result")
				c.Bundle.Worker.Result.Missing = tt.missing
				err := w.collect(c)()

				if !tt.retained {
					if got := disktest.Read(disk.Synced(), "worker-0/result"); got != "result" || err != nil {
						t.Errorf("the synced result is %q; error %v", got, err)
					}
					return
				}
				if _, ok := errors.AsType[*agent.NotStoredError](err); !ok || !w.expects {
					t.Errorf("got the error %v, results expected at the site: %v; want them to stay there", err, w.expects)
				}
				if !w.outputs.UndeliveredDirs()["worker-0"] {
					t.Error("the worker counts as delivered")
				}
			})
		})
	}
}

// Calls that share a sync all get its error.
func TestSharedSyncFails(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		disk := disktest.New(t, w.out.Path)
		disk.FailAt(1)
		w.out.Disk = disk

		// The disk is busy until both calls wait for it.
		s := &w.outputs.syncer
		s.disk.Lock()
		errs := make(chan error, 2)
		for range cap(errs) {
			go func() { errs <- w.outputs.Sync("result") }()
		}
		for joined := false; !joined; runtime.Gosched() {
			s.mu.Lock()
			joined = s.next != nil && len(s.next.names) == cap(errs)
			s.mu.Unlock()
		}
		s.disk.Unlock()

		for range cap(errs) {
			if err := <-errs; !errors.Is(err, disktest.ErrSync) {
				t.Errorf("got the error %v, want that of the sync", err)
			}
		}
	})
}
