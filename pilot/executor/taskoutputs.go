package executor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// taskOutputs receives the output of the task that runs in a slot. The task writes to pipes, as a
// worker does. Its files and long outputs are put into a directory, which is reused while it is empty.
type taskOutputs struct {
	dir            string
	umask          disk.Umask // the job's umask
	created        bool       // dir exists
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

	mu    sync.Mutex // lets tail run concurrently with the other methods
	size  int64      // bytes that the task has written
	short []byte
	file  *os.File
	err   error // first write error
}

func (s *taskStream) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.size += int64(len(p))
	if s.err == nil && s.file == nil {
		if len(s.short)+len(p) <= sweep.MaxPacked {
			s.short = append(s.short, p...)
			return len(p), nil
		}
		s.file, s.err = s.umask.OpenFile(disk.Paths{}, s.path, os.O_RDWR|os.O_EXCL, 0o666)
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

// tail returns the last [wire.MaxTail] bytes of the output and its total size. The data is nil if it cannot
// be read. The file is read through its open descriptor, because the task may have replaced its path.
func (s *taskStream) tail() (data []byte, size int64) {
	s.mu.Lock()
	size = s.size
	file := s.file
	err := s.err
	data = slices.Clone(s.short[max(0, len(s.short)-wire.MaxTail):])
	s.mu.Unlock()
	if file != nil && err == nil {
		data = make([]byte, min(size, wire.MaxTail))
		_, err = file.ReadAt(data, size-int64(len(data)))
	}
	if err != nil {
		return nil, size
	}
	return data, size
}

// finish returns the output if it is short, and prepares the stream for the next task. The
// returned slice is valid until the next write.
func (s *taskStream) finish() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.size = 0
	short := s.short
	err := s.err
	if s.file != nil {
		err = errors.Join(err, s.file.Close())
	}
	s.short = short[:0]
	s.file = nil
	s.err = nil
	if err != nil {
		return nil, fmt.Errorf("store the task's %s on its host: %w", filepath.Base(s.path), err)
	}
	return short, nil
}

// open makes the directory for the next task, if it does not exist.
func (o *taskOutputs) open() error {
	if o.created {
		return nil
	}
	const mode = 0o777 // the directory becomes task-N at the launcher; its parent is private
	err := o.umask.Mkdir(disk.Paths{}, o.dir, mode)
	o.created = err == nil
	return err
}

// take returns the output of a task that has ended, whose files are in the directory. The caller
// moves the directory of the result away.
func (o *taskOutputs) take(k task, files staging.Moved) (taskResult, error) {
	var result taskResult
	if files.Any || o.stdout.file != nil || o.stderr.file != nil {
		result.dir = o.dir
		o.created = false
	}
	result.warnings = outputWarnings(files)
	stdout, stdoutErr := o.stdout.finish()
	stderr, stderrErr := o.stderr.finish()
	packed := sweep.Output{Index: k.index, Attempt: k.attempt, Stdout: stdout, Stderr: stderr}
	result.packed = packed.Append(nil)
	return result, errors.Join(stdoutErr, stderrErr)
}

// discard removes the output of a task, with the directory.
func (o *taskOutputs) discard() error {
	o.stdout.finish() //nolint:errcheck // the output is not wanted
	o.stderr.finish() //nolint:errcheck // the output is not wanted
	o.created = false
	return disk.Remove(o.dir)
}
