package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// slots matches jobs with slots. It offers this node's slots to jobs that request some, and tracks which
// other nodes have free slots.
type slots struct {
	overlay *member.Node
	jobs    *jobs

	own       *flood.Slots // nil if the node offers no slots
	borrows   bool         // see Config.Borrow
	leaving   bool         // the node is leaving and offers no slots
	paused    bool         // see [Node.Pause]
	until     mono.Instant // see Config.Until
	span      job.Span
	runtimes  []string    // see Config.Runtimes
	noNetwork string      // see Config.NoNetwork
	interests []*interest // state of the claims for each job, in order of discovery
	tables    tables
}

// interest is the state of a pilot's claims for one job.
type interest struct {
	turn
	job          wire.JobID
	tried        uint64       // Seq of the job's last advert that the pilot has handled
	retryAt      mono.Instant // when to claim slots again for the same advert; 0 means never
	refusedUntil mono.Instant
	byManager    bool        // a manager has set refusedUntil
	final        wire.Reason // why the job will never use this pilot again; see [wire.Refuse]
	backoff      time.Duration
	borrowAt     mono.Instant // when the job may use slots that other users of the host occupy; 0 unless it waits for them
	claim        uint64       // Seq of the unanswered claim; 0 if there is none
	linked       bool         // a link to the job's primary existed when the claim was sent; otherwise the claim is queued until the link is up
}

func (ss *slots) interest(id wire.JobID) *interest {
	for _, s := range ss.interests {
		if s.job == id {
			return s
		}
	}
	s := &interest{job: id, backoff: claimEvery}
	ss.interests = append(ss.interests, s)
	return s
}

// mayClaim reports whether the pilot may offer slots to the job of s now.
func (ss *slots) mayClaim(now mono.Instant, s *interest) bool {
	if c := ss.jobs.hosting.job(s.job); c != nil && c.stall.active {
		return false
	}
	return s.claim == 0 && now >= s.refusedUntil
}

// claimForJobs offers free slots to the jobs that need workers, in the given order.
func (ss *slots) claimForJobs(now mono.Instant, ads []*wire.Advert) {
	defer ss.noteFree(now)
	for _, ad := range ads {
		if ad.Open == 0 {
			ss.stopWaiting(ad.Job)
			continue
		}

		s := ss.interest(ad.Job)
		again := ad.Seq > s.tried || (s.retryAt != 0 && now >= s.retryAt)
		if !again || !ss.mayClaim(now, s) {
			continue
		}

		per, ok := ss.fits(now, &ad.Needs)
		if !ok {
			s.tried = ad.Seq
			s.retryAt = 0
			continue
		}

		for _, c := range ss.own.ToWound(ad, per, int(ad.Open)) {
			ss.own.Wound(now, c)
			ss.overlay.Send(c.Primary, &wire.Release{Job: c.Job, Epoch: c.Epoch, Seq: c.Seq, Ask: true, Reason: wire.Reason{Code: wire.ReasonOlderJob}})
		}
		c := ss.own.Offer(now, ad, per, int(ad.Open))
		if c == nil {
			c = ss.borrow(now, ad, per, s)
		}
		if c == nil {
			continue
		}

		s.tried = ad.Seq
		s.retryAt = 0
		s.claim = c.Seq
		ss.sendClaim(now, c)
	}
}

// How long a job waits before it uses slots that other users of the host occupy, so that hosts with free
// cores can offer slots first. A job whose workers start together waits longer, because one slow worker
// delays all others.
const (
	borrowDelay     = 2 * time.Second
	gangBorrowDelay = 10 * time.Second
)

// borrow claims slots that other users occupy, for a job that has waited in vain for free ones. It returns
// nil if the job must wait longer or may not borrow.
func (ss *slots) borrow(now mono.Instant, ad *wire.Advert, per int, s *interest) *flood.Claim {
	if !ss.borrows || ss.own.Borrowable(ad, per) == 0 {
		s.borrowAt = 0
		return nil
	}

	if s.borrowAt == 0 {
		s.borrowAt = now.Add(borrowDelay)
		if ad.Needs.Gang > 1 {
			s.borrowAt = now.Add(gangBorrowDelay)
		}
	}
	if now < s.borrowAt {
		return nil
	}
	return ss.own.Borrow(now, ad, per)
}

// stopWaiting restarts a job's delay before it may borrow slots.
func (ss *slots) stopWaiting(id wire.JobID) {
	for _, s := range ss.interests {
		if s.job == id {
			s.borrowAt = 0
		}
	}
}

func (ss *slots) fits(now mono.Instant, needs *wire.Requirements) (per int, ok bool) {
	if !flood.AcceptsPlatform(needs, ss.overlay.Config.Platform) || !flood.HasTimeFor(needs, ss.timeLeft(now, ss.until)) {
		return 0, false
	}
	if !needs.AllowsSite(ss.overlay.Config.Site) {
		return 0, false
	}
	if needs.Runtime != "" && !slices.Contains(ss.runtimes, needs.Runtime) {
		return 0, false
	}
	return ss.own.PerWorker(needs)
}

