package executor

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/pilot/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// taskOutputs receives the output of the task that runs in a slot. The task writes to pipes, as a
// worker does. Its files and long outputs are put into a directory, which is reused while it is empty.
type taskOutputs struct {
	dir            string
	umask          disk.Umask // of the job
	listing        *os.File   // dir; nil if it does not exist
	stdout, stderr taskStream
}

func newTaskOutputs(dir string, umask disk.Umask) *taskOutputs {
	return &taskOutputs{
		dir:    dir,
		umask:  umask,
		stdout: taskStream{path: filepath.Join(dir, "stdout"), umask: umask},
		stderr: taskStream{path: filepath.Join(dir, "stderr"), umask: umask},
	}
}

// A taskStream stores a task's stdout or stderr: in memory up to [sweep.MaxPacked] bytes, and in a
// file if it is longer.
type taskStream struct {
	path  string
	umask disk.Umask
	short []byte
	file  *os.File
	err   error // of the first write that failed
}

func (s *taskStream) Write(p []byte) (int, error) {
	if s.err == nil && s.file == nil {
		if len(s.short)+len(p) <= sweep.MaxPacked {
			s.short = append(s.short, p...)
			return len(p), nil
		}
		s.file, s.err = s.umask.OpenFile(disk.Paths{}, s.path, os.O_WRONLY|os.O_EXCL, 0o666)
		if s.err == nil {
			_, s.err = s.file.Write(s.short)
		}
		s.short = s.short[:0]
	}
	if s.err != nil {
		return 0, s.err
	}
	var n int
	n, s.err = s.file.Write(p)
	return n, s.err
}

// finish returns the output if it is short, and prepares the stream for the next task. The
// returned slice is valid until the next write.
func (s *taskStream) finish() ([]byte, error) {
	short, err := s.short, s.err
	if s.file != nil {
		err = errors.Join(err, s.file.Close())
	}
	s.short, s.file, s.err = short[:0], nil, nil
	if err != nil {
		return nil, fmt.Errorf("store the task's %s on its host: %w", filepath.Base(s.path), err)
	}
	return short, nil
}

// open makes the directory for the next task, if it does not exist.
func (o *taskOutputs) open() (err error) {
	if o.listing != nil {
		return nil
	}
	const mode = 0o777 // it becomes task-N at the launcher; its parent is private
	if err := o.umask.Mkdir(disk.Paths{}, o.dir, mode); err != nil {
		return err
	}
	o.listing, err = os.Open(o.dir)
	return err
}

// take returns the output of a task that has ended. The caller moves the directory of the result away.
func (o *taskOutputs) take(k task) (taskResult, error) {
	stdout, stdoutErr := o.stdout.finish()
	stderr, stderrErr := o.stderr.finish()
	if err := errors.Join(stdoutErr, stderrErr); err != nil {
		return taskResult{}, err
	}
	packed := sweep.Output{Index: k.index, Attempt: k.attempt, Stdout: stdout, Stderr: stderr}
	result := taskResult{packed: packed.Append(nil)}
	if _, err := o.listing.Seek(0, io.SeekStart); err != nil {
		return result, err
	}
	_, err := o.listing.Readdirnames(1)
	if errors.Is(err, io.EOF) {
		return result, nil
	}
	result.dir = o.dir
	o.listing.Close()
	o.listing = nil
	return result, err
}

// discard removes the output of a task, with the directory.
func (o *taskOutputs) discard() error {
	o.stdout.finish() //nolint:errcheck // the output is not wanted
	o.stderr.finish() //nolint:errcheck // as above
	o.listing.Close() // nil is fine
	o.listing = nil
	return scratch.Remove(o.dir)
}
