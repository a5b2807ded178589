package terminaltest

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// OpenPTY opens a new pseudo terminal. It returns the user's end, and the path of the program's end.
func OpenPTY(t *testing.T) (user *os.File, program string) {
	t.Helper()
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("needs a pseudo terminal: %v", err)
	}
	t.Cleanup(func() { user.Close() })
	fd := int(user.Fd())
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		t.Skipf("needs a pseudo terminal: %v", err)
	}
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		t.Skipf("needs a pseudo terminal: %v", err)
	}
	program = fmt.Sprintf("/dev/pts/%d", n)
	// Hold the program's end open. Otherwise the terminal would hang up between two prompts.
	keep, err := os.OpenFile(program, os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("needs a pseudo terminal: %v", err)
	}
	t.Cleanup(func() { keep.Close() })
	return user, program
}

// ReadUntil reads the program's output until it ends with end, and returns that output.
func ReadUntil(t *testing.T, r *bufio.Reader, end string) string {
	t.Helper()
	var b strings.Builder
	for !strings.HasSuffix(b.String(), end) {
		c, err := r.ReadByte()
		if err != nil {
			t.Fatalf("the terminal showed %q, then %v; want it to end with %q", b.String(), err, end)
		}
		b.WriteByte(c)
	}
	return b.String()
}

// WaitEcho waits until the terminal's echo setting equals want. It fails the test after 10 seconds.
func WaitEcho(t *testing.T, tty *os.File, want bool) {
	t.Helper()
	if !term.IsTerminal(int(tty.Fd())) {
		t.Skip("cannot read the settings of the pseudo terminal")
	}
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(10 * time.Second); ; <-tick.C {
		s, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
		if err != nil {
			t.Fatal(err)
		}
		if (s.Lflag&unix.ECHO != 0) == want {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("echo is not %v", want)
		}
	}
}
