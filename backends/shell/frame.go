package shell

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

const (
	maxNoise = 1 << 20 // maximum bytes dropped while waiting for a frame
	maxWord  = 64      // maximum bytes after the nonce on its line
)

// errNoise is the error for a startup file that prints endlessly.
var errNoise = fmt.Errorf("the shell's startup files printed more than %d bytes before the command started", maxNoise)

// errBadFrame is the error for a nonce that is followed by an overlong line.
var errBadFrame = errors.New("the marker before the command's output is malformed")

// errNoFrame is the error for a stream that ended before the frame.
var errNoFrame = errors.New("the session ended before the command started")

// awaitFrame reads r up to and including the frame, which is the line "NONCE[ word]\n". It discards all
// earlier output. It returns the word and a reader of exactly the bytes after that line. On failure it
// returns the last discarded bytes instead, for the error message.
func awaitFrame(r io.Reader, n nonce) (word string, rest io.Reader, noise []byte, err error) {
	marker := []byte(n)
	buf := make([]byte, 0, 4096)
	dropped := 0

	for {
		if i := bytes.Index(buf, marker); i >= 0 {
			tail := buf[i+len(marker):]
			if j := bytes.IndexByte(tail, '\n'); j >= 0 && j <= maxWord {
				word := string(bytes.TrimPrefix(tail[:j], []byte(" ")))
				tail = tail[j+1:]
				if len(tail) == 0 {
					return word, r, nil, nil
				}
				return word, &prefixed{tail, r}, nil, nil
			} else if j > maxWord || len(tail) > maxWord {
				return "", nil, buf, errBadFrame
			}
			if i > 0 { // keep the frame only, to make room for its end
				dropped += i
				buf = buf[:copy(buf, buf[i:])]
			}
		} else if keep := 512 + len(marker); len(buf) > keep {
			// The end of the buffer may hold the start of the nonce. Some earlier output is kept for error
			// messages.
			dropped += len(buf) - keep
			buf = buf[:copy(buf, buf[len(buf)-keep:])]
		}

		if dropped+len(buf) > maxNoise {
			return "", nil, buf, errNoise
		}

		m, err := r.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+m]
		if err != nil && m == 0 {
			if err == io.EOF {
				err = errNoFrame
			}
			return "", nil, buf, err
		}
	}
}

// prefixed reads head, which was already consumed from r, and then the rest of r.
type prefixed struct {
	head []byte
	r    io.Reader
}

func (p *prefixed) Read(b []byte) (int, error) {
	if len(p.head) > 0 {
		n := copy(b, p.head)
		p.head = p.head[n:]
		return n, nil
	}
	return p.r.Read(b)
}
