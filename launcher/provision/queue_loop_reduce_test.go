package provision_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// sweepSite returns a cluster with default settings, for a sweep whose tasks may take 20 minutes each.
func (w *world) sweepSite(tasks, atOnce int) (*sites.Site, *scheduler) {
	site, q := w.queueSite("das", 0)
	site.Cores = 0
	q.info.Queues = []gat.QueueState{{Name: "all", Default: true, Usable: true, Nodes: 9, Slots: 36, NodeCores: 4, MaxWalltime: 10 * time.Hour}}
	w.cfg.Needs = sites.Needs{Workers: atOnce, Elastic: true, Tasks: tasks}
	w.workload = provision.Workload{Jobs: 1, Walltime: 20 * time.Minute, OnlySweep: true, Left: tasks, Waiting: tasks, Unplaced: atOnce}
	return site, q
}

// wantRequests checks all submissions, each written as "JOBS x CORES for MINUTES".
func (q *scheduler) wantRequests(want ...string) {
	q.w.t.Helper()
	var got []string
	for _, spec := range q.submitted() {
		got = append(got, fmt.Sprintf("%d x %d for %g", spec.Count, spec.Resources.Cores, spec.Resources.Walltime.Minutes()))
	}
	if !slices.Equal(got, want) {
		q.w.t.Errorf("got the submissions %q, want %q", got, want)
	}
}

func TestRefusedRequestStepsDown(t *testing.T) {
	refusal := func(class gat.Class, key string) error {
		return &gat.Error{Class: class, Key: key, Err: errors.New("refused")}
	}
	for name, tt := range map[string]struct {
		refusal error
		want    []string
	}{
		"time":    {refusal(gat.Invalid, "walltime"), []string{"8 x 1 for 81", "8 x 1 for 21", "8 x 1 for 20"}},
		"cores":   {refusal(gat.Invalid, "cores"), []string{"8 x 1 for 81", "2 x 4 for 81", "8 x 1 for 81"}},
		"account": {refusal(gat.Invalid, "account"), []string{"8 x 1 for 81"}},
		"filter":  {refusal(gat.Permanent, ""), []string{"8 x 1 for 81", "8 x 1 for 21", "8 x 1 for 20", "1 x 1 for 20"}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, q := w.sweepSite(100, 8)
				q.fail(gat.OpSubmit, func(context.Context) error { return tt.refusal })
				w.start(site)
				pass(time.Second)

				w.wantFailed("das")
				q.wantRequests(tt.want...)
				w.endClean()
			})
		})
	}
}

func TestHeldRequestStepsDown(t *testing.T) {
	for key, want := range map[string][]string{
		"walltime": {"2 x 4 for 41", "2 x 4 for 21"},
		"":         {"2 x 4 for 41"}, // a person may have held the job
	} {
		t.Run(key, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				site, q := w.sweepSite(16, 8)
				site.Cores = 4 // so that no small pilots are added
				w.start(site)
				pass(time.Second)
				q.locked(func() {
					for _, j := range q.jobs {
						j.State = gat.Held
						j.Key = key
					}
				})
				pass(15 * time.Second)

				q.wantRequests(want...)
				if blocked := w.p.Sites()[0].Outlook() == provision.Blocked; blocked != (key == "") {
					t.Errorf("the site is blocked: %v", blocked)
				}
				w.endClean()
			})
		})
	}
}

func TestRunningTimeLimitShortensPilots(t *testing.T) {
	for name, tt := range map[string]struct {
		task       time.Duration
		startBytes int64
		want       []string
	}{
		"long tasks":   {20 * time.Minute, 0, []string{"2 x 4 for 41", "2 x 4 for 21"}},
		"short tasks":  {5 * time.Minute, 0, []string{"2 x 4 for 11", "2 x 4 for 5"}},
		"costly start": {5 * time.Minute, 2 << 30, []string{"2 x 4 for 11", "2 x 4 for 6"}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(_ *testing.T, w *world) {
				site, q := w.sweepSite(16, 8)
				site.Cores = 4 // so that no small pilots are added
				w.workload.Walltime = tt.task
				w.cfg.Needs.StartBytes = tt.startBytes
				w.start(site)

				// The shorter pilots wait for the same limit, and keep their places.
				for range 3 {
					pass(time.Second)
					q.locked(func() {
						for _, j := range q.jobs {
							j.Key = "walltime"
						}
					})
					pass(2 * time.Minute)
				}

				q.wantRequests(tt.want...)
				w.endClean()
			})
		})
	}
}

