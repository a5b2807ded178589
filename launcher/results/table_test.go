package results_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

func open(t *testing.T, path, array string) *results.Dir {
	t.Helper()
	d, err := results.Open(&record.Out{Path: path}, sweepOf(t, array))
	must(t, err)
	return d
}

func finish(t *testing.T, d *results.Dir, index int) {
	t.Helper()
	must(t, d.Set(map[int]tasks.Row{index: {State: tasks.Done, Result: "answer"}}))
}

func exportedRows(path string) int {
	return strings.Count(disktest.Read(path, tasks.TableName), "answer")
}

func replacedCount(path string) int {
	list, _ := os.ReadDir(filepath.Join(path, record.ReplacedDir))
	return len(list)
}

func TestTableIsOnlyAnExport(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(table string) error
		kept   int
	}{
		"unedited":  {func(string) error { return nil }, 0},
		"deleted":   {os.Remove, 0},
		"edited":    {func(table string) error { return os.WriteFile(table, []byte("mine"), 0o666) }, 1},
		"directory": {func(table string) error { return errors.Join(os.Remove(table), os.Mkdir(table, 0o777)) }, 1},
		"link": {func(table string) error {
			return errors.Join(os.Rename(table, table+".mine"), os.Symlink(table+".mine", table))
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			table := filepath.Join(path, tasks.TableName)
			d := open(t, path, "1-2")
			finish(t, d, 0)
			must(t, d.Close())
			if err := tt.change(table); err != nil {
				t.Skip(err) // Windows may forbid links
			}

			must(t, open(t, path, "1-2").Close())
			if _, err := os.Lstat(table); err != nil || replacedCount(path) > 0 {
				t.Errorf("a run without changes has not restored the table, or has moved it: %v", err)
			}

			d = open(t, path, "1-3")
			finish(t, d, 1)
			must(t, d.Close())
			if got := exportedRows(path); got != 2 {
				t.Errorf("the table has %d results, want 2", got)
			}
			if kept, notes := replacedCount(path), d.TakeNotes(); kept != tt.kept || len(notes) != tt.kept {
				t.Errorf("%d tables were kept, with the notes %q; want %d", kept, notes, tt.kept)
			}
		})
	}
}

func TestTableEditedDuringRun(t *testing.T) {
	path := t.TempDir()
	d := open(t, path, "1-2")
	for index, text := range []string{"first", "second"} {
		disktest.Write(t, path, map[string]string{tasks.TableName: text})
		finish(t, d, index)
		must(t, d.Save())
	}
	must(t, d.Close())

	if got := disktest.Read(path, "replaced/tasks.csv") + disktest.Read(path, "replaced/tasks-2.csv"); got != "firstsecond" {
		t.Errorf("the kept tables have %q", got)
	}
}

// A launcher may be killed at any sync. The next one must tell an edited table from either of its own.
func TestTableAfterKill(t *testing.T) {
	for name, kept := range map[string]int{"unedited": 0, "edited": 1} {
		t.Run(name, func(t *testing.T) {
			disktest.EachFailure(t, func(t *testing.T, n int) *disktest.Disk {
				out := &record.Out{Path: t.TempDir()}
				disk := disktest.New(t, out.Path)
				out.Disk = disk
				d, err := results.Open(out, sweepOf(t, "1-2"))
				must(t, err)
				finish(t, d, 0)
				disk.FailAt(n)
				if err := d.Save(); (err != nil) != disk.HasFailed() {
					t.Errorf("got the error %v", err)
				}
				d.Kill()
				if kept > 0 {
					disktest.Write(t, out.Path, map[string]string{tasks.TableName: "mine"})
				}

				must(t, open(t, out.Path, "1-2").Close())
				if replacedCount(out.Path) != kept || exportedRows(out.Path) != 1 {
					t.Errorf("%d tables were kept, and the new one has %d results", replacedCount(out.Path), exportedRows(out.Path))
				}
				return disk
			})
		})
	}
}

