package executor

import (
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"

	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/pilot/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// taskOutputs are the files that take what the task of a slot prints, in the directory for all that it
// leaves.
//
// That directory is made in the bundle that is being filled, if there is one: a short task ends before
// the bundle is closed, and its directory need not be moved. Otherwise it moves out then.
type taskOutputs struct {
	own   string      // a path for the directory while it is in no bundle
	pack  bool        // short ones go into a file with those of other tasks
	umask disk.Umask  // of the job; the directory and the files become results
	files [2]*os.File // nil: there is no directory

	mu  sync.Mutex // held while dir is used; taken before that of the bundles
	dir string
}

var outputNames = [2]string{"stdout", "stderr"}

// open makes them for the next task, unless those of the last one can serve again.
func (o *taskOutputs) open(results *bundles, index uint32) error {
	if o.files[0] != nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	dir := ""
	if !o.pack && runtime.GOOS != "windows" { // which does not move directories with open files
		dir = results.placeFor(o, index)
	}
	if dir != "" && o.umask.Mkdir(disk.Paths{}, dir, 0o777) == nil {
		o.dir = dir
	} else if err := o.umask.Mkdir(disk.Paths{}, o.own, 0o777); err != nil {
		return err
	}
	for i, name := range outputNames {
		// os.OpenFile would make five more system calls, to find that the file cannot be polled.
		path := filepath.Join(o.dir, name)
		fd, err := syscall.Open(path, os.O_CREATE|os.O_EXCL|os.O_RDWR|os.O_APPEND|syscall.O_CLOEXEC, 0o666)
		if err != nil {
			return &os.PathError{Op: "open", Path: path, Err: err}
		}
		o.files[i] = os.NewFile(uintptr(fd), path)
		if o.umask != disk.ProcessUmask() {
			o.files[i].Chmod(o.umask.Limit(0o666)) //nolint:errcheck // some file systems have no modes
		}
	}
	return nil
}

// moveOut takes the directory of a task that has not ended out of a bundle.
func (o *taskOutputs) moveOut(b *bundle) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if filepath.Dir(o.dir) != b.dir {
		return nil
	}
	from := o.dir
	o.dir = o.own // after an error its task is lost, for nothing is there
	return os.Rename(from, o.own)
}

// take returns what a task has left. The mutex is held.
func (o *taskOutputs) take(k task) (what left, err error) {
	what.dir = o.dir
	if !o.pack {
		o.close()
		return what, nil
	}
	out := sweep.Output{Index: k.index, Attempt: k.attempt}
	short := 0
	for i, to := range []*[]byte{&out.Stdout, &out.Stderr} {
		info, err := o.files[i].Stat()
		if err != nil {
			return what, err
		}
		if info.Size() > sweep.MaxPacked {
			continue
		}
		short++
		*to = make([]byte, info.Size())
		if len(*to) == 0 {
			continue
		}
		if _, err := o.files[i].ReadAt(*to, 0); err != nil {
			return what, err
		}
		if err := o.files[i].Truncate(0); err != nil {
			return what, err
		}
	}
	what.packed = out.Append(nil)
	names, err := os.ReadDir(o.dir)
	if err != nil {
		return what, err
	}
	if short == 2 && len(names) == 2 { // all goes on in the same files
		what.dir = ""
		return what, nil
	}
	for i, name := range outputNames {
		if info, err := o.files[i].Stat(); err == nil && info.Size() == 0 {
			os.Remove(filepath.Join(o.dir, name)) // it is packed
		}
	}
	o.close()
	return what, nil
}

func (o *taskOutputs) close() {
	for _, f := range o.files {
		if f != nil {
			f.Close()
		}
	}
	o.files, o.dir = [2]*os.File{}, o.own
}

// discard removes them with all that the task has left.
func (o *taskOutputs) discard() error {
	dir := o.dir
	o.close()
	return scratch.Remove(dir)
}