func (ss *slots) sendClaim(now mono.Instant, c *flood.Claim) {
	c.SentAt = now
	if c.State == flood.Offered {
		ss.interest(c.Job).linked = ss.overlay.Link(c.Primary) != nil
	}

	ss.overlay.Send(c.Primary, &wire.Claim{
		Job:         c.Job,
		Epoch:       c.Epoch,
		Seq:         c.Seq,
		Workers:     uint32(c.Workers()),
		TTL:         max(0, c.Expires.Sub(now)),
		Hubs:        ss.overlay.Hubs(),
		BatchJob:    ss.overlay.Config.Job,
		NoNetwork:   ss.noNetwork,
		LowPriority: c.Borrowed,
		Lifetime:    ss.span.At(now),
	})
}

// repeatAt returns when a claim is sent again.
//
// A held claim is repeated too, because the primary may have dropped it: its Refuse message may be lost, or it may
// have taken this pilot for dead. The slots would otherwise be unavailable to every job until the claim expires.
func repeatAt(c *flood.Claim) mono.Instant {
	if c.State == flood.Held || c.Overdue {
		return c.SentAt.Add(heldClaimEvery)
	}
	return c.SentAt.Add(claimEvery)
}

// claimAgain repeats the unanswered claims to a node that is reachable again.
func (ss *slots) claimAgain(now mono.Instant, id wire.NodeID) {
	for _, s := range ss.interests {
		if s.claim == 0 || !s.linked {
			continue // no claim, or one that was queued for the link and is being sent
		}
		if c := ss.own.Find(s.job, s.claim); c != nil && c.Primary == id {
			ss.sendClaim(now, c)
		}
	}
}

// mayAwaitAnswer reports whether an unanswered claim stays reserved after its timeout. It does so while its job is the
// only one, because a slow primary may already have assigned workers to it.
func (ss *slots) mayAwaitAnswer(c *flood.Claim) bool {
	jobs := ss.overlay.Board.All()
	return c.State == flood.Offered && !c.Wounded && len(jobs) == 1 && jobs[0].Job == c.Job
}

// release withdraws a claim and notifies the job's primary.
func (ss *slots) release(c *flood.Claim, reason wire.Reason) {
	ss.overlay.Send(c.Primary, &wire.Release{Job: c.Job, Epoch: c.Epoch, Seq: c.Seq, Reason: reason})
	ss.own.Drop(c)
	ss.closeOffer(c.Job, c.Seq)
}

// closeOffer notes that a claim was answered, or has ended.
func (ss *slots) closeOffer(id wire.JobID, seq uint64) {
	for _, s := range ss.interests {
		if s.job == id && s.claim == seq {
			s.claim = 0
		}
	}
}

// retry makes all jobs except the given one eligible for a new claim, after slots have become free.
func (ss *slots) retry(but wire.JobID) {
	for _, s := range ss.interests {
		if s.job != but {
			s.tried = 0
		}
	}
}

// claimOf returns the claim that a message from a job's primary refers to, or nil if there is none.
func (ss *slots) claimOf(from wire.NodeID, id wire.JobID, seq uint64) *flood.Claim {
	if ss.own == nil {
		return nil
	}
	if c := ss.own.Find(id, seq); c != nil && c.Primary == from {
		return c
	}
	return nil
}

func (ss *slots) refuse(now mono.Instant, from wire.NodeID, m *wire.Refuse) {
	if ad := ss.overlay.Board.Advert(m.Job); ad != nil && ad.Primary == from && !m.Final.IsZero() {
		ss.interest(m.Job).final = m.Final
	}

	c := ss.claimOf(from, m.Job, m.Seq)
	if c == nil {
		return
	}

	ss.own.Drop(c)
	ss.closeOffer(m.Job, m.Seq)
	ss.answered(m.Job, 0)

	s := ss.interest(m.Job)
	s.backoff = claimEvery
	s.refusedUntil = now.Add(max(m.Backoff, claimEvery))
	s.byManager = c.Mandate != nil
	ss.retry(m.Job)
}

// released returns why the pilot should leave, if every job has refused it for good. Otherwise it returns the zero Reason.
func (ss *slots) released() (why wire.Reason) {
	if !slices.ContainsFunc(ss.interests, func(s *interest) bool { return !s.final.IsZero() }) {
		return why
	}
	for _, ad := range ss.overlay.Board.All() {
		why = ss.interest(ad.Job).final
		if why.IsZero() {
			return why
		}
	}
	return why
}

// Occupy reserves the given numbers of slots and GPUs for other users of the host. Free slots are withheld
// immediately, and others as they become free. Slots that are already claimed or granted are not taken
// back. New workers get only the GPUs that other users do not use.
func (n *Node) Occupy(now mono.Instant, slots, gpus int) {
	if n.slots.own != nil {
		n.slots.own.Withhold(slots)
		n.slots.own.LendGPUs(int(n.overlay.Config.Offer.GPUs) - gpus)
		n.slots.retry(wire.JobID{})
	}
	n.settle(now)
}
