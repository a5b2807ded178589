package results

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	outputsName = sweep.PackName
	logName     = ".tasks.log" // lines of the table that are newer than it
	partName    = ".part"      // what is on its way, and what is being replaced
	oldPrefix   = "old-"
)

// A Dir is the directory of a sweep's results. Its methods may be called from any goroutine.
type Dir struct {
	path  string
	sweep *tasks.Sweep
	umask disk.Umask

	mu      sync.Mutex
	table   *tasks.Table
	log     *os.File
	outputs *os.File // nil: nothing was written there
	unsaved bool
	due     time.Time // when the table is to be written again
}

// Open opens the results of a sweep. What an earlier run of it has left there counts.
func Open(path string, s *tasks.Sweep, umask disk.Umask) (*Dir, error) {
	d := &Dir{path: path, sweep: s, umask: umask, table: tasks.NewTable(s)}
	for _, name := range []string{tasks.TableName, logName} {
		data, err := os.ReadFile(filepath.Join(path, name))
		if err == nil {
			err = d.table.Read(data)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("results in %s: %w", path, err)
		}
		d.unsaved = d.unsaved || name == logName && len(data) > 0
	}
	err := d.recover()
	if err == nil {
		err = os.MkdirAll(filepath.Join(path, partName), 0o700)
	}
	if err == nil {
		d.log, err = umask.OpenFile(disk.Paths{}, filepath.Join(path, logName), os.O_WRONLY|os.O_APPEND, 0o666)
	}
	if err == nil {
		err = d.save()
	}
	if err != nil {
		d.log.Close() // nil is fine
		return nil, fmt.Errorf("results in %s: %w", path, err)
	}
	return d, nil
}

// recover finishes what a run that was killed had begun.
func (d *Dir) recover() error {
	part := filepath.Join(d.path, partName)
	list, err := os.ReadDir(part)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range list {
		name, ok := strings.CutPrefix(e.Name(), oldPrefix)
		if !ok {
			continue
		}
		// What was to replace it is there, or else it has its place again.
		if _, err := os.Lstat(filepath.Join(d.path, name)); errors.Is(err, fs.ErrNotExist) {
			if err := os.Rename(filepath.Join(part, e.Name()), filepath.Join(d.path, name)); err != nil {
				return err
			}
		}
	}
	if err != nil {
		return err
	}
	if err := disk.Remove(part); err != nil {
		return err
	}
	return mendOutputs(filepath.Join(d.path, outputsName))
}

// mendOutputs cuts off what is not whole at the end of the packed outputs.
func mendOutputs(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	whole := int64(0)
	for o, err := range sweep.Outputs(f) {
		if err != nil {
			return errors.Join(f.Truncate(whole), f.Close())
		}
		whole += o.Size()
	}
	return nil
}

// Part returns a fresh directory for something on its way here.
func (d *Dir) Part() (string, error) {
	return os.MkdirTemp(filepath.Join(d.path, partName), "")
}

// Place makes a directory that of a task's results, in place of an older one. It must be on the
// same file system; where there is none the task has left nothing.
func (d *Dir) Place(index int, from string) error {
	name := tasks.Name(d.sweep.Number(index))
	to := filepath.Join(d.path, name)
	err := syscall.Rename(from, to) // os.Rename looks first whether there is one
	if err == nil {
		return nil
	}
	if _, serr := os.Lstat(to); errors.Is(serr, fs.ErrNotExist) {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	old := filepath.Join(d.path, partName, oldPrefix+name)
	if err := errors.Join(disk.Remove(old), os.Rename(to, old)); err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, os.Rename(old, to))
	}
	return disk.Remove(old)
}

// AddOutputs adds what tasks printed who have no directory. It is good when all of it is there.
func (d *Dir) AddOutputs(packed []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.outputs == nil {
		f, err := d.umask.OpenFile(disk.Paths{}, filepath.Join(d.path, outputsName), os.O_WRONLY|os.O_APPEND, 0o666)
		if err != nil {
			return err
		}
		d.outputs = f
	}
	at, err := d.outputs.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := d.outputs.Write(packed); err != nil {
		return errors.Join(err, d.outputs.Truncate(at))
	}
	return nil
}

// Set records what became of tasks, by their index. The rows are on the disk when it returns nil.
// The caller has synced the results of the tasks, so that no row promises more than a power cut
// would leave. After an error the call may be repeated.
func (d *Dir) Set(rows map[int]tasks.Row) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var lines []byte
	for index, row := range rows {
		d.table.Set(index, row)
		lines = d.table.AppendRow(lines, index)
	}
	d.unsaved = true
	if d.table.Count(tasks.Waiting) == 0 {
		return d.save() // these are the last rows, so the caller can still wait for room for the table
	}
	end, err := d.log.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := d.log.Write(lines); err != nil {
		return errors.Join(err, d.log.Truncate(end))
	}
	return disk.Sync(d.log.Name())
}

// saveFraction is the part of its time, one in so many, that a run may take to write the table
// while it goes on.
const saveFraction = 50

// SaveDue writes the table, unless that was done not long ago.
func (d *Dir) SaveDue() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	began := time.Now()
	if !d.unsaved || began.Before(d.due) {
		return nil
	}
	err := d.save()
	d.due = time.Now().Add(max(time.Second, saveFraction*time.Since(began)))
	return err
}

// save replaces the table atomically and durably, and empties the log.
func (d *Dir) save() error {
	part := filepath.Join(d.path, partName, tasks.TableName)
	f, err := d.umask.OpenFile(disk.Paths{}, part, os.O_WRONLY|os.O_TRUNC, 0o666)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	if err := errors.Join(d.table.Write(w), w.Flush(), f.Close(), disk.Sync(part)); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := os.Rename(part, filepath.Join(d.path, tasks.TableName)); err != nil {
		return err
	}
	if err := disk.Sync(d.path); err != nil {
		return err
	}
	if err := d.log.Truncate(0); err != nil {
		return err
	}
	d.unsaved = false
	return nil
}

// Row returns what became of the task with an index.
func (d *Dir) Row(index int) tasks.Row {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.Row(index)
}

// Count returns how many tasks have a state.
func (d *Dir) Count(s tasks.State) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.Count(s)
}

// Missing returns the tasks, by their index, that are not done.
func (d *Dir) Missing() (list []wire.Range) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.sweep.Count() {
		switch n := len(list) - 1; {
		case d.table.Row(i).State == tasks.Done:
		case n >= 0 && int(list[n].First+list[n].Count) == i:
			list[n].Count++
		default:
			list = append(list, wire.Range{First: uint32(i), Count: 1})
		}
	}
	return list
}

// Close writes the table and ends the use of the directory. What is only on its way is removed.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var err error
	if d.unsaved {
		err = d.save()
	}
	err = errors.Join(err, d.log.Close(), disk.Remove(filepath.Join(d.path, partName)))
	if d.outputs != nil {
		err = errors.Join(err, d.outputs.Close())
	}
	if err == nil {
		err = os.Remove(filepath.Join(d.path, logName))
	}
	return err
}
