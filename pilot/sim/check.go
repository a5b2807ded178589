package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

const (
	maxSends      = 512  // messages that a node may send at once, plus 8 per link
	maxQueued     = 1024 // messages in flight between two nodes
	maxViolations = 20   // violations that are recorded
	viewsEach     = 1000 // approximate number of nodes per second whose view (sample of peers) is checked, in rotation

	// margin is the time allowed for the messages, kills and reports that follow the expiry of a lease.
	margin = 15 * time.Second
	// promptly is the time within which workers must be gone after their job ends, if there are no faults.
	// See also exitTime.
	promptly = 5 * time.Second
)

// violate records the violation of an invariant.
func (w *world) violate(format string, args ...any) {
	text := fmt.Sprintf("%8.3fs ", w.k.Now().Elapsed().Seconds()) + fmt.Sprintf(format, args...)
	w.logf("VIOLATION: %s", text)
	if len(w.violations) < maxViolations {
		w.violations = append(w.violations, text)
	}
}

// checkStart checks that a slot holds at most one worker and that an attempt is started only once.
func (w *world) checkStart(n *node, s core.Start) {
	key := s.Key
	if len(s.Slots) == 0 {
		w.violate("worker %v was started without a slot", key)
	}
	for _, i := range s.Slots {
		if i < 0 || i >= len(n.slots) {
			w.violate("worker %d.%d was started on slot %d, but the node has %d slots", key.Rank, key.Attempt, i, len(n.slots))
		} else if p := n.slots[i]; p != nil {
			w.violate("slot %d of %s still holds worker %d.%d when worker %d.%d starts", i, n.id.Short(), p.key.Rank, p.key.Attempt, key.Rank, key.Attempt)
		}
	}

	j := w.jobOf[key.Job]
	if j == nil {
		w.violate("a worker of an unknown job was started")
		return
	}
	if n.bundles[key.Bundle()] {
		w.violate("%s has two workers %d.%d", n.spot.name(), key.Rank, key.Attempt)
	}

	a := wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}
	if j.spec.Managers != nil { // skip the remaining checks: two primaries may choose the same number
		j.started[a] = n.id
		return
	}
	if at, ok := j.started[a]; ok {
		w.violate("job %s: worker %d.%d is started on %s and on %s", key.Job.Short(), a.Rank, a.Attempt, at.Short(), n.id.Short())
	}
	if key.Attempt == j.newest[key.Rank] && s.From.Root != j.saved[key.Rank] {
		w.violate("job %s: worker %d.%d resumes from %s, but the last saved state is %s", key.Job.Short(), a.Rank, a.Attempt, s.From.Root, j.saved[key.Rank])
	}
	j.started[a] = n.id
}

// checkGranted checks that the attempt numbers of a rank only increase.
func (w *world) checkGranted(j *jobState, key wire.Key) {
	if key.Attempt != j.newest[key.Rank]+1 && j.spec.Managers == nil {
		w.violate("job %s: rank %d jumps from attempt %d to attempt %d", key.Job.Short(), key.Rank, j.newest[key.Rank], key.Attempt)
	}
	if j.done[key.Rank] {
		w.violate("job %s: rank %d is granted again after it was done", key.Job.Short(), key.Rank)
	}
	j.newest[key.Rank] = key.Attempt
}

// checkDone checks that only the newest attempt of a rank counts, that it counts once, and that it was
// started.
func (w *world) checkDone(j *jobState, key wire.Key) {
	if j.done[key.Rank] {
		w.violate("job %s: rank %d is done twice", key.Job.Short(), key.Rank)
	}
	if j.newest[key.Rank] != key.Attempt {
		w.violate("job %s: attempt %d of rank %d counts, but the newest is %d", key.Job.Short(), key.Attempt, key.Rank, j.newest[key.Rank])
	}
	if _, ok := j.started[wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}]; !ok {
		w.violate("job %s: worker %d.%d is done and was never started", key.Job.Short(), key.Rank, key.Attempt)
	}
	j.done[key.Rank] = true
}

// watch schedules the checks that run once a second.
func (w *world) watch() { w.k.After(time.Second, w.checkEverySecond) }

