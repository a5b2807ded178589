package results

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A LoadedTable holds the rows that were read from a sweep's results directory.
type LoadedTable struct {
	*tasks.Table
	sweep *tasks.Sweep
	path  string
	stamp Stamp // taken before the state was read
	state tasks.StateInfo
	spill spillFile
}

// ReadTable returns the state of each task in a sweep's results directory. It changes nothing, and may be called while
// the sweep runs. If no run has written to the directory, all tasks are waiting. The caller must call either Open or
// Close on the table.
func ReadTable(path string, s *tasks.Sweep) (*LoadedTable, error) {
	t := &LoadedTable{Table: tasks.NewTable(s), sweep: s, path: path, stamp: StampOf(path)}
	t.spill.dir = path
	t.SpillTo(&t.spill)

	text, err := openState(path, s)
	if errors.Is(err, fs.ErrNotExist) {
		return t, nil
	}
	if err != nil {
		return nil, err
	}
	defer text.Close()

	if t.state, err = t.ReadState(text); err != nil {
		t.Close()
		return nil, stateError(path, err)
	}
	if t.stamp.IsZero() { // the text was converted from an earlier format
		t.state.Appendable = false
	}
	return t, nil
}

// Close releases the table's temporary file. The results in its rows may be empty afterwards.
func (t *LoadedTable) Close() { t.spill.close() }

// WasClosed reports whether the latest launcher has written tasks.csv and closed the directory, and that file still exists.
func (t *LoadedTable) WasClosed() bool {
	return t.isExported() && isMissing(filepath.Join(t.path, partName))
}

func (t *LoadedTable) isExported() bool {
	return t.state.Export.Closed && !isMissing(filepath.Join(t.path, tasks.TableName))
}

// A Stamp changes whenever the state of a sweep's tasks does. Stamps can be compared with ==.
type Stamp struct{ size, modified int64 }

// StampOf returns the current stamp of a sweep's results directory. It reads no file.
func StampOf(path string) Stamp {
	info, err := os.Stat(filepath.Join(path, record.TasksPath))
	if err != nil {
		return Stamp{}
	}
	return Stamp{info.Size(), info.ModTime().UnixNano()}
}

// IsZero reports whether the directory has no state in the present format.
func (s Stamp) IsZero() bool { return s == Stamp{} }

// Modified returns the time of the last change.
func (s Stamp) Modified() time.Time { return time.Unix(0, s.modified) }

func stateError(path string, err error) error {
	return fmt.Errorf("%s: %w", filepath.Join(path, record.TasksPath), err)
}

// openState opens the state of a sweep's tasks in the present format. The sweep is nil if it is unknown. The error
// matches [fs.ErrNotExist] if no run has written to the directory.
func openState(path string, s *tasks.Sweep) (io.ReadCloser, error) {
	// The state is written before the record of its first run, so this order is safe while a sweep starts.
	runs, _ := fs.Glob(os.DirFS(path), record.RecordPath("*", "*.json"))
	f, err := openRegularIn(path, record.TasksPath)
	if err == nil {
		return f, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, stateError(path, err)
	}

	isRequest := func(name string) bool { return filepath.Base(name) == record.RequestName }
	if !slices.ContainsFunc(runs, isRequest) {
		var numbers []int
		for i := 0; s != nil && i < s.Count(); i++ {
			numbers = append(numbers, s.Number(i))
		}
		text, err := migrate.Tasks(path, numbers)
		if !errors.Is(err, fs.ErrNotExist) || len(runs) == 0 {
			return io.NopCloser(bytes.NewReader(text)), err
		}
	}
	return nil, hint.Errorf(stateError(path, errors.New("the file is missing, so the state of the tasks is unknown")),
		"restore it from a backup, or start the sweep again with zorilla run")
}

// openRegularIn opens a regular file in an output directory for reading. It follows no link out of the directory.
func openRegularIn(dir, name string) (*os.File, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return disk.FS{Dir: root}.OpenRegular(name)
}

