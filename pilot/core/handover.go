package core

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// ErrNotSitePilot is returned by a hub for results from a node that is not a pilot of the hub's site.
var ErrNotSitePilot = errors.New("the hub accepts results only from pilots of this site")

// handOver copies the results that the launcher has not collected in time to the site's hub. A pilot without a hub
// copies them to the site's shared directory. It returns the time of the next call, or 0.
func (lv *leaving) handOver(now mono.Instant) (next mono.Instant) {
	hub := lv.jobs.mandates.resultsHub()
	if !lv.jobs.hosting.canCopy() {
		return 0
	}

	// Overtime must not shorten the time for the last copies of earlier results.
	isLeaving := lv.started() || lv.overtime != nil
	for _, c := range lv.jobs.hosting.jobs {
		if c.Workers.Closing() {
			continue
		}
		if isLeaving || c.end != nil {
			c.Handovers.Finish(lv.jobs.out.jobEffects())
		}

		at := c.Handovers.Start(now, lv.handoverDelay(c), hub, lv.jobs.out.jobEffects())
		if at != 0 && (next == 0 || at < next) {
			next = at
		}
	}
	return next
}

// handoverDelay returns how long the results of a job wait for the launcher.
func (lv *leaving) handoverDelay(c *hostedJob) time.Duration {
	switch {
	case c.Leadership.Managed(): // the launcher is away
		return 0
	case c.end != nil && !c.end.awaitsReleases:
		return 0
	case lv.reason.IsZero():
		return job.HandoverDelay
	case lv.orphaned(c):
		return 0
	}
	return min(job.HandoverDelay, cmp.Or(lv.pause, job.HandoverDelay))
}

// canCopy reports whether this pilot has a place for copies of its results.
func (h *hosting) canCopy() bool { return h.hasSharedDir || !h.mandates.resultsHub().IsZero() }

// Handed reports that a bundle is at the hub or in the shared directory after a [Handover].
func (n *Node) Handed(now mono.Instant, id wire.BundleID) {
	if c := n.jobs.hosting.job(id.Job); c != nil {
		c.Handovers.Stored(now, id, n.jobs.out.jobEffects())
		n.jobs.hosting.releaseIfIdle(now, c)
		n.jobs.hosting.absorb(now)
	}
	n.settle(now)
}

// DeliveredByHub is like [Node.Handed] for a bundle that a hub has found on this pilot's disk, and has delivered. That hub
// may have no reason to stay, so the pilot leaves the job as soon as it is idle. It would otherwise wait for the next hub,
// and keep its instance running. See TestInstanceEndsAfterHubHasDeliveredForPilot.
func (n *Node) DeliveredByHub(now mono.Instant, id wire.BundleID) {
	if c := n.jobs.hosting.job(id.Job); c != nil {
		c.deliveredByHub = true
	}
	n.Handed(now, id)
}

// NotHanded reports that a try to carry out a [Handover] of a job has failed. hub is zero if the try was for the shared
// directory.
func (n *Node) NotHanded(now mono.Instant, id wire.JobID, hub wire.NodeID) {
	if c := n.jobs.hosting.job(id); c != nil {
		c.Handovers.Failed(now, hub)
	}
	n.settle(now)
}

// How long a pilot keeps a job that it must give up.
const (
	releaseTimeout = time.Second     // for the launcher to release the job's results
	copyTimeout    = 5 * time.Minute // for the copies of the other results
)

// A jobEnd is a pilot's decision to give up a job.
type jobEnd struct {
	why            wire.ExitReason
	at             mono.Instant
	isLaunchersOwn bool // the launcher itself has said so, after its last release
	awaitsReleases bool
}

// giveUp kills the workers of a job, and closes it as soon as that loses no result.
func (h *hosting) giveUp(now mono.Instant, c *hostedJob, why wire.ExitReason) {
	if c.Workers.Closing() {
		return
	}
	if c.end == nil {
		c.end = &jobEnd{why: why, at: now}
	}

	// A hub's Closed or Retire message may overtake the launcher's last releases. Without this wait, the records of
	// delivered results would remain. See TestReleaseMayFollowEnd.
	mayBeReleased := !c.end.isLaunchersOwn && c.HasResults() && h.overlay.Link(c.Leadership.Launcher()) != nil
	isHeldOrCopied := h.overlay.Config.Role == wire.RolePilot && (h.holds || h.canCopy())
	c.end.awaitsReleases = isHeldOrCopied && mayBeReleased && now < c.end.at.Add(releaseTimeout)

	if c.end.awaitsReleases || h.awaitsCopies(now, c) {
		c.Halt(now, c.end.why, h.out.jobEffects())
		return
	}
	c.Close(now, c.end.why, h.out.jobEffects())
}

// awaitsCopies reports whether results of a job that is given up may still get a copy that they need, because this
// pilot's disk ends with its batch job or instance.
func (h *hosting) awaitsCopies(now mono.Instant, c *hostedJob) bool {
	diskLasts := h.holds && !h.rented
	if diskLasts || !h.canCopy() {
		return false
	}
	if c.Handovers.IsFailing(now) || now >= c.end.at.Add(copyTimeout) {
		return false
	}
	return !c.Workers.Stopped() || c.Handovers.LacksCopies(h.mandates.resultsHub())
}

// continueGiveUps closes the jobs whose waits are over.
func (h *hosting) continueGiveUps(now mono.Instant) {
	if !slices.ContainsFunc(h.jobs, (*hostedJob).isEnding) {
		return
	}
	for _, c := range slices.Clone(h.jobs) {
		if c.isEnding() {
			h.giveUp(now, c, c.end.why)
			h.absorb(now)
		}
	}
}

