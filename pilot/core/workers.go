package core

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

const (
	claimEvery     = time.Second      // interval at which an unanswered claim is repeated
	heldClaimEvery = 15 * time.Second // interval at which a held or overdue claim is repeated
)

// claimBackoff paces new claims after one has expired unanswered.
var claimBackoff = backoff.Policy{First: claimEvery, Max: 30 * time.Second}

// hosting holds the jobs for which this node runs workers or stores results. It carries out the orders of their
// primaries, and divides the slots among them.
type hosting struct {
	overlay     *member.Node
	slots       *slots
	out         *outbox
	mandates    mandates
	signedEndOf func(wire.JobID) *wire.Closed // returns the Closed message for a job of which this node is the primary

	jobs         []*hostedJob  // in order of arrival
	takesTurns   bool          // see Config.TakeTurns
	rented       bool          // see Config.Rented
	resultsWait  time.Duration // see Config.ResultsWait
	holds        bool          // see Config.Holds
	hasSharedDir bool          // see Config.HasSharedDir
	turnAt       mono.Instant  // when takeTurns is due; 0 means never
	hadJob       bool
	workedAt     mono.Instant // when this node last dropped a job, or had a worker removed by a manager
}

// hostedJob is a job for which this pilot runs workers.
type hostedJob struct {
	*job.Pilot
	id wire.JobID

	quota           int // 1 + the limit on a sweep's workers; 0 means no limit
	reportedWorkers int // see [hosting.reportWorkers]
	stall           stall

	end            *jobEnd // nil until the pilot must give up the job
	deliveredByHub bool    // see [Node.DeliveredByHub]

	membership *membership.Replica // this pilot's copy of the job's membership state; nil until a worker here uses it
}

func (h *hosting) job(id wire.JobID) *hostedJob {
	for _, c := range h.jobs {
		if c.id == id {
			return c
		}
	}
	return nil
}

// receive handles the messages from a job's primary to a pilot. It returns false for any other message.
func (h *hosting) receive(now mono.Instant, from wire.NodeID, m wire.Message) bool {
	switch m := m.(type) {
	case *wire.Hold:
		h.hold(now, from, m)
	case *wire.Grant:
		h.grant(now, from, m)
	case *wire.Refuse:
		h.slots.refuse(now, from, m)
	case *wire.Stop:
		if c := h.job(m.Job); c != nil && c.Obeys(from) {
			c.Leadership.NoteContact(now)
			c.Stop(now, m, h.out.jobEffects())
			h.workedAt = now
			h.releaseIfIdle(now, c)
			h.reportWorkers(c)
			h.absorb(now)
			break
		}

		if h.ignores(m.Job, from) {
			break
		}
		for part := range slices.Chunk(m.Workers, wire.MaxWorkers) {
			gone := &wire.Report{Job: m.Job, Epoch: m.Epoch}
			for _, a := range part {
				gone.Workers = append(gone.Workers, wire.Status{Attempt: a, State: wire.WorkerGone})
			}
			h.overlay.Send(from, gone)
		}
	case *wire.Renew:
		h.renew(now, from, m)
	case *wire.Tasks:
		if c := h.job(m.Job); c != nil && c.Obeys(from) {
			c.Leadership.NoteContact(now)
			c.Tasks.Receive(now, m, h.out.jobEffects())
			if h.slots.paused {
				c.Tasks.Return(h.out.jobEffects())
			}
			h.absorb(now)
		}
	case *wire.Rejoined:
		if c := h.job(m.Job); c != nil && c.Leadership.Primary() == from {
			c.Rejoined(now, m, h.rented, h.out.jobEffects())
			h.absorb(now)
		}
	case *wire.Ack:
		if m.Of != wire.KindReport {
			return false
		}
		if c := h.job(m.Job); c != nil && c.Leadership.Primary() == from {
			c.Leadership.NoteContact(now)
			c.Reports.Ack(now, m.Seq, h.out.jobEffects())
			h.releaseIfIdle(now, c)
			h.absorb(now)
		}
	default:
		return false
	}

	return true
}

// ignores reports whether a job continues on this pilot, but under another primary than node. The pilot must not
// report to node that it has no work of the job, because node would then run that work again.
func (h *hosting) ignores(id wire.JobID, node wire.NodeID) bool {
	c := h.job(id)
	return c != nil && !c.Workers.Closing() && !c.Obeys(node)
}

