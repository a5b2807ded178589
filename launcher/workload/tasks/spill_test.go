package tasks_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

var errDisk = errors.New("disk error")

// A smallDisk is a [tasks.SpillFile] with room for 5 MB, which is more than a table caches.
type smallDisk struct {
	reads      int
	data       []byte
	unreadable bool
}

func (d *smallDisk) WriteAt(p []byte, offset int64) (int, error) {
	if len(d.data)+len(p) > 5e6 {
		return 0, errDisk
	}
	d.data = append(d.data[:offset], p...)
	return len(p), nil
}

func (d *smallDisk) ReadAt(p []byte, offset int64) (int, error) {
	d.reads++
	if d.unreadable {
		return 0, errDisk
	}
	return bytes.NewReader(d.data).ReadAt(p, offset)
}

func TestFailingSpillFile(t *testing.T) {
	const count = 16_000
	table := tasks.NewTable(&tasks.Sweep{Numbers: make([]int, count)})
	disk := new(smallDisk)
	table.SpillTo(disk)
	result := func(index int) string { return fmt.Sprintf("%-999d.", index) }
	for i := range count {
		table.Set(i, tasks.Row{State: tasks.Done, Result: result(i)})
	}
	for i := range count {
		if got := table.Row(i).Result; got != result(i) {
			t.Fatalf("with a full disk, the result of task %d is %.20q", i, got)
		}
	}
	for _, want := range []error{errDisk, nil} {
		disk.unreadable = want != nil
		if err := table.Write(io.Discard); !errors.Is(err, want) {
			t.Errorf("Write returned %v, want %v", err, want)
		}
	}
}

func TestSpilledRowKeepsItsExtractedObject(t *testing.T) {
	const count = 12_000
	table := tasks.NewTable(&tasks.Sweep{Numbers: make([]int, count)})
	disk := new(smallDisk)
	table.SpillTo(disk)
	row := func(index int) tasks.Row {
		return tasks.Row{State: tasks.Done, Result: fmt.Sprint(index), Extracted: fmt.Sprintf(`{"a": %999d}`, index)}
	}
	for i := range count {
		table.Set(i, row(i))
	}
	for i := range count {
		if got := table.Row(i); got != row(i) {
			t.Fatalf("task %d has the result %q and the object %.20q", i, got.Result, got.Extracted)
		}
	}
	if disk.reads == 0 {
		t.Error("no row was read from the file")
	}
}

func TestSpillCache(t *testing.T) {
	const count = 50_000
	table := tasks.NewTable(&tasks.Sweep{Numbers: make([]int, count)})
	disk := new(smallDisk)
	table.SpillTo(disk)
	result := func(index int) string { return fmt.Sprintf("%-*d.", index%500, index) }
	check := func(index int) {
		if got := table.Row(index).Result; got != result(index) {
			t.Fatalf("the result of task %d is %q", index, got)
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	for i := range count {
		table.Set(i, tasks.Row{State: tasks.Done, Result: result(i)})
		check(random.IntN(i + 1))
		check(max(0, i-250)) // near the end of the growing file
	}
	disk.reads = 0
	for i := range count {
		check(i)
	}
	if most := len(disk.data) / 2000; disk.reads == 0 || disk.reads > most {
		t.Errorf("a pass over the table read the file %d times, want 1 to %d", disk.reads, most)
	}
}

// A key must not be lost for good because its row was unreadable once.
func TestKeysAfterReadError(t *testing.T) {
	const count = 12_000
	table := tasks.NewTable(&tasks.Sweep{Numbers: make([]int, count)})
	disk := &smallDisk{unreadable: true}
	table.SpillTo(disk)
	for i := range count {
		key := "common"
		if i == 10_000 {
			key = "rare"
		}
		table.Set(i, tasks.Row{State: tasks.Done, Result: fmt.Sprintf(`{%q: %999d}`, key, i)})
	}
	for _, want := range [][]string{{"common"}, {"common", "rare"}} {
		if keys, _ := table.Keys(); !slices.Equal(keys, want) {
			t.Errorf("got the keys %q, want %q", keys, want)
		}
		disk.unreadable = false
	}
}
