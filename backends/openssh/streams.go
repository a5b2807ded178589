package openssh

import (
	"errors"
	"io"
	"os"
)

// streams holds this process's ends of the pipes for a command's standard streams. It implements the I/O
// methods of [shell.Session].
type streams struct {
	in, out, errs *os.File // nil until the command has started
}

// newStreams makes the pipes. It returns the command's ends, too: standard input, output
// and error.
func newStreams() (ours streams, theirs []*os.File, err error) {
	var ends []*os.File
	for range 3 {
		r, w, err := os.Pipe()
		if err != nil {
			closeAll(ends)
			return streams{}, nil, err
		}
		ends = append(ends, r, w)
	}
	return streams{in: ends[1], out: ends[2], errs: ends[4]}, []*os.File{ends[0], ends[3], ends[5]}, nil
}

func (s *streams) close() { closeAll([]*os.File{s.in, s.out, s.errs}) }

func closeAll(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}

func (s *streams) Read(p []byte) (int, error) { return closedAsEOF(s.out.Read(p)) }

func (s *streams) Stderr() io.Reader { return stderr{s} }

type stderr struct{ s *streams }

func (s stderr) Read(p []byte) (int, error) { return closedAsEOF(s.s.errs.Read(p)) }

func (s *streams) Write(p []byte) (int, error) {
	n, err := s.in.Write(p)
	if err != nil {
		err = io.EOF // like a closed SSH channel
	}
	return n, err
}

func (s *streams) CloseWrite() error {
	if err := s.in.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// closedAsEOF converts the error of reading a closed pipe to io.EOF.
func closedAsEOF(n int, err error) (int, error) {
	if errors.Is(err, os.ErrClosed) {
		err = io.EOF
	}
	return n, err
}
