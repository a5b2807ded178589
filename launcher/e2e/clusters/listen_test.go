package clusters_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// listenAt makes the launcher a public hub.
func listenAt(address string) func(*runner.Config) {
	return func(o *runner.Config) {
		e2e.PollOften(o)
		o.Listen = address
	}
}

// A Slurm cluster with hub = "public" runs jobs with nothing but its scheduler's commands on the head node.
func TestListenSlurm(t *testing.T) {
	long.Require(t)
	testbed.Require(t)
	t.Parallel()
	c := testbed.Clusters(t, testbed.Spec{Name: "iris", System: testbed.Slurm, Nodes: 2}).Clusters[0]
	e2e.Masquerade(t, c)
	address := net.JoinHostPort(c.Net.AddressFor(t, c.Head), "7420")
	site := fmt.Sprintf("[site.iris]\nurl = %q\nhub = \"public\"\nslots = 1\npilots = 2\nexclusive = true\n", e2e.QueueURL(c))
	step := func(name string, test func(t *testing.T, b *e2e.Bench)) {
		t.Run(name, func(t *testing.T) {
			test(t, e2e.NewBenchIn(t, c.Net))
			c.NoLeftovers(t)
		})
	}
	wantBothNodes := func(t *testing.T, b *e2e.Bench, r runner.Result) {
		t.Helper()
		e2e.WantOK(t, r)
		if got := b.Stdout(r, 0) + b.Stdout(r, 1); !strings.Contains(got, "iris1") || !strings.Contains(got, "iris2") {
			t.Errorf("workers ran on %q, want iris1 and iris2", got)
		}
	}

	step("among silent connections", func(t *testing.T, b *e2e.Bench) {
		free := c.Fill(t, time.Hour)
		x := b.Start(workload.Job{App: b.Script("hostname"), Workers: 2}, site, listenAt(address))
		x.Site("iris", record.SiteQueued, time.Minute)
		if left, err := c.Head.Leftovers(t.Context()); err != nil || slices.ContainsFunc(left, func(s string) bool { return strings.Contains(s, "zorilla") }) {
			t.Errorf("while the pilots are queued, the head node has %q (%v)", left, err)
		}
		for range 100 {
			go func() {
				for t.Context().Err() == nil {
					conn, err := c.Net.Dial(t.Context(), "tcp", address)
					if err != nil {
						return // the run has ended
					}
					_, _ = io.Copy(io.Discard, conn)
					conn.Close()
				}
			}()
		}
		free()
		r := x.End(2 * time.Minute)
		wantBothNodes(t, b, r)
		if got := e2e.Receipt(t, r); !slices.Equal(got.Listen, []string{address}) || len(got.Sites) != 1 {
			t.Errorf("the receipt has the ports %q and %d sites, want %s and one site", got.Listen, len(got.Sites), address)
		}
	})
	step("public hub of another site", func(t *testing.T, b *e2e.Bench) {
		lab := c.Grid().Plain
		both := site + fmt.Sprintf("[site.lab]\nurl = %q\nslots = 1\npublic = \"%s:7420\"\n", b.URL(lab), lab.Addr)
		r, _ := b.Run(workload.Job{App: b.Script("true"), Workers: 3}, both, e2e.PollOften)
		e2e.WantOK(t, r)
	})
	step("killed pilot", func(t *testing.T, b *e2e.Bench) {
		x := b.Start(workload.Job{App: b.Script("echo started; exec sleep 1000"), Workers: 2}, site, listenAt(address))
		x.Running(2)
		e2e.OnHost(t, c.Nodes[0], `for p in $(pgrep -u alice -f 'pilot agent'); do kill -KILL "$p"; done`)
		x.Await("the loss of the pilot", time.Minute, func(e record.Event) bool {
			p, ok := e.Data.(record.PilotChanged)
			return ok && p.State == record.PilotGone
		})
		close(x.Now)
		if r := x.End(2 * time.Minute); len(r.Report.Leftovers) > 0 {
			t.Errorf("leftovers: %+v", r.Report.Leftovers)
		}
	})
	step("real run", func(t *testing.T, b *e2e.Bench) {
		b.WantRealRun(e2e.RealRun{Sites: site, Site: "iris", Listen: address, Jobs: func(t testing.TB) (list []string) {
			jobs, err := c.Jobs(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, job := range jobs {
				list = append(list, fmt.Sprint(job))
			}
			return list
		}})
	})
	step("check", func(t *testing.T, b *e2e.Bench) {
		o := check.Options{Access: b.Access(), Listen: address}
		o.Probe = func(ctx context.Context, s *sites.Site) check.ProbeCheck {
			return check.ProbeSite(ctx, s, time.Minute, check.ProbeOptions{Access: o.Access, State: b.Dir + "/state", Listen: address})
		}
		if got := check.Sites(t.Context(), b.Sites(site), o)[0]; !got.Usable || got.Probe == nil {
			t.Errorf("got %+v, want a usable site with a test job", got)
		}
	})
}

// A GRAM site needs no second site if the launcher is the public hub.
func TestListenGRAM(t *testing.T) {
	long.Require(t)
	t.Parallel()
	g := newGramGrid(t, testbed.Slurm)
	address := net.JoinHostPort(g.Net.AddressFor(t, g.cluster.Head), "7420")
	const site = "[site.grid]\nurl = \"gram://aster/jobmanager-slurm\"\nslots = 1\n"
	r, _ := g.Run(workload.Job{App: g.Script("hostname"), Workers: 1}, site, listenAt(address))
	e2e.WantOK(t, r)
	if got := strings.TrimSpace(g.Stdout(r, 0)); got != "aster1" {
		t.Errorf("the worker ran on %q, want aster1", got)
	}
	g.cluster.Nodes[0].NoLeftovers(t)
}
