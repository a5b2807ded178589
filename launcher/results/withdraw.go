package results

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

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
	replaced := filepath.Join(d.path, record.ReplacedDir)
	if err := d.umask.MkdirAll(disk.Paths{}, replaced, 0o777); err != nil {
		return err
	}

	for _, index := range indices {
		name := tasks.Name(d.sweep.Number(index))
		from, to := filepath.Join(d.path, name), name
		if isMissing(from) {
			continue
		}
		for n := 2; statIn(replaced, to) != nil; n++ {
			to = fmt.Sprintf("%s-%d", name, n)
		}
		if err := disk.RetryHeld(func() error { return os.Rename(from, filepath.Join(replaced, to)) }); err != nil {
			return err
		}
	}
	return errors.Join(disk.Sync(replaced), disk.Sync(d.path))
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
