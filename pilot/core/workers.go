package core

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

const (
	claimEvery = time.Second // interval at which an unanswered claim is repeated
)

// claimBackoff paces new claims after one has expired unanswered.
var claimBackoff = backoff.Policy{First: claimEvery, Max: 30 * time.Second}

// hostedJob is a job for which this pilot runs workers.
type hostedJob struct {
	*job.Pilot
	id wire.JobID

	reportedWorkers int // see [jobs.reportWorkers]

	membership *membership.Replica // this pilot's copy of the job's membership state; nil until a worker here uses it
}

func (js *jobs) hostedJob(id wire.JobID) *hostedJob {
	for _, c := range js.hosted {
		if c.id == id {
			return c
		}
	}
	return nil
}

// receiveWork handles the messages from a job's primary to a pilot. It returns false for any other message.
func (js *jobs) receiveWork(now time.Duration, from wire.NodeID, m wire.Message) bool {
	switch m := m.(type) {
	case *wire.Hold:
		js.hold(now, from, m)
	case *wire.Grant:
		js.grant(now, from, m)
	case *wire.Refuse:
		js.slots.refuse(now, from, m)
	case *wire.Stop:
		if c := js.hostedJob(m.Job); c != nil && c.Obeys(from) {
			c.NoteContact(now)
			c.Stop(now, m, js.jobEffects())
			js.workedAt = now
			js.releaseIfIdle(now, c)
			js.reportWorkers(c)
			js.absorb(now)
			break
		}
		if js.ignores(m.Job, from) {
			break
		}
		for part := range slices.Chunk(m.Workers, wire.MaxWorkers) {
			gone := &wire.Report{Job: m.Job, Epoch: m.Epoch}
			for _, a := range part {
				gone.Workers = append(gone.Workers, wire.Status{Attempt: a, State: wire.WorkerGone})
			}
			js.overlay.Send(from, gone)
		}
	case *wire.Renew:
		js.renew(now, from, m)
	case *wire.Tasks:
		if c := js.hostedJob(m.Job); c != nil && c.Obeys(from) {
			c.NoteContact(now)
			c.Tasks(now, m, js.jobEffects())
			if js.slots.paused {
				c.ReturnTasks(js.jobEffects())
			}
			js.absorb(now)
		}
	case *wire.Rejoined:
		if c := js.hostedJob(m.Job); c != nil && c.Primary() == from {
			c.Rejoined(now, m, js.jobEffects())
			js.absorb(now)
		}
	case *wire.Ack:
		if m.Of != wire.KindReport {
			return false
		}
		if c := js.hostedJob(m.Job); c != nil && c.Primary() == from {
			c.NoteContact(now)
			c.Ack(now, m.Seq, js.jobEffects())
			js.releaseIfIdle(now, c)
			js.absorb(now)
		}
	default:
		return false
	}
	return true
}

// ignores reports whether a job continues on this pilot, but under another primary than node. The pilot must not
// report to node that it has no work of the job, because node would then run that work again.
func (js *jobs) ignores(id wire.JobID, node wire.NodeID) bool {
	c := js.hostedJob(id)
	return c != nil && !c.Closing() && !c.Obeys(node)
}

func (js *jobs) hold(now time.Duration, from wire.NodeID, m *wire.Hold) {
	c := js.slots.claimOf(from, m.Job, m.Seq)
	if c == nil {
		if w := js.hostedJob(m.Job); w == nil || w.Closing() {
			js.overlay.Send(from, &wire.Release{Job: m.Job, Epoch: m.Epoch, Seq: m.Seq, Reason: wire.Reason{Code: wire.ReasonUnknownClaim}})
		}
		return
	}
	js.slots.closeOffer(m.Job, m.Seq)
	js.slots.own.Hold(now, c, int(m.Workers), m.TTL)
	js.slots.interest(m.Job).backoff = claimEvery
	js.slots.retry(m.Job)
}

