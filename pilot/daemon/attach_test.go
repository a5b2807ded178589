//go:build unix

package daemon

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func listenAt(t *testing.T, path string) *net.UnixListener {
	t.Helper()
	l, err := system.ListenUnix(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// serveOne calls f with the first connection to l.
func serveOne(t *testing.T, l *net.UnixListener, f func(*net.UnixConn)) (done chan struct{}) {
	done = make(chan struct{})
	go func() {
		defer close(done)
		conn, err := l.AcceptUnix()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		f(conn)
	}()
	return done
}

// Unix sockets work with paths that exceed the kernel's length limit.
func TestSockets(t *testing.T) {
	t.Parallel()
	long := filepath.Join(t.TempDir(), strings.Repeat("long", 40))
	if err := os.Mkdir(long, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{filepath.Join(t.TempDir(), "s"), filepath.Join(long, "s")} {
		touch(t, path) // a stale file at the socket's path must be replaced
		l := listenAt(t, path)
		if info, err := os.Lstat(path); err != nil || info.Mode().Perm() != 0o600 || info.Mode()&os.ModeSocket == 0 {
			t.Fatalf("%d bytes: mode %v, %v; want a socket of 0600", len(path), info.Mode(), err)
		}
		done := serveOne(t, l, func(c *net.UnixConn) { io.Copy(c, c) })
		conn, err := system.DialUnix(t.Context(), path)
		if err != nil {
			t.Fatalf("%d bytes: %v", len(path), err)
		}
		io.WriteString(conn, "hello")
		conn.CloseWrite()
		if got, err := io.ReadAll(conn); err != nil || string(got) != "hello" {
			t.Errorf("%d bytes: got %q, %v", len(path), got, err)
		}
		conn.Close()
		<-done
	}
}

// attach copies both directions, and each direction ends independently.
func TestAttach(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		server func(*net.UnixConn)
		in     string
		want   string
	}{
		"input ends first": {func(conn *net.UnixConn) {
			all, _ := io.ReadAll(conn)
			io.WriteString(conn, "got "+string(all))
		}, "question", "got question"},
		"agent hangs up": {func(conn *net.UnixConn) { io.WriteString(conn, "bye") }, "", "bye"},
		"large": {func(conn *net.UnixConn) { io.Copy(conn, conn) }, strings.Repeat("0123456789", 200_000),
			strings.Repeat("0123456789", 200_000)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(privateDir(t), "s")
			done := serveOne(t, listenAt(t, path), c.server)
			var in io.Reader = strings.NewReader(c.in)
			if c.in == "" { // a launcher that keeps its end open
				r, w := io.Pipe()
				defer w.Close()
				in = r
			}
			var out bytes.Buffer
			if err := attach(t.Context(), path, in, &out); err != nil {
				t.Error(err)
			}
			<-done
			if out.String() != c.want {
				t.Errorf("got %d bytes %.40q, want %d bytes %.40q", out.Len(), out.String(), len(c.want), c.want)
			}
		})
	}
}

// attach returns when the agent closes its side, even if the input is still open.
func TestAttachHalfClosed(t *testing.T) {
	t.Parallel()
	path := filepath.Join(privateDir(t), "s")
	got := make(chan string, 1)
	done := serveOne(t, listenAt(t, path), func(conn *net.UnixConn) {
		b := make([]byte, 5)
		io.ReadFull(conn, b)
		got <- string(b)
		conn.CloseWrite()
	})
	r, w := io.Pipe()
	defer w.Close()
	ended := make(chan error, 1)
	go func() { ended <- attach(t.Context(), path, r, io.Discard) }()
	io.WriteString(w, "hello")
	if s := <-got; s != "hello" {
		t.Errorf("the agent got %q", s)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	<-done
}

// attach waits for an agent that is not listening yet.
func TestAttachWaitsForSocket(t *testing.T) {
	t.Parallel()
	path := filepath.Join(privateDir(t), "s")
	var out bytes.Buffer
	ended := make(chan error, 1)
	go func() { ended <- attach(t.Context(), path, strings.NewReader("hello"), &out) }()
	select {
	case err := <-ended:
		t.Fatalf("attach returned before the socket existed: %v", err)
	default:
	}
	done := serveOne(t, listenAt(t, path), func(c *net.UnixConn) { io.Copy(c, c) })
	if err := <-ended; err != nil || out.String() != "hello" {
		t.Errorf("got %q, %v", out.String(), err)
	}
	<-done
}

// attach fails if the socket refuses connections, or does not appear before the context ends.
//
// The test is not parallel. A process that another test starts has a copy of the listener until it calls exec,
// so the socket would accept connections after Close.
func TestAttachWithoutAgent(t *testing.T) {
	path := filepath.Join(privateDir(t), "s")
	listenAt(t, path).Close()
	err := attach(t.Context(), path, strings.NewReader(""), io.Discard)
	if !errors.Is(err, errNoAgent) || !strings.Contains(err.Error(), "refused") || !strings.Contains(err.Error(), path) {
		t.Errorf("refused: got error %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err = attach(ctx, filepath.Join(privateDir(t), "absent"), strings.NewReader(""), io.Discard)
	if err == nil {
		t.Error("attach to a missing socket succeeded")
	}
	err = attach(t.Context(), filepath.Join(path, "below", "s"), strings.NewReader(""), io.Discard)
	if err == nil || errors.Is(err, errNoAgent) {
		t.Errorf("path below a socket: got error %v, want one other than errNoAgent", err)
	}
}

// A socket in a directory that is not private may be another user's, so it counts as missing.
func TestAttachRefusesOpenDirectory(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	listenAt(t, path)
	if err := os.Chmod(filepath.Dir(path), 0o777); err != nil {
		t.Fatal(err)
	}
	if _, err := dialWithRetry(t.Context(), path); !errors.Is(err, errNoAgent) {
		t.Errorf("got error %v, want errNoAgent", err)
	}
}

// privateDir returns a new directory with mode 0700.
func privateDir(t *testing.T) string {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}
