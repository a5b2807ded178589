package results_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A sweep was extended beyond the size at which outputs are packed. Tasks 1 and 2 have directories from before. Task 3
// and the last two have packed outputs, and the last also has a file.
func TestDeleted(t *testing.T) {
	const last = sweep.PackOver + 1 // an index
	for removed, want := range map[string][]int{
		"nothing":                        nil,
		"task-1":                         {0},
		"task-2/stdout":                  {1},
		"outputs":                        {2, last - 1, last},
		tasks.Name(last + 1):             {last},
		tasks.Name(last+1) + "/a b.data": {last},
	} {
		path, s := t.TempDir(), sweepOf(t, fmt.Sprint("1-", last+1))
		d, err := results.Open(path, s, 0)
		must(t, err)

		done := tasks.Row{State: tasks.Done, Result: "x", Run: "run"}
		must(t, d.Place(0, write(t, d, "x")))
		must(t, d.Place(1, write(t, d, "x")))
		for _, index := range []uint32{2, last - 1, last} {
			must(t, d.AddOutputs((&sweep.Output{Index: index, Attempt: 1, Stdout: []byte("x")}).Append(nil)))
		}
		part := write(t, d, "")
		must(t, os.Rename(filepath.Join(part, "stdout"), filepath.Join(part, "a b.data")))
		must(t, d.Place(last, part))
		must(t, d.ListFiles(map[int]tasks.Row{last: done}, nil))
		must(t, d.Set(map[int]tasks.Row{0: done, 1: done, 2: done, last - 1: done, last: done}))
		must(t, d.Close())

		must(t, os.RemoveAll(filepath.Join(path, removed)))
		table, err := results.ReadTable(path, s)
		must(t, err)
		deleted, err := table.Deleted(path, nil, results.SiteFiles{})
		table.Close()
		if got := slices.Sorted(maps.Keys(deleted)); err != nil || !slices.Equal(got, want) {
			t.Errorf("without %s: got %v, %v; want the indices %v", removed, deleted, err, want)
		}
	}
}
