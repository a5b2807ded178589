package clusters_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/arcce"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// The pilots of an ARC CE join at the public hub of the site "lab".
func TestARC(t *testing.T) {
	arcce.Each(t, func(t *testing.T, g *testbed.Grid, ce *arcce.CE) {
		b := e2e.NewBenchIn(t, g.Net)
		ce.CA.Install(t, b.Home, ce.CA.Issue(t, gatekeeper.User))
		sites := fmt.Sprintf("[site.grid]\nurl = \"arc://%s\"\nslots = 1\npilots = 2\n[site.lab]\nurl = %q\nslots = 1\npublic = \"%s:7420\"\n",
			arcce.Name, b.URL(g.Plain), g.Plain.Addr)

		c := check.Sites(t.Context(), b.Sites(sites), check.Options{Access: b.Access()})[0]
		if len(c.Problems) > 0 || !strings.Contains(c.AuthMethod, gatekeeper.User) || c.Queue == nil || len(c.Queue.Queues) != 1 {
			t.Errorf("the check of the site returned %+v, want the user's certificate, one queue and no problem", c)
		}
		b.WantRealRun(e2e.RealRun{Sites: sites, Site: "grid", Jobs: ce.Jobs, Timeout: 5 * time.Minute})

		step := func(name string, test func(arcSite)) {
			t.Run(name, func(t *testing.T) {
				sub := *b
				sub.T = t
				test(arcSite{&sub, ce})
				e2e.Eventually(t, "the CE has no jobs", 5*time.Minute, func() bool { return len(ce.Jobs(t)) == 0 })
			})
		}
		step("lost ID", func(s arcSite) { s.loseResponseAfter("jobstatus", "*.status") })
		step("lost commit", func(s arcSite) { s.loseResponseAfter("sessiondir", "job.sh") })
		step("restart", arcSite.restart) // last, because the new daemon would count as a leftover
	})
}

// An arcSite is a CE whose pilots join at the launcher.
type arcSite struct {
	*e2e.Bench
	ce *arcce.CE
}

// start starts one worker. The launcher connects to the CE with dial.
func (s arcSite) start(script string, dial func(context.Context, string, string) (net.Conn, error)) *e2e.Live {
	const site = "[site.grid]\nurl = \"arc://" + arcce.Name + "\"\nslots = 1\npilots = 1\n"
	return s.Start(workload.Job{App: s.Script(script), Workers: 1}, site, func(o *runner.Config) {
		listenAt(net.JoinHostPort(s.Net.AddressFor(s.T, s.ce.Host), "7420"))(o)
		o.Dial = dial
	})
}

// lossyConn is a connection that discards received data and fails if lose returns true.
type lossyConn struct {
	net.Conn
	lose func() bool
}

func (c lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.lose() {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// loseResponseAfter loses the first response after the CE has created a file that matches pattern in one of its
// directories. The run must succeed with one pilot.
func (s arcSite) loseResponseAfter(dir, pattern string) {
	var lost atomic.Bool
	lose := func() bool {
		if lost.Load() {
			return false
		}
		found, _ := s.ce.Exec(s.T.Context(), "find", "/var/spool/arc/"+dir, "-name", pattern)
		return len(found) > 0 && !lost.Swap(true)
	}
	x := s.start("true", func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := s.Net.Dial(ctx, network, address)
		return lossyConn{conn, lose}, err
	})
	e2e.WantOK(s.T, x.End(10*time.Minute))
	pilots := x.Count(func(e record.Event) bool {
		p, ok := e.Data.(record.PilotChanged)
		return ok && p.State == record.PilotUp
	})
	if pilots != 1 || !lost.Load() {
		s.T.Errorf("got %d pilots, response lost: %v; want one pilot and a lost response", pilots, lost.Load())
	}
}

// restart stops the API while the worker runs, and starts it again when the cleanup reports that it is waiting.
func (s arcSite) restart() {
	x := s.start(e2e.Waiting, s.Net.Dial)
	x.Worker(0, 1, record.WorkerRunning, 5*time.Minute)
	s.ce.RestartAPI(s.T, func() {
		s.OpenGates(s.ce.Host)
		x.Await("a note about the cleanup", time.Minute, func(e record.Event) bool {
			note, ok := e.Data.(record.Noted)
			return ok && strings.Contains(format.WithHints(note.Text, note.Hints), "zorilla gc "+x.Name)
		})
	})
	e2e.WantOK(s.T, x.End(5*time.Minute))
}
