package job_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// When a pilot loses its primary, its workers continue for the job's lease. A job with results then remains open,
// and has expired.
func TestPilotWithoutPrimary(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		lease    time.Duration
		finished bool // one of the two workers has already finished
	}{
		{100 * time.Hour, true},
		{100 * time.Hour, false},
		{time.Minute, true},
	} {
		var fx job.Effects
		id := wire.JobID{1}
		p := job.NewPilot(0, wire.NodeID{2}, &wire.Grant{Job: id, Lease: c.lease, Size: 2})
		p.Grant(0, &wire.Grant{Job: id, Lease: c.lease, Size: 2, Workers: []wire.Attempt{{Rank: 0, Attempt: 1}, {Rank: 1, Attempt: 1}}}, [][]int{{0}, {1}}, &fx)
		for rank := range uint32(2) {
			p.Started(0, wire.Key{Job: id, Rank: rank, Attempt: 1}, 7, wire.Sandbox{}, &fx)
		}
		if c.finished {
			p.Exited(0, wire.Key{Job: id, Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}}, &fx)
		}
		var killed, closed mono.Instant
		for now := mono.Instant(0); closed == 0 && now < mono.At(200*time.Hour); now = now.Add(time.Minute / 2) {
			fx = job.Effects{}
			p.Tick(now, &fx)
			if len(fx.Kills) > 0 && killed == 0 {
				killed = now
				p.Exited(now, wire.Key{Job: id, Rank: 1, Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitKilled}}, &fx)
			}
			if p.Workers.Closing() {
				closed = now
			} else if !p.Needed() {
				t.Errorf("%+v: Needed() = false after %v, want true", c, now)
			}
		}
		remainsOpen := closed == 0 && p.Leadership.HasExpired(killed, 0)
		if killed.Elapsed() != c.lease || remainsOpen != c.finished {
			t.Errorf("%+v: the worker was killed after %v, and the job was closed after %v", c, killed, closed)
		}
	}
}
