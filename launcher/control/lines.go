package control

import (
	"bufio"
	"errors"
	"io"
)

var errLongLine = errors.New("a line of the control protocol is too long")

// readLine returns the next line of at most limit bytes. The last line needs no newline.
// The line overwrites buf, which may be nil.
func readLine(r *bufio.Reader, buf []byte, limit int) ([]byte, error) {
	line := buf[:0]
	for {
		part, err := r.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case len(line) > limit:
			return nil, errLongLine
		case err == nil, errors.Is(err, io.EOF) && len(line) > 0:
			return line, nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		}
	}
}