func (js *jobs) grant(now time.Duration, from wire.NodeID, m *wire.Grant) {
	w := js.hostedJob(m.Job)
	if w != nil && w.Obeys(from) && w.Granted(now, m, js.jobEffects()) {
		js.absorb(now)
		return
	}

	c := js.slots.claimOf(from, m.Job, m.Seq)
	if c != nil {
		if why := js.mayGrant(now, m, c); why != "" {
			if l := js.overlay.Link(from); l != nil {
				js.overlay.ReportViolation(l, member.ReasonMandate, why)
			}
			js.slots.release(c, wire.ErrorReason(why))
			return
		}
	}

	otherPrimary := w != nil && !w.Obeys(from)
	if c == nil || js.overlay.Board.Closed(m.Job, from) || c.Workers() < len(m.Workers) || otherPrimary {
		if c != nil {
			js.slots.own.Drop(c)
			js.slots.closeOffer(m.Job, m.Seq)
		}
		js.overlay.Send(from, &wire.Release{Job: m.Job, Epoch: m.Epoch, Seq: m.Seq, Reason: wire.Reason{Code: wire.ReasonUnknownClaim}})
		return
	}

	js.slots.closeOffer(m.Job, m.Seq)
	js.slots.interest(m.Job).backoff = claimEvery
	js.slots.answered(m.Job, len(m.Workers))
	slots := js.slots.own.Commit(c, len(m.Workers))
	if w == nil {
		w = &hostedJob{Pilot: job.NewPilot(now, from, m), id: m.Job}
		w.SetLease(js.workerLease(m.Lease))
		w.SetSpan(js.slots.span)
		if c.Mandate != nil {
			w.SetManager(js.leader(from, c.Order, c.Place, c.Mandate), js.jobEffects())
		}
		js.hosted = append(js.hosted, w)
	}

	js.hadJob = true
	if !w.Managed() {
		js.overlay.ExtendLease(now)
	}
	w.Grant(now, m, slots, js.jobEffects())
	js.reportWorkers(w)
	js.absorb(now)
	js.slots.retry(m.Job)
}

// workerLease returns how long workers on this pilot continue without the job's primary. The site's setting takes
// precedence over the job's lease.
func (js *jobs) workerLease(lease time.Duration) time.Duration {
	return cmp.Or(js.overlay.Config.Alone, lease)
}

