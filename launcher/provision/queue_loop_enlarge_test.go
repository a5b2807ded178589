package provision_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// setFree sets the free cores on each of two nodes.
func (q *scheduler) setFree(cores int) {
	q.locked(func() {
		q.info.Queues = slices.Clone(q.info.Queues)
		q.info.Queues[0].Free = []gat.NodeSize{{Cores: cores}, {Cores: cores}}
	})
}

// reachJobLimit starts two jobs, and lets all others wait for a limit on jobs.
func (q *scheduler) reachJobLimit() {
	q.start(0)
	q.start(1)
	q.locked(func() {
		for _, j := range q.jobs {
			j.AtJobLimit = j.State == gat.Queued
			j.Reason = "limit"
		}
	})
}

// eightTasksAtOnce returns a site for a sweep whose pilots need time for only one task, so that it gets no small pilots beside
// those for one worker.
func (w *world) eightTasksAtOnce() (*scheduler, func()) {
	site, q := w.sweepSite(8, 8)
	return q, func() {
		w.start(site)
		pass(time.Second)
	}
}

// Larger pilots are asked for only once they would start, because the running ones must give up their places.
func TestJobLimitEnlargesPilots(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		q, start := w.eightTasksAtOnce()
		q.setFree(1)
		start()
		q.reachJobLimit()
		pass(time.Minute)
		q.wantRequests("8 x 1 for 21")

		q.setFree(4)
		q.fail(gat.OpStatus, func(context.Context) error { return context.DeadlineExceeded }) // no job is listed as waiting
		pass(2 * time.Minute)
		q.wantRequests("8 x 1 for 21", "2 x 4 for 21")
		q.fail(gat.OpStatus, nil)
		w.endClean()
	})
}

// The cluster was full when the pilots were sized. Later only smaller ones fit, and the large ones would reserve their nodes.
func TestPilotsShrinkToFreeNodes(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		q, start := w.eightTasksAtOnce()
		w.cfg.Needs.StartBytes = 2 << 30
		q.setFree(0)
		start()
		q.setFree(2)
		pass(2 * time.Minute)
		q.wantRequests("2 x 4 for 21", "8 x 1 for 21", "4 x 2 for 21", "8 x 1 for 21")
		w.endClean()
	})
}

func TestLargerGrantReducesPilots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.pilotCores = 4
		q, start := w.eightTasksAtOnce()
		start()
		q.start(0)
		pass(10 * time.Second)
		if waiting := q.count(gat.Queued); waiting != 1 {
			t.Errorf("%d jobs wait beside a pilot with half of the cores, want 1", waiting)
		}
		q.wantRequests("8 x 1 for 21")

		w.last(wire.RolePilot).leave(wire.ReasonWalltime)
		pass(time.Minute)
		if next := q.submitted()[1]; next.Count != 1 || next.Resources.Cores != 4 {
			t.Errorf("the successors are %d jobs with %d cores, want one with 4", next.Count, next.Resources.Cores)
		}
		w.endClean()
	})
}

// A pilot with the memory of one worker cannot use a whole node.
func TestLargerGrantWithoutMemoryReplacesPilots(t *testing.T) {
	for cores, want := range map[uint32][]string{
		2: {"8 x 1 for 21"},
		4: {"8 x 1 for 21", "2 x 4 for 21"},
	} {
		t.Run("", func(t *testing.T) {
			inWorld(t, func(_ *testing.T, w *world) {
				w.pilotCores = cores
				q, start := w.eightTasksAtOnce()
				w.cfg.Needs.Memory = 1 << 30
				start()
				q.start(0)
				pass(time.Minute)
				q.wantRequests(want...)
				w.endClean()
			})
		})
	}
}

func TestPolicyOfNodesEnlargesPilots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		q, start := w.eightTasksAtOnce()
		start()
		for job := range 6 {
			q.set(job, gat.Failed, "", policy.ExitTooManyPilots)
		}
		pass(time.Minute)

		q.wantRequests("8 x 1 for 21", "2 x 4 for 21")
		if site := w.p.Sites()[0]; site.Failure() != nil || site.Outlook() == provision.Blocked {
			t.Errorf("the site has the failure %v and the outlook %v", site.Failure(), site.Outlook())
		}
		w.endClean()
	})
}

