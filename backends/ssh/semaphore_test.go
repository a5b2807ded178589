//go:build unix

package ssh_test

import (
	"context"
	"net"
	"sync"
	"testing"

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
	all := func() (refused int) {
		var wg sync.WaitGroup
		for range 12 {
			wg.Go(func() {
				l, err := b.Open(t.Context(), tg)
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err == nil:
					go l.Close()
				case gat.ClassOf(err) == gat.Transient:
					refused++
				default:
					t.Error(err)
				}
			})
		}
		wg.Wait()
		return refused
	}
	if refused := all(); refused == 0 || refused > 8 {
		t.Errorf("%d of 12 logins were refused, want 1 to 8", refused)
	}
	if refused := all(); refused > 0 {
		t.Errorf("%d logins of the second round were refused, want none", refused)
	}
	dropsConcurrent, most, b.Shared = false, 0, ssh.NewShared()
	if refused := all(); refused > 0 || most < 2 || most > 4 {
		t.Errorf("a server without a limit refused %d logins and saw up to %d concurrent handshakes; want 0, and 2 to 4", refused, most)
	}
}
