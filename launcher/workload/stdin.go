package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
)

// A File is an open [os.File].
type File interface {
	fs.File
	io.Seeker
	io.ReaderAt
	Fd() uintptr
}

// maxStdin is the largest standard input that is copied to a file, in bytes.
const maxStdin = 1_000_000_000

// ReadStdin replaces StdinFrom by a file in Stdin, which every attempt of every worker can read.
// That is the user's own file if possible, else a copy at copyPath, which the caller removes.
func (j *Job) ReadStdin(ctx context.Context, copyPath string) error {
	f := j.StdinFrom
	if f == nil {
		return nil
	}
	j.StdinFrom = nil
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("standard input: %w", err)
	}
	from := io.Reader(f)
	if info.Mode().IsRegular() {
		at, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return fmt.Errorf("standard input: %w", err)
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
		return fmt.Errorf("standard input: %w", err)
	}
	type end struct {
		n   int64
		err error
	}
	done := make(chan end, 1)
	// A read from a pipe cannot be interrupted. If ctx ends, this goroutine stays until the pipe does.
	go func() {
		n, err := io.Copy(copied, io.LimitReader(from, maxStdin+1))
		done <- end{n, errors.Join(err, copied.Close())}
	}()
	select {
	case e := <-done:
		switch {
		case e.err != nil:
			return fmt.Errorf("standard input: %w", e.err)
		case e.n > maxStdin:
			return fmt.Errorf("standard input has more than %s; write it to a file, and give that with --stdin FILE", bytesize.Format(maxStdin))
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