func (j *hostedJob) isEnding() bool { return j.end != nil && !j.Workers.Closing() }

// deadline returns when the present wait ends.
func (e *jobEnd) deadline() mono.Instant {
	if e.awaitsReleases {
		return e.at.Add(releaseTimeout)
	}
	return e.at.Add(copyTimeout)
}

// OnlyStores reports whether this hub stores a pilot's results without offering them, because their job or the session
// has ended. A later launcher asks for them. See TestSecondInterruptWithoutContact.
func (n *Node) OnlyStores(pilot wire.NodeID, m *wire.Handover) bool {
	hasEnded := n.overlay.Board.Closed(m.Job, m.Primary) || n.exit.reason.Code == wire.ReasonRunOver
	return hasEnded && n.IsSitePilot(pilot)
}

// IsSitePilot reports whether a node is a linked pilot of this node's site.
func (n *Node) IsSitePilot(id wire.NodeID) bool {
	l := n.overlay.Link(id)
	return l != nil && l.Peer.Role == wire.RolePilot && l.Peer.Site == n.overlay.Config.Site
}

// MayHold returns an error if this hub does not accept the results that a pilot wants to hand over.
func (n *Node) MayHold(pilot wire.NodeID, m *wire.Handover) error {
	launcher := n.jobs.primaryOf(m.Job)
	ad := n.overlay.Board.Advert(m.Job)
	mayChange := len(m.Bundle.Ended) > 0 || (ad != nil && ad.Beat > 0) // the job may have a different launcher by now
	otherPrimary := !launcher.IsZero() && launcher != m.Primary && !mayChange
	switch {
	case n.overlay.Config.Role != wire.RoleHub || !n.exit.reason.IsZero():
		return errors.New("this node is not a hub, or is leaving, and cannot store results")
	case !n.IsSitePilot(pilot):
		return ErrNotSitePilot
	case n.overlay.Board.Closed(m.Job, m.Primary) || otherPrimary:
		return job.ErrNotPrimary
	}
	return nil
}

// AllowReader lets a hub fetch the results of a job from this node, if from is the job's launcher. It reports whether
// that is so.
func (n *Node) AllowReader(from wire.NodeID, m *wire.AllowReader) bool {
	allowed := n.IsLauncherOf(m.Job, from)
	if allowed {
		n.jobs.hosting.job(m.Job).Handovers.AllowWriter(m.Hub)
	}
	return allowed
}

// AllowOwnHub lets the hub of this pilot's site fetch the results of a job, and returns that hub. It returns zero if
// the pilot has none.
func (n *Node) AllowOwnHub(id wire.JobID) wire.NodeID {
	hub := n.jobs.mandates.resultsHub()
	if c := n.jobs.hosting.job(id); c != nil && !hub.IsZero() {
		c.Handovers.AllowReader(hub)
	}
	return hub
}

// Hold records that this hub has stored a bundle that it received from a pilot. The hub reports the
// results to the job's primary, and the launcher collects them from the hub. Hold returns the bundle's identity on
// this hub. The bundle is released when [Effects].Discards has that identity, or when the job is dropped.
func (n *Node) Hold(now mono.Instant, pilot wire.NodeID, m *wire.Handover) (wire.BundleID, error) {
	if err := n.MayHold(pilot, m); err != nil {
		return wire.BundleID{}, err
	}
	c := n.holderFor(now, m, cmp.Or(n.jobs.primaryOf(m.Job), m.Primary))
	m.Bundle.Host = n.overlay.Describe(pilot).Name
	id, err := c.Hold(now, pilot, m, n.jobs.out.jobEffects())
	if ad := n.overlay.Board.Advert(m.Job); ad != nil && ad.Mandate != nil {
		// Report the results to the manager before the pilot leaves.
		n.jobs.applyAdvert(now, ad)
	}
	n.jobs.hosting.absorb(now)
	n.settle(now)
	return id, err
}

// holderFor returns the job in which this hub tracks the bundle of m. If the job is new, it follows primary.
func (n *Node) holderFor(now mono.Instant, m *wire.Handover, primary wire.NodeID) *hostedJob {
	c := n.jobs.hosting.job(m.Job)
	if c == nil {
		m.Primary = primary
		c = &hostedJob{Pilot: job.NewHolder(now, m), id: m.Job}
		n.jobs.hosting.jobs = append(n.jobs.hosting.jobs, c)
	}
	return c
}

// MayInherit reports whether a job is running, and its primary accepts results that it has not asked for.
func (n *Node) MayInherit(id wire.JobID) bool {
	ad := n.overlay.Board.Advert(id)
	return ad != nil && ad.Beat > 0
}

// Inherit is like [Node.Hold], for a bundle that a pilot gave to an earlier hub. Call [Node.ReportInherited] after the
// last one.
func (n *Node) Inherit(now mono.Instant, pilot wire.NodeID, m *wire.Handover) (wire.BundleID, error) {
	if !n.MayInherit(m.Job) {
		return wire.BundleID{}, job.ErrNotPrimary
	}
	// The pilot stands for the job's former primary, so that the next advert counts as a change of primary.
	return n.holderFor(now, m, pilot).Hold(now, pilot, m, n.jobs.out.jobEffects())
}

// ReportInherited reports the inherited bundles of a job to its primary, as work that was done for another primary.
func (n *Node) ReportInherited(now mono.Instant, id wire.JobID) {
	if ad := n.overlay.Board.Advert(id); ad != nil {
		n.jobs.applyAdvert(now, ad)
	}
	n.settle(now)
}
