package results

import (
	"errors"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// ErrClosed means that a [Dir] was closed, so another process may be writing to the directory.
var ErrClosed = errors.New("the table of the tasks is closed")

// SetExtracted replaces the extracted objects of tasks, and returns the numbers of the tasks that it has left alone,
// because they have run again or are about to. If the error is nil, the rows are on disk. If save is set, so is tasks.csv.
// The error may be [ErrClosed] or a [*StaleTableError], and the call may be repeated.
func (d *Dir) SetExtracted(list []tasks.Extraction, save bool) (replaced []int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, ErrClosed
	}

	var lines []byte
	indexOf := d.sweep.Indexer()
	for _, e := range list {
		index := indexOf(e.Task)
		if index < 0 || !e.Describes(d.table.Row(index)) {
			replaced = append(replaced, e.Task)
			continue
		}
		row := d.table.Row(index)
		row.Extracted = e.Object
		d.table.Set(index, row)
		lines = d.table.AppendState(lines, index, row)
	}

	d.unsaved = true
	d.table.state.Export.Closed = false
	err = d.saveState(lines, len(list)-len(replaced))
	if err == nil && save {
		err = d.export()
	}
	return replaced, err
}
