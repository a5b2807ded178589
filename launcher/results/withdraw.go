package results

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Withdraw moves the directories of tasks to [record.ReplacedDir], together with their packed output. A directory whose
// name is taken there gets a number. After an error the call may be repeated.
func (d *Dir) Withdraw(indices []int) error {
	if err := d.unpack(indices); err != nil {
		return err
	}
	if err := d.makeDir(record.ReplacedDir); err != nil {
		return err
	}

	for _, index := range indices {
		name := tasks.Name(d.sweep.Number(index))
		if err := d.moveToReplaced(filepath.Join(d.path, name), name); err != nil {
			return err
		}
	}
	return errors.Join(disk.Sync(filepath.Join(d.path, record.ReplacedDir)), disk.Sync(d.path))
}

// replacedPath returns a free path in [record.ReplacedDir], and creates that directory. A name that is taken gets a number.
func (d *Dir) replacedPath(name string) (string, error) {
	if err := d.makeDir(record.ReplacedDir); err != nil {
		return "", err
	}

	ext := filepath.Ext(name)
	to := filepath.Join(d.path, record.ReplacedDir, name)
	for n := 2; ; n++ {
		if _, err := os.Lstat(to); err != nil {
			return to, nil
		}
		to = filepath.Join(d.path, record.ReplacedDir, fmt.Sprintf("%s-%d%s", strings.TrimSuffix(name, ext), n, ext))
	}
}

// KeepPacked copies the file with the packed output of all tasks to [record.ReplacedDir], if it exists.
func (d *Dir) KeepPacked() error {
	from, err := openRegularIn(d.path, outputsName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer from.Close()

	path, err := d.replacedPath(outputsName)
	if err != nil {
		return err
	}
	to, err := d.umask.OpenFile(disk.Paths{}, path, os.O_WRONLY|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, disk.SyncFile(to), to.Close())
}

// moveToReplaced moves a directory to the given name in [record.ReplacedDir], if it exists.
func (d *Dir) moveToReplaced(from, name string) error {
	if isMissing(from) {
		return nil
	}
	to, err := d.replacedPath(name)
	if err != nil {
		return err
	}

	err = disk.RetryInUse(func() error { return os.Rename(from, to) })
	if !disk.IsInUse(err) {
		return err
	}

	// Windows cannot move a directory while another program has one of its files open. Only that file stays.
	entries, err := os.ReadDir(from)
	if err == nil {
		err = d.umask.Mkdir(disk.Paths{}, to, 0o777)
	}
	for _, e := range entries {
		if moveErr := os.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); !disk.IsInUse(moveErr) {
			err = errors.Join(err, moveErr)
		}
	}
	return err
}

// KeepEarlier notes which tasks have directories from earlier runs, for [Dir.SetAside].
func (d *Dir) KeepEarlier() {
	entries, _ := os.ReadDir(d.path) // the directory is open, so it can be read
	indexOf := d.sweep.Indexer()

	d.mu.Lock()
	defer d.mu.Unlock()
	d.earlier = make([]bool, d.sweep.Count())
	for _, e := range entries {
		digits, isTask := strings.CutPrefix(strings.TrimSuffix(e.Name(), earlierSuffix), "task-")
		if number, err := strconv.Atoi(digits); isTask && err == nil && indexOf(number) >= 0 {
			d.earlier[indexOf(number)] = true
		}
	}
}

// SetAside moves the directory that an earlier run has left for a task to [record.ReplacedDir]. Call it before the task's
// new result is placed. It leaves a directory that has only empty output, or only the output of a failed attempt.
// After an error the call may be repeated.
func (d *Dir) SetAside(index int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.earlier == nil || !d.earlier[index] {
		return nil
	}

	name := tasks.Name(d.sweep.Number(index))
	dir := filepath.Join(d.path, name+earlierSuffix) // live files have taken its place
	if isMissing(dir) {
		dir = filepath.Join(d.path, name)
	}

	hasFailed := d.table.Row(index).Exit != 0
	isWorthKeeping := func(e fs.DirEntry) bool {
		isOutput := e.Name() == "stdout" || e.Name() == "stderr"
		return !isOutput || (!hasFailed && !isEmpty(e))
	}
	if entries, err := os.ReadDir(dir); err != nil || slices.ContainsFunc(entries, isWorthKeeping) {
		if err := d.moveToReplaced(dir, name); err != nil {
			return err
		}
	}
	d.earlier[index] = false
	return nil
}

// unpack moves the output of tasks from the shared file to their directories.
func (d *Dir) unpack(indices []int) error {
	packed := NewPacked(d.path)
	var emptied []byte // only the newest record of a task counts
	for _, index := range indices {
		o, err := packed.Output(index)
		if err != nil {
			return err
		}
		if len(o.Stdout)+len(o.Stderr) == 0 {
			continue
		}

		dir := filepath.Join(d.path, tasks.Name(d.sweep.Number(index)))
		if err := errors.Join(d.createLog(dir, "stdout", o.Stdout), d.createLog(dir, "stderr", o.Stderr)); err != nil {
			return err
		}
		emptied = (&sweep.Output{Index: o.Index, Attempt: o.Attempt}).Append(emptied)
	}

	if len(emptied) == 0 {
		return nil
	}
	return d.AddOutputs(emptied)
}

// createLog writes a file in the directory of a task, unless that file exists.
func (d *Dir) createLog(dir, name string, text []byte) error {
	file := filepath.Join(dir, name)
	if err := d.umask.MkdirAll(disk.Paths{}, dir, 0o777); err != nil || !isMissing(file) {
		return err
	}

	f, err := d.umask.OpenFile(disk.Paths{}, d.Part(), os.O_WRONLY|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), file)
}
