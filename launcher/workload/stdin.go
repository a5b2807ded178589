package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A File is an open [os.File].
type File interface {
	fs.File
	io.Seeker
	io.ReaderAt
	Fd() uintptr
}

// MaxStdin is the largest standard input that is copied to a file, in bytes.
const MaxStdin = 1_000_000_000

// ReadsPipe reports whether j.StdinFrom is a pipe, or another file whose end is not known in advance.
func (j *Job) ReadsPipe() bool {
	if j.StdinFrom == nil {
		return false
	}
	info, err := j.StdinFrom.Stat() // ReadStdin reports an error
	return err == nil && !info.Mode().IsRegular()
}

// TakePipe returns j.StdinFrom and clears it, if that is a pipe that can be streamed. Otherwise it returns nil. Only a
// single worker can read at its own pace.
func (j *Job) TakePipe() io.Reader {
	if !j.ReadsPipe() || !j.isSingleWorker() {
		return nil
	}
	pipe := j.StdinFrom
	j.StdinFrom = nil
	return pipe
}

// ReadStdin turns j.StdinFrom into a named file, j.Stdin, which every attempt of every worker can read.
// That is the user's own file if possible, else a copy at copyPath, which the caller removes.
func (j *Job) ReadStdin(ctx context.Context, copyPath string) error {
	return j.readStdin(ctx, copyPath, MaxStdin)
}

// readStdin is ReadStdin for a copy of at most limit bytes.
func (j *Job) readStdin(ctx context.Context, copyPath string, limit int64) error {
	f := j.StdinFrom
	if f == nil {
		return nil
	}
	j.StdinFrom = nil

	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("read standard input: %w", err)
	}

	from := io.Reader(f)
	if info.Mode().IsRegular() {
		at, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return fmt.Errorf("read standard input: %w", err)
		}
		if path := pathOf(f, info); at == 0 && path != "" {
			j.Stdin = path
			return nil
		}
		// The position must not move: another process, such as a shell loop, may share it.
		from = io.NewSectionReader(f, at, info.Size()-at)
	}

	copied, err := os.OpenFile(copyPath, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("save standard input: %w", err)
	}

	type end struct {
		n   int64
		err error
	}
	done := make(chan end, 1)
	// A read from a pipe cannot be interrupted. If ctx is canceled, this goroutine keeps running until the
	// pipe is closed.
	go func() {
		n, err := io.Copy(copied, io.LimitReader(from, limit+1))
		done <- end{n, errors.Join(err, copied.Close())}
	}()

	select {
	case e := <-done:
		switch {
		case e.err != nil:
			return fmt.Errorf("save standard input: %w", e.err)
		case e.n > limit:
			return hint.Errorf(fmt.Errorf("standard input is larger than %s", bytesize.Format(limit)), "save it to a file, and use --stdin FILE")
		}
	case <-ctx.Done():
		return ctx.Err()
	}

	j.Stdin = copyPath
	return nil
}

// pathOf returns the path of an open file. It is empty if the path is unknown or now names another file.
func pathOf(f File, info os.FileInfo) string {
	path, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(f.Fd())))
	if err != nil {
		return ""
	}
	again, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer again.Close()
	if now, err := again.Stat(); err != nil || !os.SameFile(info, now) {
		return ""
	}
	return path
}

// checkStdin clears Job.Stdin unless it names a regular file. [Job.OpenStdin] handles pipes later, because
// "zorilla plan" must not read a pipe.
func (r *resolver) checkStdin() error {
	j := r.job
	if j.Stdin == "" || j.Stdin == "-" || j.Stdin == "/dev/null" { // a job script may name that file on Windows too
		j.Stdin = ""
		return nil
	}
	info, err := os.Stat(j.Path(j.Stdin))
	switch {
	case err != nil:
		return fmt.Errorf("--stdin: %w", err)
	case info.IsDir():
		return fmt.Errorf("--stdin %s is a directory, not a file", j.Stdin)
	case !info.Mode().IsRegular():
		j.Stdin = ""
	}
	return nil
}

// OpenStdin sets StdinFrom if the workers' standard input is not a named regular file. Name is
// Spec.Stdin. Own is the standard input of the caller, and may be nil. If OpenStdin returns a file,
// the caller closes it when the job has ended.
//
// Without a name, own is used if it is a regular file, or a pipe that the program reads; see [Job].StdinUse.
func (j *Job) OpenStdin(name string, own *os.File) (opened *os.File, err error) {
	if j.Stdin != "" {
		return nil, nil
	}
	info, err := own.Stat() // returns an error if own is nil
	switch name {
	case "":
		switch {
		case err != nil: // the caller has no standard input
		case info.Mode().IsRegular() && info.Size() > 0:
			j.StdinFrom = own
		default:
			if opened, err = j.openPipe(own, info); err != nil {
				return nil, err
			}
		}
	case "-":
		if err != nil || term.IsTerminal(int(own.Fd())) {
			return nil, hint.Errorf(errors.New("--stdin -: standard input is neither a pipe nor a file"), "use COMMAND | zorilla run --stdin - ..., or zorilla run ... < FILE")
		}
		j.StdinFrom = own
	default: // such as the pipe of a shell's <(...)
		if opened, err = os.Open(j.Path(name)); err != nil {
			return nil, fmt.Errorf("--stdin: %w", err)
		}
		j.StdinFrom = opened
	}
	j.Request.Spec.UnsavedStdin = j.StdinFrom != nil
	return opened, nil
}