// openIn opens an existing file in an output directory. It follows no link out of the directory.
func openIn(dir, name string, flag int) (*os.File, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.OpenFile(name, flag, 0)
}

// errSync marks the failure of a sync, after which the end of a file may be lost although it was written.
var errSync = errors.New("sync")

// appendTo adds lines to an existing file of the directory, and syncs it. If the write fails, it removes the partly
// written data.
func (d *Dir) appendTo(name string, lines []byte) error {
	f, err := openIn(d.path, name, os.O_WRONLY)
	if err != nil {
		return err
	}
	defer f.Close()

	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := f.Write(lines); err != nil {
		return errors.Join(err, f.Truncate(end))
	}
	if err := errors.Join(f.Close(), d.out.SyncFile(name)); err != nil {
		return fmt.Errorf("%w: %w", errSync, err)
	}
	return nil
}

// writePart writes and syncs the next version of a file in a temporary place, and returns its path.
func (d *Dir) writePart(name string, perm fs.FileMode, write func(io.Writer) error) (string, error) {
	partial := filepath.Join(partName, filepath.Base(name))
	part := filepath.Join(d.path, partial)
	f, err := d.umask.OpenFile(disk.Paths{}, part, os.O_WRONLY|os.O_TRUNC, perm)
	if err != nil {
		return "", err
	}
	if err := errors.Join(write(f), f.Close(), d.out.SyncFile(partial)); err != nil {
		return "", errors.Join(err, os.Remove(part))
	}
	return part, nil
}

// replaceRecord replaces a file in [record.RecordsDir] atomically and durably.
func (d *Dir) replaceRecord(name string, perm fs.FileMode, write func(io.Writer) error) error {
	part, err := d.writePart(name, perm, write)
	if err != nil {
		return err
	}
	if err := d.makeDir(record.RecordsDir); err != nil {
		return err
	}
	if err := disk.RetryInUse(func() error { return os.Rename(part, filepath.Join(d.path, name)) }); err != nil {
		return err
	}
	return d.out.Sync(name)
}

// makeDir creates a subdirectory if it is missing. It refuses a link out of the directory.
func (d *Dir) makeDir(name string) error {
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return err
	}
	defer root.Close()
	return d.umask.MkdirAll(root, name, 0o777)
}

// maxStaleLines is the number of superfluous lines up to which the state is never rewritten.
const maxStaleLines = 1000

// saveState stores count new lines of the state, which d.table already reflects. If it returns nil, they are on disk.
func (d *Dir) saveState(lines []byte, count int) error {
	state := &d.table.state
	needed := d.sweep.Count() - d.table.Count(tasks.Waiting)
	isMostlyStale := state.Lines+count > 2*needed+maxStaleLines
	if state.Appendable && !isMostlyStale {
		err := d.appendTo(record.TasksPath, lines)
		if err == nil {
			state.Lines += count
			return nil
		}

		// A new file also replaces one that was removed, or that belongs to another user.
		state.Appendable = errors.Is(disk.Error(err), disk.ErrFull) && !errors.Is(err, errSync)
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}

	state.Appendable = false
	err := d.replaceRecord(record.TasksPath, 0o666, func(w io.Writer) error { return d.table.WriteState(w, state.Export) })
	if err == nil {
		state.Appendable = true
		state.Lines = needed + 1
	}
	return err
}

// createState stores the state in the present format, if the directory lacks that or the sweep has other tasks now.
func (d *Dir) createState() error {
	if d.table.state.Appendable {
		return nil
	}

	if d.table.stamp.IsZero() {
		if err := d.convertResultFiles(); err != nil {
			return err
		}
	}
	if err := d.saveState(nil, 0); err != nil {
		return err
	}
	for _, name := range migrate.TaskFiles() {
		os.Remove(filepath.Join(d.path, name))
	}
	return nil
}
