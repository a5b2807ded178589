//go:build unix

package ssh_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/gat"
)

// Concurrent logins to one server perform only a few handshakes at a time. After the server has dropped a
// connection, they perform one at a time.
func TestConcurrentHandshakeLimit(t *testing.T) {
	t.Parallel()
	s, tg := setup(t, "h")
	dial := tg.Dial
	var mu sync.Mutex
	var inside, most int
	dropsConcurrent := true // the server drops a connection while another handshake is in progress
	s.auth = func(c *gossh.ServerConfig) {
		c.AuthLogCallback = func(_ gossh.ConnMetadata, method string, err error) {
			if method == "publickey" && err == nil {
				mu.Lock()
				defer mu.Unlock()
				inside--
			}
		}
	}
	tg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		mu.Lock()
		defer mu.Unlock()
		if dropsConcurrent && inside > 0 {
			conn.Close()
			return conn, err
		}
		inside++
		most = max(most, inside)
		return conn, err
	}
	b := ssh.Backend{Agent: "none", Shared: ssh.NewShared()}
	all := func() int { return failedLogins(t, b, tg, 12) }
	if refused := all(); refused == 0 || refused > 8 {
		t.Errorf("%d of 12 logins were refused, want 1 to 8", refused)
	}
	if refused := all(); refused > 0 {
		t.Errorf("%d logins of the second round were refused, want none", refused)
	}
	dropsConcurrent = false
	most = 0
	b.Shared = ssh.NewShared()
	if refused := all(); refused > 0 || most < 2 || most > 4 {
		t.Errorf("a server without a limit refused %d logins and saw up to %d concurrent handshakes; want 0, and 2 to 4", refused, most)
	}
}

// A busy server counts a connection as unauthenticated for a while after the client has logged in. Sites that
// share such a server must not use up their retries by following each other too closely.
func TestServerIsSlowToCountLogins(t *testing.T) {
	t.Parallel()
	for _, lag := range []time.Duration{time.Millisecond, 50 * time.Millisecond, 900 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			_, tg := setup(t, "h")
			dial := tg.Dial
			var mu sync.Mutex
			var accepted time.Time
			tg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := dial(ctx, network, addr)
				mu.Lock()
				defer mu.Unlock()
				if time.Since(accepted) < lag {
					conn.Close()
				} else {
					accepted = time.Now()
				}
				return conn, err
			}
			b := ssh.Backend{Agent: "none", Shared: ssh.NewShared()}
			failed := failedLogins(t, b, tg, 20)
			if failed == 0 || failed > 5 {
				t.Errorf("lag %v: %d of 20 logins failed, want 1 to 5", lag, failed)
			}
			if failed := failedLogins(t, b, tg, failed); failed > 0 {
				t.Errorf("lag %v: %d retries failed, want none", lag, failed)
			}
		})
	}
}

// The pause between handshakes does not delay the errors of a server that drops every connection.
func TestServerDropsAllConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, tg := setup(t, "h")
		dial := tg.Dial
		tg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			conn.Close()
			return conn, err
		}
		began := time.Now()
		failed := failedLogins(t, ssh.Backend{Agent: "none", Shared: ssh.NewShared()}, tg, 20)
		if took := time.Since(began); failed != 20 || took > 0 {
			t.Errorf("%d logins failed after %v, want 20 at once", failed, took)
		}
	})
}

// failedLogins logs in n times concurrently and returns the number of transient errors.
func failedLogins(t *testing.T, b ssh.Backend, tg gat.Target, n int) int {
	var failed atomic.Int32
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			l, err := b.Open(t.Context(), tg)
			switch {
			case err == nil:
				l.Close()
			case gat.ClassOf(err) == gat.Transient:
				failed.Add(1)
			default:
				t.Error(err)
			}
		})
	}
	wg.Wait()
	return int(failed.Load())
}
