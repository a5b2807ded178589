package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Timeouts for connecting to an agent's socket.
const (
	attachTimeout  = 15 * time.Second // how long to wait for the socket to appear; the launcher's own timeout is longer
	refusedTimeout = time.Second      // how long to retry while the directory is missing or the socket refuses connections
)

// errNoAgent matches the errors that mean that no process listens on an agent's socket.
var errNoAgent = errors.New("no agent is listening")

// attach copies data between in and out and an agent's socket. It returns when the agent closes the
// connection. When in ends, it half-closes the connection and waits for the agent's remaining output.
func attach(ctx context.Context, socket string, in io.Reader, out io.Writer) error {
	conn, err := dialWithRetry(ctx, socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	matchPeerPriority(conn)

	go func() {
		_, err := io.CopyBuffer(struct{ io.Writer }{conn}, struct{ io.Reader }{in}, make([]byte, 256<<10))
		if err != nil {
			conn.Close()
			return
		}
		_ = conn.CloseWrite() // ignore the error: the copy from conn to out reports a broken connection
	}()

	_, err = io.CopyBuffer(struct{ io.Writer }{out}, struct{ io.Reader }{conn}, make([]byte, 256<<10))
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("attach: %w", err)
	}
	return nil
}

// dialWithRetry connects to a unix socket, retrying while it does not exist or refuses connections.
func dialWithRetry(ctx context.Context, socket string) (*net.UnixConn, error) {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()

	retry := backoff.Policy{First: 2 * time.Millisecond, Max: 200 * time.Millisecond, Factor: 1.5}
	wait := retry.First
	var refused time.Time // start of the current series of refusals

	for {
		conn, err := dialPrivate(ctx, socket)
		if err == nil {
			return conn, nil
		}
		if disk.IsTaken(err) || errors.Is(err, os.ErrPermission) {
			return nil, fmt.Errorf("attach: %w on %s: %w", errNoAgent, socket, err)
		}
		if !errors.Is(err, os.ErrNotExist) && !isRefused(err) {
			return nil, fmt.Errorf("attach: %w", err)
		}

		if !isRefused(err) && isDir(filepath.Dir(socket)) {
			refused = time.Time{}
		} else if refused.IsZero() {
			refused = time.Now()
		} else if time.Since(refused) > refusedTimeout {
			return nil, fmt.Errorf("attach: %w on %s: %w", errNoAgent, socket, err)
		}

		if !backoff.Sleep(ctx, wait) {
			return nil, fmt.Errorf("attach: %w on %s: %w", errNoAgent, socket, err)
		}
		wait = retry.Next(wait)
	}
}

// dialPrivate connects to a socket if its directory is private. Connections to agents rely on that instead of TLS.
func dialPrivate(ctx context.Context, socket string) (*net.UnixConn, error) {
	if err := disk.CheckDir(filepath.Dir(socket)); err != nil {
		return nil, err
	}
	return system.DialUnix(ctx, socket)
}

// isDir reports whether path is a directory. A session's directory is created before attach runs, so a
// missing one was removed, for example by a reboot.
func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