func TestWhoGetsSmallPilots(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*world, *sites.Site, *scheduler)
		want   []string
	}{
		"default":      {func(*world, *sites.Site, *scheduler) {}, []string{"8 x 1 for 81", "8 x 1 for 21"}},
		"costly start": {func(w *world, _ *sites.Site, _ *scheduler) { w.cfg.Needs.StartBytes = 2 << 30 }, []string{"2 x 4 for 81", "8 x 1 for 21"}},
		"few jobs":     {func(_ *world, _ *sites.Site, q *scheduler) { q.info.Queues[0].MaxRunning = 4 }, []string{"4 x 2 for 81", "8 x 1 for 21"}},
		"core hours":   {func(_ *world, _ *sites.Site, q *scheduler) { q.info.Queues[0].MaxRunningTime = 10 * time.Hour }, []string{"8 x 1 for 21"}},
		"enough hours": {func(_ *world, _ *sites.Site, q *scheduler) { q.info.Queues[0].MaxRunningTime = 11 * time.Hour }, []string{"8 x 1 for 81", "8 x 1 for 21"}},
		"core minutes": {func(w *world, _ *sites.Site, q *scheduler) {
			w.workload.Walltime = 5 * time.Minute
			q.info.Queues[0].MaxRunningTime = 40 * time.Minute
		}, []string{"8 x 1 for 5"}},
		"core minutes and a warning": {func(w *world, s *sites.Site, q *scheduler) {
			w.workload.Walltime = 5 * time.Minute
			s.StopBefore = time.Minute
			q.info.Queues[0].MaxRunningTime = 40 * time.Minute
		}, []string{"8 x 1 for 7"}},
		"core minutes and MPI": {func(w *world, _ *sites.Site, q *scheduler) {
			w.cfg.Needs = sites.Needs{Workers: 8, MPI: true}
			w.workload.Walltime = 5 * time.Minute
			q.info.Queues[0].MaxRunningTime = 40 * time.Minute
		}, []string{"2 x 4 for 6"}},
		"default time": {func(w *world, _ *sites.Site, q *scheduler) {
			w.workload.Walltime = 0
			q.info.Queues[0].DefaultWalltime = 2 * time.Minute
		}, []string{"8 x 1 for 9", "8 x 1 for 3"}},
		"cores": {func(_ *world, s *sites.Site, _ *scheduler) { s.Cores = 4 }, []string{"2 x 4 for 81"}},
		"pilots": {func(_ *world, s *sites.Site, _ *scheduler) {
			s.Pilots = 2
			s.Cores = 4
		}, []string{"2 x 4 for 81"}},
		"MPI": {func(w *world, _ *sites.Site, _ *scheduler) { w.cfg.Needs = sites.Needs{Workers: 8, MPI: true} }, []string{"2 x 4 for 21"}},

		"whole nodes": {func(_ *world, _ *sites.Site, q *scheduler) { q.info.Queues[0].WholeNodes = true }, []string{"2 x 4 for 81"}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(_ *testing.T, w *world) {
				site, q := w.sweepSite(100, 8)
				tt.change(w, site, q)
				w.start(site)
				pass(5 * time.Minute)

				q.wantRequests(tt.want...)
				w.endClean()
			})
		})
	}
}

func TestNoPilotIsSubmittedAfterSweep(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		site, q := w.sweepSite(1, 1)
		w.start(site)
		pass(time.Second)
		q.start(0)

		w.locked(func() { w.workload = provision.Workload{} })
		w.last(wire.RolePilot).leave(wire.ReasonNoWork)
		pass(5 * time.Second)
		q.wantRequests("1 x 0 for 21")
		w.endClean()
	})
}

// The scheduler refuses small pilots once a minute. The large ones must still be able to join after hours.
func TestSmallPilotsDisplaceNoToken(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		site, q := w.sweepSite(100, 4)
		w.start(site)
		pass(time.Second)
		q.fail(gat.OpSubmit, gatmem.Fail(gat.Transient, "too many jobs"))
		pass(2 * time.Hour)

		q.start(0)
		w.want("das", record.SiteUp, 1)
		w.endClean()
	})
}