func TestPreemptedArrayGivesFewWarnings(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		q, start := w.eightTasksAtOnce()
		start()
		for job := range 8 {
			q.start(job)
		}
		for _, pilot := range w.started(wire.RolePilot) {
			pilot.leave(wire.ReasonSignal)
		}

		if got := len(eventsOf[record.Warned](w)); got == 0 || got > 4 {
			t.Errorf("eight lost pilots cause %d warnings, want 1 to 4", got)
		}
		w.endClean()
	})
}

// A request that cannot change is not submitted again, because that would cost the pilots their place in the queue.
func TestReviewKeepsPilotsOfFixedSize(t *testing.T) {
	t.Run("the user's cores", func(t *testing.T) {
		inWorld(t, func(_ *testing.T, w *world) {
			site, q := w.sweepSite(8, 8)
			site.Cores = 4
			q.setFree(2)
			w.start(site)
			pass(time.Hour)
			q.wantRequests("2 x 4 for 21")
			w.endClean()
		})
	})

	t.Run("whole nodes", func(t *testing.T) {
		inWorld(t, func(_ *testing.T, w *world) {
			w.pilotCores = 16
			site, q := w.sweepSite(32, 32)
			q.setFree(0)
			w.start(site)
			pass(time.Second)
			q.start(0)
			pass(10 * time.Minute)
			q.wantRequests("32 x 1 for 21")
			w.endClean()
		})
	})
}

func TestWorkersShareFixedResources(t *testing.T) {
	for name, c := range map[string]struct {
		set   func(*sites.Site)
		needs sites.Resources
	}{
		"the site's GPUs":   {func(s *sites.Site) { s.GPUs = 4 }, sites.Resources{GPUs: 1}},
		"part of a GPU":     {func(*sites.Site) {}, sites.Resources{GPUs: 1, PerGPU: 4}},
		"the site's memory": {func(s *sites.Site) { s.Memory = 16 << 30 }, sites.Resources{Memory: 4 << 30}},
		"native memory":     {func(s *sites.Site) { s.Native = []string{"--mem=16G"} }, sites.Resources{Memory: 4 << 30}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(_ *testing.T, w *world) {
				site, q := w.sweepSite(8, 8)
				c.set(site)
				w.cfg.Needs.Resources = c.needs
				q.fail(gat.OpStatus, func(context.Context) error { return context.DeadlineExceeded }) // no job is listed as waiting
				w.start(site)
				pass(time.Second)
				q.wantRequests("2 x 4 for 21")
				q.fail(gat.OpStatus, nil)
				w.endClean()
			})
		})
	}
}

// A pilot that asks for three threads gets two whole cores. The site does not give away whole nodes.
func TestRoundedGrantKeepsSmallPilots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.pilotCores = 4
		site, q := w.sweepSite(9, 9)
		w.cfg.Needs.StartBytes = 2 << 30
		w.start(site)
		pass(time.Second)
		q.wantRequests("3 x 3 for 21", "9 x 1 for 21")

		q.start(0)
		pass(10 * time.Second)
		if waiting := q.count(gat.Queued); waiting != 2+5 {
			t.Errorf("%d jobs wait for the five missing workers, want two large and five small ones", waiting)
		}
		w.endClean()
	})
}

func TestKnownLimitOnSubmittedJobsIsKept(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		q, start := w.eightTasksAtOnce()
		q.info.Queues[0].MaxSubmitted = 2
		q.setFree(0)
		start()
		for range 6 {
			if waiting := q.count(gat.Queued); waiting == 0 || waiting > 2 {
				t.Errorf("%d jobs wait under a limit of two", waiting)
			}
			pass(10 * time.Second)
		}
		w.endClean()
	})
}

// Two small pilots have the user's places. They must keep them while no node has room for a large one.
func TestPilotsKeepPlacesWithoutRoomForSuccessors(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		q, start := w.eightTasksAtOnce()
		w.cfg.Needs.StartBytes = 2 << 30
		q.setFree(0)
		start()
		q.wantRequests("2 x 4 for 21", "8 x 1 for 21")

		q.start(2)
		q.start(3)
		q.locked(func() {
			for _, j := range q.jobs {
				j.AtJobLimit = j.State == gat.Queued
				j.Reason = "limit"
			}
		})
		pass(5 * time.Minute)
		if waiting := q.count(gat.Queued); waiting != 2+6 {
			t.Errorf("%d jobs wait, want two large and six small ones", waiting)
		}
		w.endClean()
	})
}
