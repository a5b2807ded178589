package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// In a session with many jobs, a pilot gives its slots to the jobs in turn. The job with the fewest slots
// on the pilot goes first, and among equals the one that has waited longest. Running programs are never
// stopped for this. The workers of a sweep, which would otherwise hold their slots until the sweep ends,
// exit between two tasks.

// minTurn is how long a sweep keeps its last worker on a pilot while other jobs wait for slots.
const minTurn = 5 * time.Second

// A Quota limits the number of a sweep's workers on this pilot. Workers over the limit exit instead of
// starting another task.
type Quota struct {
	Job     wire.JobID
	Workers int // negative means no limit
}

// turn is a pilot's per-job state for taking turns.
type turn struct {
	slots   int          // slots that the job's workers have on this pilot
	since   mono.Instant // when the field slots last changed to or from zero; 0 for a new job
	settled uint64       // Seq of the job's advert that needs nothing more from this pilot
}

// claimants returns the adverts of the jobs that may get slots now, in order of priority.
func (h *hosting) claimants(now mono.Instant) []*wire.Advert {
	switch ss := h.slots; {
	case ss.own == nil || ss.closed() || ss.overlay.Board.Len() == 0:
		return nil
	case h.takesTurns:
		return h.takeTurns(now)
	}
	return h.overlay.Board.All() // the oldest job first
}

// takeTurns sets the sweeps' limits on workers, and returns the adverts of the jobs whose turn it is.
func (h *hosting) takeTurns(now mono.Instant) []*wire.Advert {
	ss := h.slots
	ads := ss.overlay.Board.All()
	turns := make(map[wire.JobID]*interest, len(ads))
	for _, ad := range ads {
		s := ss.interest(ad.Job)
		slots := 0
		if c := h.job(ad.Job); c != nil {
			slots = c.Use().Slots
		}
		if s.since == 0 || (slots == 0) != (s.slots == 0) {
			s.since = max(now, 1)
		}
		turns[ad.Job] = s
		s.slots = slots
	}

	slices.SortStableFunc(ads, func(a, b *wire.Advert) int {
		x := turns[a.Job]
		y := turns[b.Job]
		return cmp.Or(cmp.Compare(x.slots, y.slots), cmp.Compare(x.since, y.since))
	})

	sweeps := slices.DeleteFunc(slices.Clone(h.jobs), func(c *hostedJob) bool { return !c.Use().Sweep || turns[c.id] == nil })
	h.turnAt = 0
	if len(sweeps) == 0 {
		return ads
	}

	h.turnAt = now.Add(time.Second) // no message signals the end of a turn, so poll
	slices.SortStableFunc(sweeps, func(a, b *hostedJob) int { return cmp.Compare(turns[b.id].slots, turns[a.id].slots) })

	var keep map[wire.JobID]int
	for i, ad := range ads {
		s := turns[ad.Job]
		per, fits := ss.fits(now, &ad.Needs)
		wantsSlots := ad.Open > 0 && ad.Seq > s.settled
		if !fits || !wantsSlots || !ss.mayClaim(now, s) {
			continue
		}

		missing := per - ss.own.Count(flood.Free)
		if missing <= 0 {
			break
		}
		keep = makeRoom(now, sweeps, turns, s, per, missing)
		if keep != nil {
			ads = ads[:i+1] // reserve the slots that become free for this job
			break
		}
	}

	for _, c := range sweeps {
		most, bounded := keep[c.id]
		if !bounded {
			most = -1
		}
		if c.setQuota(most) {
			fx := h.out.effects()
			fx.Quotas = append(fx.Quotas, Quota{c.id, most})
		}
	}
	return ads
}

// setQuota records the limit on the job's workers on this pilot, where -1 means no limit. It reports whether the
// limit has changed.
func (j *hostedJob) setQuota(workers int) bool {
	old := j.quota
	j.quota = workers + 1
	return j.quota != old
}

// makeRoom returns how many workers each sweep may keep, so that a waiting job gets the missing slots for
// one worker. It returns nil if the sweeps are not required to give up that many slots.
func makeRoom(now mono.Instant, sweeps []*hostedJob, turns map[wire.JobID]*interest, waiting *interest, per, missing int) map[wire.JobID]int {
	keep := make(map[wire.JobID]int)
	for _, c := range sweeps {
		use := c.Use()
		if c.id == waiting.job || use.Workers == 0 {
			continue
		}
		each := use.Slots / use.Workers
		least := (waiting.slots + per + each - 1) / each
		hadTurn := now.Sub(turns[c.id].since) >= minTurn
		if hadTurn && waiting.slots == 0 {
			least = 0
		} else if hadTurn {
			least = min(least, use.Tasks)
		}
		if give := min(use.Workers-least, (missing+each-1)/each); give > 0 {
			keep[c.id] = use.Workers - give
			missing -= give * each
			if missing <= 0 {
				return keep
			}
		}
	}

	return nil
}

// answered records a job's answer to a claim. If the job refuses the slots, or now has all that its advert asked
// for, no sweep has to free slots for that advert.
func (ss *slots) answered(id wire.JobID, granted int) {
	if ad := ss.overlay.Board.Advert(id); ad != nil && (granted == 0 || granted >= int(ad.Open)) {
		ss.interest(id).settled = ad.Seq
	}
}

// unused reports whether no job has slots, tasks or results on this pilot.
func (js *jobs) unused() bool {
	return js.slots.own != nil && len(js.slots.own.Claims()) == 0 && !js.hasWork()
}

// hasWork reports whether this pilot manages a job, or has workers, tasks or results of one.
func (js *jobs) hasWork() bool {
	return len(js.primaries) > 0 || slices.ContainsFunc(js.hosting.jobs, func(c *hostedJob) bool { return !c.Empty() })
}
