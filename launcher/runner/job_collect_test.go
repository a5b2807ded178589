package runner

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// The search for the results of an ended job lasts while they arrive, and while a site has not answered.
func TestResultSearch(t *testing.T) {
	const busy = 5 * time.Minute
	for name, tt := range map[string]struct {
		bundles   func(elapsed time.Duration) int
		silent    bool // a site does not answer while the search is busy
		receiving bool // a download is in progress while the search is busy
		want      time.Duration
	}{
		"no results":       {want: collectQuiet},
		"silent site":      {silent: true, want: busy + collectQuiet},
		"long download":    {receiving: true, want: busy + collectQuiet},
		"many bundles":     {bundles: func(d time.Duration) int { return int(max(busy-d, 0) / time.Second) }, want: busy + collectQuiet},
		"a damaged bundle": {bundles: func(time.Duration) int { return 1 }, want: collectStall},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				isBusy := func() bool { return time.Since(began) < busy }
				s := resultSearch{
					ask: func(context.Context, wire.JobID) (bundles int, complete bool) {
						if tt.bundles != nil {
							bundles = tt.bundles(time.Since(began))
						}
						return bundles, !tt.silent || !isBusy()
					},
					receiving: func() bool { return tt.receiving && isBusy() },
				}

				s.run(t.Context(), wire.JobID{})
				if got := time.Since(began); (got - tt.want).Abs() > time.Second {
					t.Errorf("the search took %v, want %v", got, tt.want)
				}
				if s.found != (tt.bundles != nil) {
					t.Errorf("found is %v", s.found)
				}
			})
		})
	}
}

// A hub that never answers does not make attach wait for ever.
func TestResultSearchGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := resultSearch{
			ask:       func(context.Context, wire.JobID) (int, bool) { return 0, false },
			receiving: func() bool { return false },
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		if !s.run(ctx, wire.JobID{}) || s.complete {
			t.Errorf("got %+v, want a search that has ended without an answer", s)
		}
	})
}

// fullTable is a rerun in which every task has a row, because all have failed before.
type fullTable struct{ kind.Run }

func (fullTable) HasUnstarted() bool { return false }

// A rerun that ends after too many failures has not waited for a silent site, whose results must not be discarded.
func TestRerunThatEndsEarlyMayLackResults(t *testing.T) {
	j := new(jobRun)
	j.run = fullTable{}
	j.outputs = new(results.Outputs)
	j.handover = new(handover)
	j.handover.begun.Store(true)

	for cause, want := range map[wire.ReasonCode]bool{"": false, wire.ReasonMaxFails: true} {
		reason := wire.Reason{Code: wire.ReasonTasksFailed}.Because(wire.Reason{Code: cause})
		if got := j.mayLackResults(core.JobEnded{Outcome: job.App, Reason: reason}); got != want {
			t.Errorf("with the cause %q: mayLackResults = %t, want %t", cause, got, want)
		}
	}
}

// An attach that is refused before it has read the session's keys does not claim that an ended job continues.
func TestRefusedAttach(t *testing.T) {
	for _, ended := range []bool{false, true} {
		j := new(jobRun)
		j.job.Resume = true
		j.opts.Resolved = &ResolvedJob{ended: ended}
		if r := j.refuse(job.Sites, job.ExitSites, nil); r.Continues == ended {
			t.Errorf("the job has ended: %t; Continues is %t", ended, r.Continues)
		}
	}
}