// renew handles a heartbeat from a job's primary. The reply shows which of its claims to the job this pilot no
// longer has.
func (js *jobs) renew(now time.Duration, from wire.NodeID, m *wire.Renew) {
	if js.ignores(m.Job, from) {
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

	if js.slots.own != nil {
		last = js.slots.own.Last()
		js.slots.own.Renew(now, m.Job, from, min(m.Lease, js.overlay.Config.Lease))
		for _, c := range js.slots.own.Claims() {
			if c.Job == m.Job && c.Primary == from {
				first(c.Seq)
			}
		}
	}
	if c := js.hostedJob(m.Job); c != nil && !c.Closing() && c.Primary() == from {
		c.Renew(now, js.workerLease(m.Lease), js.jobEffects())
		js.absorb(now)
		first(c.First())
	}

	if !here {
		js.overlay.Send(from, &wire.Release{Job: m.Job, Epoch: m.Epoch, Seq: last, All: true, Reason: wire.Reason{Code: wire.ReasonUnknownJob}})
		return
	}

	c := js.hostedJob(m.Job)
	if c == nil || !c.Managed() {
		js.overlay.ExtendLease(now)
	}
	js.overlay.Send(from, &wire.Ack{Job: m.Job, Epoch: m.Epoch, Of: wire.KindRenew, Seq: m.Seq, Before: before, Pending: c != nil && c.Pending()})
}

// closeJob ends the workers of a job that is over, and releases the slots offered to it.
func (js *jobs) closeJob(now time.Duration, id wire.JobID, primary wire.NodeID) {
	js.endManagerRole(id)
	if ad := js.overlay.Board.Advert(id); ad != nil && ad.Mandate != nil {
		js.overlay.Board.Withdraw(id, ad.Primary)
	}

	js.slots.interests = slices.DeleteFunc(js.slots.interests, func(s *interest) bool { return s.job == id })
	if js.slots.own != nil {
		for _, c := range slices.Clone(js.slots.own.Claims()) {
			if c.Job == id && (c.Primary == primary || c.Mandate != nil) {
				js.slots.own.Drop(c)
				js.slots.retry(id)
			}
		}
	}

	js.hadJob = true
	if c := js.hostedJob(id); c != nil && c.Launcher() == primary {
		c.Close(now, wire.ExitKilled, js.jobEffects())
		js.absorb(now)
	}
}

// Fetched answers a [Fetch]. An empty err means that the files have arrived. Otherwise err describes the
// failure.
func (n *Node) Fetched(now time.Duration, id wire.JobID, root wire.Digest, err string) {
	if c := n.jobs.hostedJob(id); c != nil {
		c.Fetched(now, root, clip(err), n.jobs.jobEffects())
		n.jobs.absorb(now)
	}
	n.settle(now)
}

// Started reports that a worker's process is running.
func (n *Node) Started(now time.Duration, key wire.Key, pid int, sandbox wire.Sandbox) {
	if c := n.jobs.hostedJob(key.Job); c != nil {
		c.Started(now, key, pid, sandbox, n.jobs.jobEffects())
		n.jobs.absorb(now)
	}
	n.settle(now)
}

// Exited reports that a worker's process has ended or could not be started. r describes the results that
// can be collected.
func (n *Node) Exited(now time.Duration, key wire.Key, r wire.Result) {
	r.Exit.Why, r.Warnings = r.Exit.Why.Clip(wire.MaxReason), clipAll(r.Warnings)
	if c := n.jobs.hostedJob(key.Job); c != nil {
		c.Exited(now, key, r, n.jobs.jobEffects())
		n.jobs.reportWorkers(c)
		n.jobs.absorb(now)
	}
	n.settle(now)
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

// tickHosted runs the timers of the tables of free slots, the claims, and the jobs for which this node runs
// workers.
func (js *jobs) tickHosted(now time.Duration) {
	js.slots.tickTables(now)
	for _, ad := range js.overlay.Board.Expire(now) {
		js.slots.interests = slices.DeleteFunc(js.slots.interests, func(s *interest) bool { return s.job == ad.Job })
	}

	if js.slots.own != nil {
		for _, c := range js.slots.own.Expired(now) {
			s := js.slots.interest(c.Job)
			if c.State == flood.Offered {
				s.retryAt = now + s.backoff + time.Duration(js.overlay.Config.Seed%uint64(s.backoff/4))
				s.backoff = claimBackoff.Next(s.backoff)
			}
			js.slots.release(c, wire.Reason{Code: wire.ReasonClaimExpired})
			js.slots.retry(c.Job)
		}
		for _, s := range js.slots.interests {
			if s.claim != 0 && now >= s.sendAt {
				if c := js.slots.own.Find(s.job, s.claim); c != nil {
					js.slots.sendClaim(now, c, s)
				}
			}
		}
	}

	for _, c := range slices.Clone(js.hosted) {
		c.Tick(now, js.jobEffects())
		js.releaseIfIdle(now, c)
		js.reportWorkers(c)
		js.absorb(now)
	}
}

// releaseIfIdle lets a pilot in a batch job give up a job for which a manager has no more work.
func (js *jobs) releaseIfIdle(now time.Duration, c *hostedJob) {
	if js.overlay.Config.Job != "" {
		c.ReleaseIfIdle(now, js.resultsHub(), js.jobEffects())
	}
}

// nextHosted returns when tickHosted must be called next, or when the adverts must be reconsidered.
func (js *jobs) nextHosted(now time.Duration) time.Duration {
	next := js.slots.nextTables(now)
	if t, ok := js.overlay.Board.Next(); ok {
		next = min(next, t)
	}
	if js.slots.own != nil {
		if t, ok := js.slots.own.Next(); ok {
			next = min(next, t)
		}
	}

	for _, s := range js.slots.interests {
		switch {
		case s.claim != 0:
			next = min(next, s.sendAt)
		case s.refusedUntil > now:
			next = min(next, s.refusedUntil)
		case s.retryAt > now:
			next = min(next, s.retryAt)
		}
		if s.borrowAt > now {
			next = min(next, s.borrowAt)
		}
	}

	for _, c := range js.hosted {
		if t, ok := c.Next(); ok {
			next = min(next, t)
		}
	}
	return next
}

// resultsHub returns the hub to which this pilot hands over its workers' results. That is its first hub,
// if the hub is directly linked and at the same site. Otherwise it returns zero.
func (js *jobs) resultsHub() wire.NodeID {
	if js.overlay.Config.Role != wire.RolePilot || len(js.overlay.Hubs()) == 0 {
		return wire.NodeID{}
	}
	l := js.overlay.Link(js.overlay.Hubs()[0])
	direct := l != nil && !l.Routed
	if !direct || l.Peer.Role != wire.RoleHub || l.Peer.Site != js.overlay.Config.Site {
		return wire.NodeID{}
	}
	return l.Peer.ID
}