// An edited table that cannot be moved stays, as one does that a program on Windows has open.
func TestTableCannotBeReplaced(t *testing.T) {
	path := t.TempDir()
	d := open(t, path, "1-1")
	disktest.Write(t, path, map[string]string{tasks.TableName: "mine", record.ReplacedDir: ""})
	finish(t, d, 0)
	if err := d.Close(); !results.IsStale(err) || disktest.Read(path, tasks.TableName) != "mine" {
		t.Errorf("got the error %v, want a stale table that is unchanged", err)
	}

	must(t, os.Remove(filepath.Join(path, record.ReplacedDir)))
	must(t, open(t, path, "1-1").Close())
	if exportedRows(path) != 1 || disktest.Read(path, "replaced/tasks.csv") != "mine" {
		t.Error("the next run has not replaced the table, or has lost the edited one")
	}
}

func TestMissingStateIsRefused(t *testing.T) {
	path := t.TempDir()
	must(t, open(t, path, "1-1").Close())
	disktest.Write(t, path, map[string]string{"runs/abcdefgh/request.json": "{}"})
	must(t, os.Remove(filepath.Join(path, record.TasksPath)))

	_, tableErr := results.ReadTable(path, sweepOf(t, "1-1"))
	_, readErr := results.Read(path)
	if tableErr == nil || readErr == nil || errors.Is(readErr, fs.ErrNotExist) {
		t.Errorf("got the errors %v and %v, want two refusals", tableErr, readErr)
	}
}

func TestStateHasPresentVersion(t *testing.T) {
	path := t.TempDir()
	must(t, open(t, path, "1-1").Close())
	if state := disktest.Read(path, record.TasksPath); !strings.HasPrefix(state, fmt.Sprintf(`{"v":%d,`, stored.Tasks)) {
		t.Errorf("the state is %s, want version %d", state, stored.Tasks)
	}
}

func TestStaleLinesAreDropped(t *testing.T) {
	const count = 2000
	path := t.TempDir()
	d := open(t, path, "1-2000")
	for _, state := range []tasks.State{tasks.Failed, tasks.Failed, tasks.Failed, tasks.Done} {
		rows := make(map[int]tasks.Row)
		for index := range count {
			rows[index] = tasks.Row{State: state}
		}
		must(t, d.Set(rows))
	}
	must(t, d.Close())

	d = open(t, path, "1-2000")
	if lines := strings.Count(disktest.Read(path, record.TasksPath), "\n"); lines > 3*count || d.Count(tasks.Done) != count {
		t.Errorf("the state has %d lines, and %d tasks are done", lines, d.Count(tasks.Done))
	}
	must(t, d.Close())
}

// Somebody else may have prepared the directory.
func TestLinksOutOfDirectory(t *testing.T) {
	for _, name := range []string{record.TasksPath, record.ResultFilesPath, record.RecordsDir, record.ReplacedDir, "outputs", ".part"} {
		path := t.TempDir()
		outside := t.TempDir()
		const text = `{"v":1,"tasks":[1]}` + "\n"
		disktest.Write(t, outside, map[string]string{"file": text, "old-task-1": text})
		disktest.Write(t, path, map[string]string{".part/x": "", "runs/x": "", "task-1/result": "", record.TasksPath: text, tasks.TableName: "mine"})

		target := outside
		if strings.Contains(name, "/") || name == "outputs" {
			target = filepath.Join(outside, "file")
		}
		must(t, os.RemoveAll(filepath.Join(path, name)))
		if err := os.Symlink(target, filepath.Join(path, name)); err != nil {
			t.Skip(err)
		}

		if d, err := results.Open(&record.Out{Path: path}, sweepOf(t, "1-1")); err == nil {
			rows := map[int]tasks.Row{0: {State: tasks.Done}}
			t.Log(name, errors.Join(d.AddOutputs([]byte("x")), d.ListFiles(rows, nil), d.Set(rows), d.Close()))
		}
		list, _ := os.ReadDir(outside)
		if len(list) != 2 || disktest.Read(outside, "file") != text || disktest.Read(outside, "old-task-1") != text {
			t.Errorf("a link at %s has changed another directory", name)
		}
	}
}
