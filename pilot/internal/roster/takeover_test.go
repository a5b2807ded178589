package roster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

func (w *world) watch(pilots []*testNode, primary *testNode) {
	for _, p := range pilots {
		p.Apply(w.t.Context(), p.ep, &core.Effects{Work: job.Work{RosterWatches: []job.RosterWatch{{Job: testJob, Primary: primary.ep.ID()}}}})
	}
}

// takeOver makes a node the primary. It learns of the workers one by one, before or after their pilots learn of it.
func (w *world) takeOver(primary *testNode, grantsFirst bool) {
	w.primary = primary
	for rank, p := range w.pilots {
		if !grantsFirst {
			w.watch(w.pilots[rank:rank+1], primary)
			<-time.After(100 * time.Millisecond)
		}
		w.grant(rank, p, "das")
		<-time.After(100 * time.Millisecond)
		w.watch(w.pilots[rank:rank+1], primary)
	}
}

// keepTable fails the test if the table of a pilot changes before stop is called.
func (w *world) keepTable() (stop func()) {
	ctx, stop := context.WithCancel(w.t.Context())
	for _, p := range w.pilots {
		j := p.Job(testJob)
		before, _ := j.Table()
		go func() {
			_, _ = j.Wait(ctx, func(t *Table) bool { return !slices.Equal(membersOf(t), membersOf(before)) })
			if ctx.Err() == nil {
				w.t.Errorf("the table of %s changed or was dropped", p.Host)
			}
		}()
	}
	return stop
}

func TestPrimaryChanges(t *testing.T) {
	for name, grantsFirst := range map[string]bool{"grants first": true, "watches first": false} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, fanout+4, func(t *testing.T, w *world) {
				launcher := w.primary
				hub := w.newNode(wire.RoleHub, "das")
				must(hub.ep.Connect(t.Context(), must(hub.host.Dial(t.Context(), 0, w.listener)), transport.TCP, transport.Options{}))
				hub.ep.SetDefaultRoute(launcher.ep.ID())
				for _, p := range w.pilots {
					p.Private = false // each hello would get another port
				}
				w.start()
				for range 100 { // the first primary reaches higher versions than the others
					w.grant(0, w.pilots[0], "das")
				}
				w.wantTable(time.Second, w.pilots)

				for rank, primary := range []*testNode{hub, w.pilots[1], w.pilots[2], w.pilots[1], launcher} {
					old := w.primary
					stop := w.keepTable()
					w.takeOver(primary, grantsFirst)
					if old == hub || old == launcher {
						old.Apply(t.Context(), old.ep, &core.Effects{DroppedJobs: []wire.JobID{testJob}})
						if old.Job(testJob) != nil {
							t.Fatal("a former primary without workers still has the roster")
						}
					}
					w.wantTable(2*firstTableTimeout, w.pilots)
					stop()

					w.notify(rank+3, core.WorkerChanged{Change: job.Lost})
					w.wantTable(time.Second, w.pilots)
					w.grant(rank+3, w.pilots[rank+3], "das")
					w.wantTable(time.Second, w.pilots)
				}
			})
		})
	}
}

// A pilot may miss the time in which another node was the primary.
func TestPrimaryStartsAgain(t *testing.T) {
	inWorld(t, fanout+2, func(t *testing.T, w *world) {
		w.start()
		for range 100 {
			w.grant(0, w.pilots[0], "das")
		}
		w.wantTable(time.Second, w.pilots)

		stop := w.keepTable()
		w.primary.Apply(t.Context(), w.primary.ep, &core.Effects{DroppedJobs: []wire.JobID{testJob}})
		w.takeOver(w.primary, true)
		w.wantTable(2*firstTableTimeout, w.pilots)
		stop()

		w.notify(3, core.WorkerChanged{Change: job.Lost})
		w.wantTable(time.Second, w.pilots)
	})
}

// The old primary may have died with its worker, of which the new primary then knows only the rank.
func TestNewPrimaryLosesUnknownWorker(t *testing.T) {
	inWorld(t, 3, func(t *testing.T, w *world) {
		w.start()
		w.wantTable(time.Second, w.pilots)

		w.primary = w.pilots[0]
		w.watch(w.pilots[:2], w.primary)
		w.notify(2, core.WorkerChanged{Change: job.Lost})
		w.grant(0, w.pilots[0], "das")
		w.grant(1, w.pilots[1], "das")
		w.wantTable(time.Second, w.pilots[:2])

		table, _ := w.pilots[1].Job(testJob).Table()
		if m := table.Member(2); m.State != Lost || m.Node != w.pilots[2].ep.ID() {
			t.Errorf("worker 2 has state %d on node %s, want it lost on its pilot", m.State, m.Node.Short())
		}
	})
}
