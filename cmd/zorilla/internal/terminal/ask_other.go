//go:build !(linux || darwin || freebsd || netbsd || openbsd)

package terminal

import (
	"bufio"
	"context"
	"os"

	"golang.org/x/term"
)

// readAnswer reads a line from the terminal in and then closes in. If secret is set, the input is not
// echoed.
//
// A console read cannot be interrupted. If ctx ends first, readAnswer restores the console mode and
// returns, and the pending read discards the next line that is typed.
func readAnswer(ctx context.Context, in, out *os.File, secret bool) (string, error) {
	fd := int(in.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		in.Close()
		return "", err
	}

	type answer struct {
		text string
		err  error
	}

	c := make(chan answer, 1)
	go func() {
		defer in.Close()
		if secret {
			text, err := term.ReadPassword(fd)
			out.WriteString("\n")
			c <- answer{string(text), err}
			return
		}
		text, err := bufio.NewReader(in).ReadString('\n')
		c <- answer{text, err}
	}()

	select {
	case got := <-c:
		return got.text, got.err
	case <-ctx.Done():
		term.Restore(fd, before)
		return "", ctx.Err()
	}
}

// Unread reports whether a pipe has unread data. On this platform it always returns false.
func Unread(*os.File) bool { return false }