func (w *world) checkEverySecond() {
	for _, s := range w.spots {
		n := s.node
		if n == nil || !n.alive {
			continue
		}

		st := n.core.Stats(w.local(n))
		if st.Overdue > time.Second && !s.slow && s.paused.Add(time.Second) < w.k.Now() {
			w.violate("a claim of %s is still open %v after its expiry", n.id.Short(), st.Overdue)
		}
		if st.Stray > 0 {
			w.violate("%d claims of %s are for jobs that have ended", st.Stray, n.spot.name())
		}

		used := 0
		for i, p := range n.slots {
			if p == nil {
				continue
			}
			used++
			if p.ended {
				w.violate("slot %d of %s is held by a process that has ended", i, n.id.Short())
			}
		}
		if used > st.Committed || st.Free+st.Offered+st.Held+st.Committed+st.Withheld != len(n.slots) {
			w.violate("node %s: %d slots in use, stats %+v", n.id.Short(), used, st)
		}

		for _, p := range n.processes {
			w.checkOutlives(n, p.key)
		}
		if len(w.spots) <= viewsEach || (s.index+w.checks)%(len(w.spots)/viewsEach+1) == 0 {
			w.checkView(n)
		}
	}

	if w.net.queued > maxQueued {
		w.violate("%d messages are in flight between two nodes", w.net.queued)
	}
	if w.net.bytes > maxQueue {
		w.violate("%d bytes were queued for one link", w.net.bytes)
	}

	w.checks++
	if len(w.violations) < maxViolations {
		w.watch()
	}
}

// checkView checks a node's view, its sample of peers. The view must not contain the node itself, a
// duplicate, a node that never existed, or a peer with the wrong role or site.
func (w *world) checkView(n *node) {
	view := n.core.View(w.local(n))
	for i, e := range view {
		o := w.byID[e.Card.ID]
		switch {
		case e.Card.ID == n.id:
			w.violate("%s is in its own view", n.spot.name())
		case o == nil || e.Card.Role != o.spot.role || e.Card.Site != o.spot.site.name:
			w.violate("the view of %s has a card that matches no node: %s", n.spot.name(), e.Card.ID.Short())
		case slices.ContainsFunc(view[:i], func(x wire.Entry) bool { return x.Card.ID == e.Card.ID }):
			w.violate("%s has %s in its view twice", n.spot.name(), o.spot.name())
		}
	}
}

// checkOutlives checks that no worker outlives its job, or the job's primary, by more than the job's lease.
// Without faults, a worker must be gone promptly after its job ends.
func (w *world) checkOutlives(n *node, key wire.Key) {
	j := w.jobOf[key.Job]
	since := j.orphaned
	limit := j.spec.Lease + margin
	if j.ended {
		since = j.endedAt
		if w.cfg.Calm {
			limit = promptly
		}
	}
	if since != 0 && w.k.Now() > since.Add(limit) {
		w.violate("worker %d.%d on %s outlives job %s by %v", key.Rank, key.Attempt, n.id.Short(), key.Job.Short(), w.k.Now().Sub(since))
	}
}

// openJobs returns the number of jobs that have not ended and whose primary is alive.
func (w *world) openJobs() int {
	open := 0
	for _, j := range w.jobs {
		if !j.ended && j.orphaned == 0 {
			open++
		}
	}
	return open
}

// checkEnded checks that every job ends once the faults have stopped.
func (w *world) checkEnded() {
	if len(w.violations) > 0 {
		return
	}
	for _, j := range w.jobs {
		if !j.ended && j.orphaned == 0 {
			c, _ := j.primary.core.Job(j.spec.ID)
			w.violate("job %s has not ended %v after the last fault: %+v", j.spec.ID.Short(), endBound, c)
		}

		if s := j.sweep; s != nil {
			ranToEnd := j.ended && (j.end.Exit == 0 || j.end.Outcome == job.App)
			if ranToEnd && s.done != len(s.tasks) {
				w.violate("job %s ended with %d of %d tasks done", j.spec.ID.Short(), s.done, len(s.tasks))
			}
			continue
		}

		needsAllRanks := j.spec.OnFailure == "" || j.spec.OnFailure == job.Replace
		succeeded := j.ended && j.end.Exit == 0
		if succeeded && needsAllRanks && len(j.done) != j.spec.Want {
			w.violate("job %s succeeded with only %d of %d ranks done", j.spec.ID.Short(), len(j.done), j.spec.Want)
		}
	}
}

// checkGone checks that none of the nodes is still alive.
func (w *world) checkGone(nodes []*node) {
	for _, n := range nodes {
		if n != nil && n.alive {
			w.violate("node %s (%s) is still running: %+v, %d processes", n.id.Short(), n.spot.name(), n.core.Stats(w.local(n)), len(n.processes))
		}
	}
}
