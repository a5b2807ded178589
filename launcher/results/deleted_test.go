package results_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Each of three tasks has printed a line, and the last also has a file.
func TestDeleted(t *testing.T) {
	for _, c := range []struct {
		packLogs bool
		removed  string
		want     []int // indices
	}{
		{false, "nothing", nil},
		{false, "task-1", []int{0}},
		{false, "task-2/stdout", []int{1}},
		{false, "task-3/a b.data", []int{2}},
		{true, "nothing", nil},
		{true, "outputs", []int{0, 1, 2}},
		{true, "task-3", []int{2}},
		{true, "task-3/a b.data", []int{2}},
	} {
		path := t.TempDir()
		s := sweepOf(t, "1-3")
		s.PackLogs = c.packLogs
		d, err := results.Open(&record.Out{Path: path}, s)
		must(t, err)

		for index := range 3 {
			if c.packLogs {
				must(t, d.AddOutputs((&sweep.Output{Index: uint32(index), Attempt: 1, Stdout: []byte("x")}).Append(nil)))
			} else {
				must(t, d.Place(index, write(t, d, "x")))
			}
		}
		must(t, os.MkdirAll(filepath.Join(path, "task-3"), 0o777))
		must(t, os.WriteFile(filepath.Join(path, "task-3", "a b.data"), nil, 0o666))

		done := tasks.Row{State: tasks.Done, Result: "x", Run: "run"}
		must(t, d.ListFiles(map[int]tasks.Row{2: done}, nil))
		must(t, d.Set(map[int]tasks.Row{0: done, 1: done, 2: done}))
		must(t, d.Close())

		must(t, os.RemoveAll(filepath.Join(path, c.removed)))
		table, err := results.ReadTable(path, s)
		must(t, err)
		deleted, err := table.Deleted(path, nil, results.SiteFiles{})
		table.Close()
		if got := slices.Sorted(maps.Keys(deleted)); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v, %v", c, deleted, err)
		}
	}
}
