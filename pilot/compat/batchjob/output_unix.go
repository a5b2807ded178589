//go:build unix

package batchjob

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"syscall"
	"time"
)

// redirect sends the script's output both to the worker's own output and to the files that the script
// names. The caller must call flush after the script has ended. Flush waits up to the given time for the script's
// background processes to close that output.
func (alloc *Allocation) redirect(cmd *exec.Cmd) (flush func(wait time.Duration) error, err error) {
	var tees []*tee
	through := func(pattern string, out *os.File) *os.File {
		if pattern == "" || err != nil {
			return out
		}
		var t *tee
		if t, err = alloc.newTee(alloc.fileName(pattern, "batch", 0), out); err != nil {
			return out
		}
		tees = append(tees, t)
		return t.in
	}

	cmd.Stdout = through(alloc.Stdout, os.Stdout)
	cmd.Stderr = through(alloc.Stderr, os.Stderr)
	if alloc.Join {
		cmd.Stderr = cmd.Stdout
	}

	return func(wait time.Duration) (err error) {
		deadline := time.Now().Add(wait)
		for _, t := range tees {
			err = cmp.Or(t.close(deadline), err)
		}
		return err
	}, err
}

// A tee copies from a pipe to a file and to one of the worker's outputs.
type tee struct {
	in, pipe *os.File // write end and read end of the pipe
	file     *os.File
	out      *os.File
	err      error // first error writing to file
	stopped  chan struct{}
}

// newTee creates the file name below the worker's directory, including its parent directories, and starts
// copying.
func (alloc *Allocation) newTee(name string, out *os.File) (*tee, error) {
	root, err := os.OpenRoot(alloc.Root)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if !alloc.Append && !alloc.Resumed && envInt(RestartsVariable) == 0 {
		flags |= os.O_TRUNC
	}
	t := &tee{out: out, stopped: make(chan struct{})}
	if err = root.MkdirAll(path.Dir(name), 0o777); err == nil {
		t.file, err = root.OpenFile(name, flags, 0o666)
	}
	if err != nil {
		return nil, fmt.Errorf("create the job script's output file: %w", err)
	}

	if t.pipe, t.in, err = os.Pipe(); err != nil {
		return nil, err
	}
	go func() {
		defer close(t.stopped)
		io.Copy(t, t.pipe) //nolint:errcheck // the copy ends with EOF, or with the deadline that close sets
	}()
	return t, nil
}

// Write never fails, so that a full disk does not block the script.
func (t *tee) Write(p []byte) (int, error) {
	if t.err == nil {
		_, t.err = t.file.Write(p)
	}
	t.out.Write(p) //nolint:errcheck // the file has a copy of the output
	return len(p), nil
}

// maxPipe is how many bytes a pipe can hold.
const maxPipe = 1 << 20

// close copies the data that remains in the pipe and closes the file. It waits for EOF only until the deadline,
// because a background process of the script may never close the pipe.
func (t *tee) close(deadline time.Time) error {
	t.in.Close()
	if err := t.pipe.SetReadDeadline(deadline); err != nil {
		return err
	}
	<-t.stopped
	raw, err := t.pipe.SyscallConn()
	if err != nil {
		return err
	}
	err = raw.Control(func(fd uintptr) {
		rest := make([]byte, maxPipe)
		if n, _ := syscall.Read(int(fd), rest); n > 0 {
			t.Write(rest[:n]) //nolint:errcheck // Write never fails
		}
	})
	return cmp.Or(t.err, t.file.Close(), err)
}
