package benchmarks_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/jel"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// BenchmarkPool measures how soon the members of a pool get each other's events. The targets are 5 s for
// joins, 1 s for the death of a worker, and 10 s for that of a node.
func BenchmarkPool(b *testing.B) {
	b.Run("1000-members", poolJoins)
	b.Run("faults", poolFaults)
	b.Run("10000-simulated", func(b *testing.B) {
		times, err := sim.RunMembership(1, 20)
		fatalIf(b, err)
		b.ReportMetric(times.Joined.Seconds(), "s-joined")
		b.ReportMetric(times.WorkerDied.Seconds(), "s-worker-died")
		b.ReportMetric(times.NodeDied.Seconds(), "s-node-died")
		b.ReportMetric(0, "ns/op")
	})
}

// poolJoins joins the pool from this process on behalf of 1,000 workers on 20 pilots, and reads the events
// of each.
func poolJoins(b *testing.B) {
	const members = 1000
	h := e2e.NewBench(b, nil)
	lines := make(chan string, members)
	x := h.Start(workload.Job{App: h.Script(`echo "$ZORILLA_POOL $ZORILLA_POOL_TOKEN_FILE"; exec sleep 1000`), Workers: members},
		"[site.here]\nurl = \"local:\"\npilots = 20\nslots = 50\n", func(o *runner.Config) {
			e2e.AddListener(o, func(e record.Event) {
				if out, ok := e.Data.(record.OutputWritten); ok {
					lines <- strings.TrimSpace(string(out.Data))
				}
			})
		})
	ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
	defer cancel()
	var pools []*jel.Pool
	for range members {
		select {
		case line := <-lines:
			url, tokenFile, _ := strings.Cut(line, " ")
			p, err := jel.OpenAt(url, tokenFile)
			fatalIf(b, err)
			pools = append(pools, p)
		case <-ctx.Done():
			b.Fatalf("only %d workers have started", len(pools))
		}
	}
	var g errgroup.Group
	began := time.Now()
	for _, p := range pools {
		g.Go(func() error { return joinAndAwaitAll(ctx, p) })
	}
	fatalIf(b, g.Wait())
	b.ReportMetric(time.Since(began).Seconds(), "s-joined")
	b.ReportMetric(0, "ns/op")
	began = time.Now()
	close(x.Now)
	x.End(5 * time.Minute)
	b.ReportMetric(time.Since(began).Seconds(), "s-ended")
}

func joinAndAwaitAll(ctx context.Context, p *jel.Pool) error {
	if _, err := p.JoinClosed(ctx, "40000"); err != nil {
		return err
	}
	for e, err := range p.Events(ctx, 0) {
		if err != nil || e.Kind == jel.Closed {
			return err
		}
	}
	return errors.New("the event stream ended before the pool was closed")
}

// poolListener is a worker script that prints each pool event, with its own host and that of the member.
const poolListener = `exec python3 -uc '
import os, pool
p, here, hosts = pool.Pool(os.environ["ZORILLA_POOL"], os.environ["ZORILLA_POOL_TOKEN_FILE"]), os.environ["ZORILLA_HOSTNAME"], {}
p.call("join", data=here, closed=True)
for e in p.events():
    os.write(1, ("%s hears %s %s\n" % (here, e["event"], hosts.setdefault(e.get("member"), e.get("data", "pool")))).encode())
'`

// poolFaults injects faults at a site that is 100 ms away, and measures when the events arrive at another
// site.
func poolFaults(b *testing.B) {
	w := testbed.WideArea(b, testbed.Place{Name: "near", Inner: 1}, testbed.Place{Name: "far", Inner: 3})
	h := e2e.NewBenchIn(b, w.Net)
	far := w.Sites[1]
	w.SetRTT(w.Local, far, 100*time.Millisecond)
	client, err := filepath.Abs("../../../examples/pool/pool.py")
	fatalIf(b, err)
	x := h.Start(workload.Job{App: h.Script(poolListener), Inputs: []workload.Input{{Src: client}}, Workers: 4, JobOptions: workload.JobOptions{OnFailure: job.Ignore}},
		h.Cluster(w.Sites[0], "")+h.Cluster(far, "node_timeout = '10s'\n"), nil)
	await := func(line string) time.Time {
		return x.Await(line, 2*time.Minute, func(e record.Event) bool {
			out, ok := e.Data.(record.OutputWritten)
			return ok && strings.Contains(string(out.Data), line)
		}).Time
	}
	measure := func(unit, event string, do func()) {
		began := time.Now()
		do()
		b.ReportMetric(await("near1 hears "+event).Sub(began).Seconds(), unit)
	}
	await("near1 hears closed")
	list, err := far.Inner[0].Processes(b.Context(), "import os, pool")
	fatalIf(b, err)
	measure("s-worker-died", "died far1", func() { e2e.OnHost(b, far.Inner[0], fmt.Sprint("kill -9 ", list[0].PID)) })
	measure("s-node-died", "died far2", func() { fatalIf(b, far.Inner[1].Kill()) })
	healed := time.After(20 * time.Second)
	measure("s-maybe-dead", "maybe-dead far3", far.Cut)
	<-healed
	measure("s-alive", "alive far3", far.Restore)
	await("far3 hears alive far3")
	b.ReportMetric(0, "ns/op")
	close(x.Now)
	x.End(5 * time.Minute)
}
