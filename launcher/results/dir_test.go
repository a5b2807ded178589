package results_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// write creates a temporary directory of incoming results whose stdout has the given text.
func write(t *testing.T, d *results.Dir, text string) string {
	t.Helper()
	part := d.Part()
	err := os.Mkdir(part, 0o700)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(part, "stdout"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return part
}

func sweepOf(t *testing.T, array string) *tasks.Sweep {
	t.Helper()
	s, err := tasks.Parse(tasks.Flags{Array: []string{array}}, tasks.Files{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func printed(t *testing.T, path string, index int) string {
	t.Helper()
	r, err := results.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var out, errs strings.Builder
	if err := r.Output(index, &out, &errs); err != nil {
		t.Fatal(err)
	}
	return out.String() + "|" + errs.String()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// After a launcher is killed, the complete results remain, and the next run continues from them.
func TestOpenRecoversAfterKill(t *testing.T) {
	path := t.TempDir()
	s := sweepOf(t, "5-8")
	d, err := results.Open(&record.Out{Path: path}, s)
	must(t, err)
	must(t, d.Place(1, write(t, d, "six\n")))
	must(t, d.Set(map[int]tasks.Row{1: {State: tasks.Done, Result: "six", Usage: tasks.Usage{CPU: 0.5, Memory: 1000}, Run: "first"}}))
	must(t, d.Place(2, write(t, d, "seven\n")))
	must(t, d.Set(map[int]tasks.Row{2: {State: tasks.Failed, Exit: 1}}))
	write(t, d, "half")
	d.Kill()
	must(t, os.Rename(filepath.Join(path, "task-7"), filepath.Join(path, ".part", "old-task-7")))
	log, err := os.OpenFile(filepath.Join(path, record.TasksPath), os.O_APPEND|os.O_WRONLY, 0)
	must(t, err)
	_, err = log.WriteString(`{"task":8,"state":"done"}`)
	must(t, errors.Join(err, log.Close()))
	rows, err := results.ReadTable(path, s)
	must(t, err)
	if got, want := rows.Row(1), d.Row(1); got != want {
		t.Errorf("ReadTable returned %+v for a row that is not in the table, want %+v", got, want)
	}

	d, err = results.Open(&record.Out{Path: path}, s)
	must(t, err)
	if diff := cmp.Diff([]wire.Range{{First: 0, Count: 1}, {First: 2, Count: 2}}, d.Missing()); diff != "" {
		t.Errorf("not done: %s", diff)
	}
	if got := printed(t, path, 2); got != "seven\n|" {
		t.Errorf("task 7 has %q, want its result from before the interrupted replacement", got)
	}
	must(t, d.Place(2, write(t, d, "new\n")))
	must(t, d.Set(map[int]tasks.Row{2: {State: tasks.Done, Result: "new"}}))
	must(t, d.Close())
	if got := printed(t, path, 2); got != "new\n|" {
		t.Errorf("task 7 has %q after it ran again", got)
	}
	table, err := os.ReadFile(filepath.Join(path, "tasks.csv"))
	must(t, err)
	want := "task,state,exit,seconds,site,host,result,cpu_seconds,peak_memory,outdated,zorilla_run\n5,waiting,,,,,,,,,\n6,done,0,0.000,,,six,0.5,1000,,first\n7,done,0,0.000,,,new,,,,\n8,waiting,,,,,,,,,\n"
	if diff := cmp.Diff(want, string(table)); diff != "" {
		t.Error(diff)
	}
	list, err := os.ReadDir(path)
	must(t, err)
	if len(list) != 4 { // runs task-6 task-7 tasks.csv
		t.Errorf("the directory has %v", list)
	}
}

// Another run may add rows between the reading of a table and the opening of its directory.
func TestOpenAfterTableHasChanged(t *testing.T) {
	path := t.TempDir()
	s := sweepOf(t, "1-3")
	other, err := results.Open(&record.Out{Path: path}, s)
	must(t, err)
	table, err := results.ReadTable(path, s)
	must(t, err)
	must(t, other.Set(map[int]tasks.Row{1: {State: tasks.Done}}))
	other.Kill()
	d, err := table.Open(&record.Out{Path: path})
	must(t, err)
	if got := d.Count(tasks.Done); got != 1 {
		t.Errorf("%d tasks are done, want 1", got)
	}
	must(t, d.Close())
}

// A rerun of failed tasks must not write the whole table for each bundle of results.
func TestRerunWritesTableAtEnd(t *testing.T) {
	path := t.TempDir()
	s := sweepOf(t, "1-2")
	d, err := results.Open(&record.Out{Path: path}, s)
	must(t, err)
	must(t, d.Set(map[int]tasks.Row{0: {State: tasks.Failed}, 1: {State: tasks.Failed}}))
	must(t, d.Close())
	d, err = results.Open(&record.Out{Path: path}, s)
	must(t, err)
	for index, want := range []int{0, 2} {
		must(t, d.Set(map[int]tasks.Row{index: {State: tasks.Done}}))
		table, err := os.ReadFile(filepath.Join(path, tasks.TableName))
		must(t, err)
		if got := strings.Count(string(table), string(tasks.Done)); got != want {
			t.Errorf("after %d results, the table has %d, want %d", index+1, got, want)
		}
	}
	must(t, d.Close())
}

// Many packed outputs of all sizes are read correctly if no task has a directory.
func TestPackedWithoutDirs(t *testing.T) {
	const n = 100
	path := t.TempDir()
	d, err := results.Open(&record.Out{Path: path}, sweepOf(t, "1-100"))
	must(t, err)
	text := func(i int) string { return strings.Repeat(string(rune('a'+i%26)), i*i) }
	for i := range n {
		index := i * 37 % n
		must(t, d.AddOutputs((&sweep.Output{Index: uint32(index), Attempt: 1, Stdout: []byte(text(index)), Stderr: []byte("e")}).Append(nil)))
	}
	if d.MayHaveTaskDirs() {
		t.Error("MayHaveTaskDirs is true before any task has a directory")
	}
	r, err := results.Read(path)
	must(t, err)
	defer r.Close()
	for i := range n {
		var got strings.Builder
		must(t, r.Output(i, &got, &got))
		if got.String() != text(i)+"e" {
			t.Errorf("task %d printed %d bytes, %.20q", i+1, got.Len(), got.String())
		}
	}
	must(t, d.Place(1, write(t, d, "long")))
	if !d.MayHaveTaskDirs() {
		t.Error("MayHaveTaskDirs is false although a task has a directory")
	}
	must(t, d.Close())
}

// The short outputs of many tasks share one file. A later record of a task replaces an earlier one.
func TestPacked(t *testing.T) {
	path := t.TempDir()
	s := sweepOf(t, "1-3")
	d, err := results.Open(&record.Out{Path: path}, s)
	must(t, err)
	pack := func(index uint32, out, errs string) []byte {
		return (&sweep.Output{Index: index, Attempt: 1, Stdout: []byte(out), Stderr: []byte(errs)}).Append(nil)
	}
	must(t, d.AddOutputs(append(pack(0, "a", "b"), pack(2, "c", "")...)))
	must(t, d.AddOutputs(pack(0, "d", "e")))
	must(t, d.Place(1, write(t, d, "long")))
	d.Kill()
	f, err := os.OpenFile(filepath.Join(path, "outputs"), os.O_APPEND|os.O_WRONLY, 0)
	must(t, err)
	_, err = f.Write(pack(2, "half", "")[:18])
	must(t, errors.Join(err, f.Close()))

	d, err = results.Open(&record.Out{Path: path}, s)
	must(t, err)
	must(t, d.AddOutputs(pack(1, "", "x")))
	must(t, d.Close())
	for i, want := range []string{"d|e", "long|x", "c|"} {
		if got := printed(t, path, i); got != want {
			t.Errorf("task %d printed %q, want %q", i+1, got, want)
		}
	}
	if _, err := results.Read(t.TempDir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v from an empty directory", err)
	}
}

// The memory for a table must not grow with the length of the tasks' results.
func TestLongResults(t *testing.T) {
	const count, length = 40_000, 1000
	path := t.TempDir()
	s := sweepOf(t, fmt.Sprint("1-", count))
	result := func(index int) string { return fmt.Sprintf("%-*d.", length, index) }
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	for run := range 2 { // the second run reads the rows of the first
		before := heap()
		d, err := results.Open(&record.Out{Path: path}, s)
		must(t, err)
		rows := make(map[int]tasks.Row)
		for i := run; i < count; i += 2 {
			rows[i] = tasks.Row{State: tasks.Done, Result: result(i)}
		}
		must(t, d.Set(rows))
		if used := heap() - before; used > count*length/3 {
			t.Errorf("run %d: the table takes %d bytes of memory", run, used)
		}
		must(t, d.Close())
	}
	saved, err := results.ReadTable(path, s)
	must(t, err)
	defer saved.Close()
	for i := range count {
		if got := saved.Row(i).Result; got != result(i) {
			t.Fatalf("the result of task %d is %.20q", i, got)
		}
	}
	if runtime.GOOS == "windows" {
		saved.Close() // some file systems list a removed file until it is closed
	}
	if files, _ := os.ReadDir(path); len(files) != 2 {
		t.Errorf("the directory has %v, want only the table and the records", files)
	}
}