func (h *hosting) hold(now mono.Instant, from wire.NodeID, m *wire.Hold) {
	c := h.slots.claimOf(from, m.Job, m.Seq)
	if c == nil {
		if w := h.job(m.Job); w == nil || w.Workers.Closing() {
			h.overlay.Send(from, &wire.Release{Job: m.Job, Epoch: m.Epoch, Seq: m.Seq, Reason: wire.Reason{Code: wire.ReasonUnknownClaim}})
		}
		return
	}
	h.slots.closeOffer(m.Job, m.Seq)
	h.slots.own.Hold(now, c, int(m.Workers), m.TTL)
	h.slots.interest(m.Job).backoff = claimEvery
	h.slots.retry(m.Job)

	// The job is starting again, and may need the slots of its previous workers.
	if w := h.job(m.Job); w != nil && w.Obeys(from) {
		w.Reports.RepeatRunning(now, h.out.jobEffects())
		h.absorb(now)
	}
}

func (h *hosting) grant(now mono.Instant, from wire.NodeID, m *wire.Grant) {
	w := h.job(m.Job)
	if w != nil && w.Obeys(from) && w.Granted(now, m, h.out.jobEffects()) {
		h.absorb(now)
		return
	}

	c := h.slots.claimOf(from, m.Job, m.Seq)
	if c != nil {
		if why := h.mandates.mayGrant(now, m, c); why != "" {
			if l := h.overlay.Link(from); l != nil {
				h.overlay.ReportViolation(l, member.ReasonMandate, why)
			}
			h.slots.release(c, wire.ErrorReason(why))
			return
		}
	}

	covered := c != nil && c.Workers() >= len(m.Workers)
	followsOther := w != nil && !w.Obeys(from)
	if !covered || followsOther || h.overlay.Board.Closed(m.Job, from) {
		if c != nil {
			h.slots.own.Drop(c)
			h.slots.closeOffer(m.Job, m.Seq)
		}
		h.overlay.Send(from, &wire.Release{Job: m.Job, Epoch: m.Epoch, Seq: m.Seq, Reason: wire.Reason{Code: wire.ReasonUnknownClaim}})
		return
	}

	h.slots.closeOffer(m.Job, m.Seq)
	h.slots.interest(m.Job).backoff = claimEvery
	h.slots.answered(m.Job, len(m.Workers))
	slots := h.slots.own.Commit(c, len(m.Workers))
	if w == nil {
		w = &hostedJob{Pilot: job.NewPilot(now, from, m), id: m.Job}
		w.Leadership.SetLease(h.workerLease(m.Lease))
		w.SetSpan(h.slots.span)
		if h.holds && !h.rented {
			w.Handovers.NeedsNoCopies()
		}
		if c.Mandate != nil {
			w.SetManager(h.mandates.leader(from, c.Order, c.Place, c.Mandate), h.out.jobEffects())
		}
		h.jobs = append(h.jobs, w)
	}

	h.hadJob = true
	if !w.Leadership.Managed() {
		h.overlay.ExtendLease(now)
	}

	w.Grant(now, m, slots, h.out.jobEffects())
	h.reportWorkers(w)
	h.absorb(now)
	h.slots.retry(m.Job)
}

// workerLease returns how long workers on this pilot continue without the job's primary. The site's setting takes
// precedence over the job's lease.
func (h *hosting) workerLease(lease time.Duration) time.Duration {
	return cmp.Or(h.overlay.Config.Alone, lease)
}

// renew handles a heartbeat from a job's primary. The reply shows which of its claims to the job this pilot no
// longer has.
func (h *hosting) renew(now mono.Instant, from wire.NodeID, m *wire.Renew) {
	if h.ignores(m.Job, from) {
		return
	}

	var last, before uint64
	here := false
	first := func(seq uint64) {
		if !here || seq < before {
			before = seq
		}
		here = true
	}

	if h.slots.own != nil {
		last = h.slots.own.Last()
		h.slots.own.Renew(now, m.Job, from, min(m.Lease, h.overlay.Config.Lease))
		for _, c := range h.slots.own.Claims() {
			if c.Job == m.Job && c.Primary == from {
				first(c.Seq)
			}
		}
	}

	if c := h.job(m.Job); c != nil && !c.Workers.Closing() && c.Leadership.Primary() == from {
		c.Renew(now, h.workerLease(m.Lease), h.out.jobEffects())
		h.absorb(now)
		first(c.First())
	}

	if !here {
		h.overlay.Send(from, &wire.Release{Job: m.Job, Epoch: m.Epoch, Seq: last, All: true, Reason: wire.Reason{Code: wire.ReasonUnknownJob}})
		return
	}

	c := h.job(m.Job)
	if c == nil || !c.Leadership.Managed() {
		h.overlay.ExtendLease(now)
	}
	h.overlay.Send(from, &wire.Ack{Job: m.Job, Epoch: m.Epoch, Of: wire.KindRenew, Seq: m.Seq, Before: before, Pending: c != nil && c.Reports.Pending()})
}

