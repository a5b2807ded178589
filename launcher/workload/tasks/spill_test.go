package tasks_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

var errDisk = errors.New("disk error")

// A smallDisk is a [tasks.SpillFile] with room for 1 MB.
type smallDisk struct {
	data       []byte
	unreadable bool
}

func (d *smallDisk) WriteAt(p []byte, offset int64) (int, error) {
	if len(d.data)+len(p) > 1e6 {
		return 0, errDisk
	}
	d.data = append(d.data[:offset], p...)
	return len(p), nil
}

func (d *smallDisk) ReadAt(p []byte, offset int64) (int, error) {
	if d.unreadable {
		return 0, errDisk
	}
	return bytes.NewReader(d.data).ReadAt(p, offset)
}

func TestFailingSpillFile(t *testing.T) {
	const count = 12_000
	table, disk := tasks.NewTable(&tasks.Sweep{Numbers: make([]int, count)}), new(smallDisk)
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
