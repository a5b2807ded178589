//go:build linux || darwin || freebsd || netbsd || openbsd

package terminal

import (
	"context"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// readAnswer reads a line from the terminal in and then closes in. It stops reading when ctx ends, so a
// cancelled prompt does not consume later input. If secret is set, the input is not echoed. The terminal
// mode is restored on return.
func readAnswer(ctx context.Context, in, out *os.File, secret bool) (string, error) {
	defer in.Close()
	fd := int(in.Fd())

	wake, end, err := os.Pipe()
	if err != nil {
		return "", err
	}
	defer wake.Close()
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		end.Close()
		close(ended)
	})
	defer func() {
		if stop() {
			end.Close()
			return
		}
		<-ended
	}()

	if secret {
		before, err := unix.IoctlGetTermios(fd, getTermios)
		if err != nil {
			return "", err
		}
		hidden := *before
		hidden.Lflag &^= unix.ECHO
		hidden.Lflag |= unix.ICANON | unix.ISIG
		hidden.Iflag |= unix.ICRNL
		// Discard any input that was typed before the prompt.
		if err := unix.IoctlSetTermios(fd, setTermiosFlush, &hidden); err != nil {
			return "", err
		}
		defer func() {
			_ = unix.IoctlSetTermios(fd, setTermiosFlush, before) // the terminal may be gone
			if ctx.Err() == nil {
				_, _ = out.WriteString("\n")
			}
		}()
	}

	var line []byte
	piece := make([]byte, 1024)
	for {
		if err := awaitInput(fd, int(wake.Fd())); err != nil {
			return "", err
		}
		if err := ctx.Err(); err != nil {
			return "", err
		}

		n, err := unix.Read(fd, piece)
		switch {
		case err == unix.EINTR || err == unix.EAGAIN:
			continue
		case err != nil:
			return "", err
		case n == 0:
			return "", io.EOF
		}

		line = append(line, piece[:n]...)
		if line[len(line)-1] == '\n' {
			return string(line), nil
		}
	}
}

// Unread reports whether a pipe or socket has unread data. It never blocks.
func Unread(f *os.File) bool {
	n, err := unix.IoctlGetInt(int(f.Fd()), countUnread)
	return err == nil && n > 0
}