// Fetched answers a [Fetch]. An empty err means that the files have arrived. Otherwise err describes the
// failure.
func (n *Node) Fetched(now mono.Instant, id wire.JobID, root wire.Digest, err string) {
	if c := n.jobs.hosting.job(id); c != nil {
		c.Fetched(now, root, clip(err), n.jobs.out.jobEffects())
		n.jobs.hosting.absorb(now)
	}
	n.settle(now)
}

// Started reports that a worker's process is running.
func (n *Node) Started(now mono.Instant, key wire.Key, pid int, sandbox wire.Sandbox) {
	if c := n.jobs.hosting.job(key.Job); c != nil {
		c.Started(now, key, pid, sandbox, n.jobs.out.jobEffects())
		n.jobs.hosting.absorb(now)
	}
	n.settle(now)
}

// Exited reports that a worker's process has ended or could not be started. r describes the results that
// can be collected.
func (n *Node) Exited(now mono.Instant, key wire.Key, r wire.Result) {
	r = ClipResult(r)
	if c := n.jobs.hosting.job(key.Job); c != nil {
		c.Exited(now, key, r, n.jobs.out.jobEffects())
		n.jobs.hosting.reportWorkers(c)
		n.jobs.hosting.absorb(now)
	}
	n.settle(now)
}

// ClipResult shortens the texts of a worker's result so that it fits in a message.
func ClipResult(r wire.Result) wire.Result {
	r.Exit.Why = r.Exit.Why.Clip(wire.MaxReason)
	r.Warnings = clipAll(r.Warnings)
	return r
}

// clip shortens an arbitrary error text so that it fits in a message.
func clip(s string) string { return wire.Clip(s, wire.MaxReason) }

// clipAll makes a list of warnings fit in a message. It drops the last ones, because the first matter
// most.
func clipAll(list []string) []string {
	var out []string
	left := wire.MaxWarningBytes
	for _, s := range list {
		s = strings.ReplaceAll(clip(s), "\x00", "?")
		left -= len(s)
		if left < 0 || len(out) == wire.MaxWarnings {
			break
		}
		out = append(out, s)
	}
	return out
}

// tick runs the timers of the tables of free slots, the claims, and the jobs for which this node runs
// workers.
func (h *hosting) tick(now mono.Instant) {
	h.slots.tickTables(now)
	for _, ad := range h.overlay.Board.Expire(now) {
		h.slots.interests = slices.DeleteFunc(h.slots.interests, func(s *interest) bool { return s.job == ad.Job })
	}

	if h.slots.own != nil {
		for _, c := range h.slots.own.Expired(now) {
			if h.slots.mayAwaitAnswer(c) {
				h.slots.own.Prolong(now, c)
				continue
			}

			s := h.slots.interest(c.Job)
			if c.State == flood.Offered {
				s.retryAt = now.Add(s.backoff).Add(time.Duration(h.overlay.Config.Seed % uint64(s.backoff/4)))
				s.backoff = claimBackoff.Next(s.backoff)
			}
			h.slots.release(c, wire.Reason{Code: wire.ReasonClaimExpired})
			h.slots.retry(c.Job)
		}
		for _, c := range h.slots.own.Claims() {
			if now >= repeatAt(c) {
				h.slots.sendClaim(now, c)
			}
		}
	}

	for _, c := range slices.Clone(h.jobs) {
		c.Tick(now, h.out.jobEffects())
		if c.Leadership.HasExpired(now, h.resultsWait) {
			h.giveUp(now, c, wire.ExitLease)
		}
		h.releaseIfIdle(now, c)
		h.reportWorkers(c)
		h.absorb(now)
	}
}

