package results

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A StaleTableError reports that tasks.csv cannot be replaced, usually because a spreadsheet program on Windows
// has it open. The state of the tasks is saved, and the next [Open] writes the table.
type StaleTableError struct{ Err error }

func (e *StaleTableError) Error() string { return e.Err.Error() }

// Unwrap returns e.Err.
func (e *StaleTableError) Unwrap() error { return e.Err }

// IsStale reports whether err is a [*StaleTableError].
func IsStale(err error) bool {
	_, ok := errors.AsType[*StaleTableError](err)
	return ok
}

// ShowRunning makes the next tasks.csv show the given tasks as running; see [tasks.Table.ShowRunning].
func (d *Dir) ShowRunning(running map[int]tasks.Place) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.table.ShowRunning(running) {
		d.unsaved = true
	}
}

// Limits on the periodic rewriting of tasks.csv.
const (
	saveFraction = 50                    // it takes at most 1/saveFraction of the run's time
	savePause    = 60 * time.Microsecond // the pause for each row: a minute for a million rows
)

// SaveDue writes tasks.csv if a row has changed and the file was not written recently. The error may be
// a [*StaleTableError].
func (d *Dir) SaveDue() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	began := time.Now()
	if !d.unsaved || began.Before(d.due) {
		return nil
	}
	err := d.export()
	d.due = time.Now().Add(max(time.Second, saveFraction*time.Since(began), time.Duration(d.sweep.Count())*savePause))
	return err
}

// Save writes tasks.csv unless it is current and unedited. The error may be a [*StaleTableError].
func (d *Dir) Save() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.unsaved && d.hasOwnTable() {
		return nil
	}
	return d.export()
}

// TakeNotes returns a line for each edited tasks.csv that was moved to [record.ReplacedDir] since the last call.
func (d *Dir) TakeNotes() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	notes := d.notes
	d.notes = nil
	return notes
}

// export replaces tasks.csv atomically and durably.
func (d *Dir) export() error {
	hash := blake3.New()
	part, err := d.writePart(tasks.TableName, d.mode, func(w io.Writer) error { return d.table.Write(io.MultiWriter(w, hash)) })
	if err != nil {
		return err
	}
	digest := hex.EncodeToString(hash.Sum(nil))

	// After a kill, either table may be in place. Neither must count as edited then.
	export := &d.table.state.Export
	before := export.Tables
	*export = tasks.Export{Tables: append(slices.Clip(before), digest)}
	if err := d.saveState(export.Append(nil), 1); err != nil {
		export.Tables = before
		return err
	}

	err = d.keepEditedTable()
	if err == nil {
		err = os.Rename(part, filepath.Join(d.path, tasks.TableName))
	}
	if err != nil {
		export.Tables = before
		if errors.Is(disk.Error(err), disk.ErrFull) {
			return err
		}
		return &StaleTableError{err}
	}
	if err := d.out.Sync(tasks.TableName); err != nil {
		return err
	}

	export.Tables = []string{digest}
	d.unsaved = false
	return nil
}

// keepEditedTable moves tasks.csv to [record.ReplacedDir], unless it is as a launcher has written it.
func (d *Dir) keepEditedTable() error {
	table := filepath.Join(d.path, tasks.TableName)
	if isMissing(table) || d.hasOwnTable() {
		return nil
	}

	to, err := d.replacedPath(tasks.TableName)
	if err == nil {
		err = os.Rename(table, to)
	}
	if err != nil {
		return err
	}
	d.notes = append(d.notes, fmt.Sprintf("moved the edited %s to %s/%s", tasks.TableName, record.ReplacedDir, filepath.Base(to)))
	return disk.Sync(filepath.Dir(to))
}

// hasOwnTable reports whether tasks.csv is a file that a launcher has written.
func (d *Dir) hasOwnTable() bool {
	table := filepath.Join(d.path, tasks.TableName)
	if info, err := os.Lstat(table); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := disk.OpenRegular(table)
	if err != nil {
		return false
	}
	defer f.Close()

	hash := blake3.New()
	_, err = io.Copy(hash, f)
	return err == nil && slices.Contains(d.table.state.Export.Tables, hex.EncodeToString(hash.Sum(nil)))
}

// finishExport writes tasks.csv if it is behind the state or missing, and records that it is complete.
func (d *Dir) finishExport() error {
	if d.unsaved || isMissing(filepath.Join(d.path, tasks.TableName)) {
		if err := disk.RetryInUse(d.export); err != nil {
			return err
		}
	}

	export := &d.table.state.Export
	if export.Closed {
		return nil
	}
	export.Closed = true
	return d.saveState(export.Append(nil), 1)
}
