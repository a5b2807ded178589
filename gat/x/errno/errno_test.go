package errno

import (
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"
)

func TestWindowsNumbersMatchOnlyOnWindows(t *testing.T) {
	const diskFull = syscall.Errno(112) // EHOSTDOWN on Linux
	err := fmt.Errorf("save: %w", &os.PathError{Op: "write", Path: "a", Err: diskFull})
	for _, c := range []struct {
		goos    string
		targets []syscall.Errno
		want    bool
	}{
		{"windows", []syscall.Errno{syscall.EPIPE, syscall.ENOSPC}, true},
		{"windows", []syscall.Errno{syscall.EPIPE}, false},
		{"linux", []syscall.Errno{syscall.ENOSPC}, false},
		{"linux", []syscall.Errno{diskFull}, true},
	} {
		if got := is(c.goos, err, c.targets); got != c.want {
			t.Errorf("on %s, the match with %d is %t, want %t", c.goos, c.targets, got, c.want)
		}
	}
}

func TestRefusedConnection(t *testing.T) {
	conn, err := net.Dial("tcp", "127.0.0.1:1")
	if err == nil {
		conn.Close()
		t.Skip("a server listens on port 1")
	}
	if !Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want ECONNREFUSED", err)
	}
}

func TestBrokenPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	r.Close()
	if _, err := w.WriteString("text"); !Is(err, syscall.EPIPE) {
		t.Errorf("got %v, want EPIPE", err)
	}
}
