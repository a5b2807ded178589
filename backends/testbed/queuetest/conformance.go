package queuetest

import (
	"cmp"
	"context"
	"net"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// Conformance runs [gattest.Test] on the backend.
func Conformance(t *testing.T, h Harness) {
	c := h.Cluster
	dir := path.Join(c.SharedDir(), "gattest")
	if _, err := c.Head.ExecAs(t.Context(), c.Head.User, "mkdir", dir); err != nil {
		t.Fatal(err)
	}

	var mu sync.Mutex
	conns := make(map[gat.Login]net.Conn)
	var listing func(testing.TB) string
	if !h.Blocks {
		listing = func(t testing.TB) string {
			out, err := c.Head.ExecAs(t.Context(), "bob", "sh", "-c", h.Listing)
			if err != nil {
				t.Fatalf("list the jobs as another user: %v", err)
			}
			if gat.KindOf(h.Backend).ReadableSpool {
				return string(out)
			}
			for _, node := range c.Nodes {
				spooled, _ := node.ExecAs(t.Context(), "bob", "sh", "-c", readSpools) // fails for unreadable directories
				out = append(out, spooled...)
			}
			return string(out)
		}
	}

	gattest.Test(t, gattest.Harness{
		Listing:       listing,
		PublicScripts: gat.KindOf(h.Backend).PublicScripts,
		Dir:           dir,
		Find:          gattest.Processes,
		Foreign:       h.Foreign,
		MissesStrays:  true,
		Inner:         c.Nodes[0].Addr,
		Open: func(t testing.TB) gat.Login {
			target := c.Target(t, h.Scheme, c.Head)
			target.PollEvery = cmp.Or(h.PollEvery, 200*time.Millisecond)
			var conn net.Conn
			target.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				var err error
				conn, err = c.Dial(ctx, network, addr)
				return conn, err
			}

			l, err := h.Backend.Open(t.Context(), target)
			if err != nil {
				t.Fatal(err)
			}

			mu.Lock()
			defer mu.Unlock()
			conns[l] = conn
			return l
		},
		Break: func(_ testing.TB, l gat.Login) {
			mu.Lock()
			defer mu.Unlock()
			conns[l].Close()
		},
	})

	if _, err := c.Head.ExecAs(t.Context(), c.Head.User, "rm", "-r", dir); err != nil {
		t.Fatal(err)
	}
	c.NoLeftovers(t)
}

// readSpools prints the readable job scripts in a node's spool directories.
const readSpools = "find /var/spool /var/lib/slurm /var/lib/condor -type f -readable -size -64k -exec cat {} + 2>/dev/null"
