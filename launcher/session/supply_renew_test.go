package session

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

func TestWants(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name             string
		after            time.Duration // time since a pilot with two slots and a wall time of one hour joined
		rested           bool
		workers, running int
		tasks            int
		needs            wire.Requirements
		want             string
	}{
		{name: "no job", rested: true, want: "false 0"},
		{name: "job fits", workers: 2, want: "false 0"},
		{name: "too many workers", workers: 3, want: "true 0"},
		{name: "new job after the pilot exited", rested: true, workers: 1, want: "true 0"},
		{name: "new job that does not fit the site", rested: true, workers: 1, needs: wire.Requirements{GPUs: 1}, want: "false 0"},
		{name: "the last task of a sweep", workers: 100, tasks: 1, running: 1, want: "false 0"},
		{name: "wall time ends soon, no job", after: 55 * time.Minute, want: "false 0"},
		{name: "wall time ends soon", after: 55 * time.Minute, workers: 2, tasks: 9, running: 2, want: "true 1"},
		{name: "job ends in time", after: 55 * time.Minute, workers: 1, running: 1, needs: wire.Requirements{Walltime: time.Minute}, want: "false 0"},
		{name: "job would not end in time", workers: 1, needs: wire.Requirements{Walltime: 2 * time.Hour}, want: "true 1"},
		{name: "job exceeds the site's wall time", workers: 1, needs: wire.Requirements{Walltime: 5 * time.Hour}, want: "false 0"},
	} {
		u := newSupply(Pilots{Idle: time.Minute, Walltime: time.Hour}, func(wire.JobID) {})
		now := time.Now()
		p := wire.Peer{ID: wire.NodeID{1}, Role: wire.RolePilot, Site: "das", Offer: wire.Offer{Slots: 2}}
		u.peerUp(p)
		u.Lasts(now, p, time.Hour, 4*time.Hour)
		if c.rested {
			u.peerDown(p, wire.Reason{Code: wire.ReasonNoWork})
		}
		if c.workers > 0 {
			d := u.Demand(wire.JobID{1}, sites.Needs{Workers: c.workers, Resources: sites.Resources{Walltime: c.needs.Walltime}, Min: 1}, c.needs)
			d.Tasks(c.tasks)
			d.Open()
			for rank := range c.running {
				d.Worker(uint32(rank), job.Running)
			}
		}
		if got := fmt.Sprint(u.Wants(now.Add(c.after), "das")); got != c.want {
			t.Errorf("%s: wanted and ending are %s, want %s", c.name, got, c.want)
		}
	}
}