// billed reports whether the pilot occupies an allocation, or a rented host that could end without it.
func (h *hosting) billed() bool {
	onInstance := h.rented && h.overlay.Config.Role == wire.RolePilot
	return h.overlay.Config.Job != "" || (onInstance && !h.sharesInstance(h.mandates.resultsHub()))
}

// sharesInstance reports whether a peer runs on this node's rented host. The hub keeps its instance running, so an idle
// pilot beside it costs nothing, and stays. Otherwise the site would have no pilot left for the night when its other
// instances are reclaimed or expire. See TestHeadReplacesReclaimedInstance.
func (h *hosting) sharesInstance(peer wire.NodeID) bool {
	name := h.overlay.Config.Name
	return h.rented && name != "" && h.overlay.Describe(peer).Name == name
}

// releaseIfIdle lets a pilot in a batch job or on a rented host give up a job for which a manager has no more work.
func (h *hosting) releaseIfIdle(now mono.Instant, c *hostedJob) {
	if h.billed() || c.deliveredByHub {
		c.ReleaseIfIdle(now, h.mandates.resultsHub(), h.out.jobEffects())
	}
}

// next returns when tick must be called next, or when the adverts must be reconsidered.
func (h *hosting) next(now mono.Instant) mono.Instant {
	next := h.slots.nextTables(now)
	if t, ok := h.overlay.Board.Next(); ok {
		next = min(next, t)
	}
	if h.slots.own != nil {
		if t, ok := h.slots.own.Next(); ok {
			next = min(next, t)
		}
		for _, c := range h.slots.own.Claims() {
			next = min(next, repeatAt(c))
		}
	}

	for _, s := range h.slots.interests {
		switch {
		case s.refusedUntil > now:
			next = min(next, s.refusedUntil)
		case s.retryAt > now:
			next = min(next, s.retryAt)
		}
		if s.borrowAt > now {
			next = min(next, s.borrowAt)
		}
	}

	for _, c := range h.jobs {
		if t, ok := c.Next(); ok {
			next = min(next, t)
		}
		if c.isEnding() {
			next = min(next, c.end.deadline())
		}
	}
	return next
}

// absorb acts on the pending effects that any job can have. They include all effects of the jobs for which
// this node runs workers.
func (h *hosting) absorb(now mono.Instant) {
	jx := h.out.jobEffects()
	for _, s := range jx.Sends {
		if c, ok := s.Msg.(*wire.Closed); ok {
			end := *h.signedEndOf(c.Job)
			end.Ack = c.Ack
			s.Msg = &end
		}
		if r, ok := s.Msg.(*wire.Report); ok {
			if c := h.job(r.Job); c != nil && c.Leadership.HasChangedPrimary() {
				r.Hubs = h.overlay.Hubs()
			}
		}
		h.overlay.Send(s.To, s.Msg)
	}

	fx := h.out.effects()
	for _, start := range jx.Starts {
		start.Pilot = wire.Peer{ID: h.overlay.Config.ID, Site: h.overlay.Config.Site, Name: h.overlay.Config.Name}
		start.LowPriority = h.slots.borrows && h.slots.own.Contended()
		fx.Starts = append(fx.Starts, start)
	}

	if len(jx.Freed) > 0 {
		h.slots.own.Free(jx.Freed)
		h.slots.retry(wire.JobID{})
	}

	for _, id := range jx.DroppedJobs {
		h.workedAt = now
		h.jobs = slices.DeleteFunc(h.jobs, func(c *hostedJob) bool { return c.id == id })
		fx.DroppedJobs = append(fx.DroppedJobs, id)
	}
	jx.Sends = nil
	jx.Starts = nil
	jx.Freed = nil
	jx.DroppedJobs = nil
}

// reportWorkers tells the hub how many workers this pilot runs, if a manager of another site has granted them.
func (h *hosting) reportWorkers(c *hostedJob) {
	hub := h.mandates.resultsHub()
	n := c.Workers.Running()
	if !c.Leadership.HasForeignManager() {
		c.reportedWorkers = 0 // the hub forgets its counts when the launcher returns
		return
	}
	if n == c.reportedWorkers || hub.IsZero() {
		return
	}
	c.reportedWorkers = n
	h.overlay.Send(hub, &wire.SiteWorkers{Job: c.id, Workers: uint32(n)})
}
