package core

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// ErrNotSitePilot is returned by a hub for results from a node that is not a pilot of the hub's site.
var ErrNotSitePilot = errors.New("the hub accepts results only from pilots of this site")

// handOver transfers the results that the launcher has not collected to the site's hub, while this pilot
// is leaving.
func (x *leaving) handOver(now time.Duration) {
	x.handOverAt = 0
	hub := x.jobs.resultsHub()
	if hub.IsZero() || now >= x.until {
		return
	}
	for _, c := range slices.Clone(x.jobs.hosted) {
		pause := x.pause
		if x.orphaned(c) {
			pause = 1 // the launcher will not collect the results itself
		}
		if pause != 0 && !c.Closing() {
			if at := c.HandOver(now, pause, hub, x.jobs.jobEffects()); at != 0 && (x.handOverAt == 0 || at < x.handOverAt) {
				x.handOverAt = at
			}
			x.jobs.absorb(now)
		}
	}
}

// WorkerHanded reports that the hub has stored a worker's results after a [Handover].
func (n *Node) WorkerHanded(now time.Duration, key wire.Key) {
	if c := n.jobs.hostedJob(key.Job); c != nil {
		c.WorkerHanded(key)
	}
	n.settle(now)
}

// MayHold returns an error if this hub does not accept the results that a pilot wants to hand over.
func (n *Node) MayHold(pilot wire.NodeID, m *wire.Handover) error {
	l, leader := n.overlay.Link(pilot), n.jobs.primaryOf(m.Job)
	switch {
	case n.overlay.Config.Role != wire.RoleHub || !n.exit.reason.IsZero():
		return errors.New("this node is not a hub, or is leaving, and cannot store results")
	case l == nil || l.Peer.Role != wire.RolePilot || l.Peer.Site != n.overlay.Config.Site:
		return ErrNotSitePilot
	case n.overlay.Board.Closed(m.Job, m.Primary) || !leader.IsZero() && leader != m.Primary && m.Bundle == nil: // a sweep may have a different launcher by now
		return job.ErrNotPrimary
	}
	return nil
}

// MayRetain returns an error if the node from is not allowed to ask this node to store result files
// permanently at the site. On a pilot in a batch job, it returns the hub that must store the files, and
// permits that hub to fetch them.
func (n *Node) MayRetain(from wire.NodeID, m *wire.Retain) (hub wire.NodeID, err error) {
	if from != m.Primary {
		return hub, n.MayHold(from, &wire.Handover{Job: m.Job, Primary: m.Primary})
	}
	c := n.jobs.hostedJob(m.Job)
	if c == nil || c.Launcher() != from || c.Closing() {
		return hub, job.ErrNotPrimary
	}
	if n.overlay.Config.Job != "" {
		hub = n.jobs.resultsHub()
	}
	if !hub.IsZero() {
		c.AllowReader(hub)
	}
	return hub, nil
}

// Hold records that this hub has stored all results of a worker, which it received from a leaving pilot.
// The hub reports the worker to the job's managing node, which collects the results from the hub. A
// [Discard] effect eventually releases the results.
func (n *Node) Hold(now time.Duration, pilot wire.NodeID, m *wire.Handover) error {
	return n.holderFor(now, pilot, m, func(c *hostedJob) error { return c.HoldWorker(now, pilot, m, n.jobs.jobEffects()) })
}

// HoldTasks is like [Node.Hold] for a bundle, which holds the results of several tasks of a sweep. It
// returns the bundle's number on this hub. The bundle is released by a [BundleAck] with that number or a
// later one, or when the job is dropped.
func (n *Node) HoldTasks(now time.Duration, pilot wire.NodeID, m *wire.Handover) (seq uint64, err error) {
	err = n.holderFor(now, pilot, m, func(c *hostedJob) error {
		m.Bundle.Host = n.overlay.Describe(pilot).Name
		seq, err = c.HoldTasks(now, pilot, m, n.jobs.jobEffects())
		if ad := n.overlay.Board.Advert(m.Job); ad != nil && ad.Primary == n.overlay.Config.ID {
			// This hub manages the sweep itself, so report the results locally before the pilot leaves.
			n.jobs.applyAdvert(now, ad)
		}
		return err
	})
	return seq, err
}

func (n *Node) holderFor(now time.Duration, pilot wire.NodeID, m *wire.Handover, take func(c *hostedJob) error) error {
	if err := n.MayHold(pilot, m); err != nil {
		return err
	}
	c := n.jobs.hostedJob(m.Job)
	if c == nil {
		m.Primary = cmp.Or(n.jobs.primaryOf(m.Job), m.Primary)
		c = &hostedJob{Pilot: job.NewHolder(now, m), id: m.Job}
		n.jobs.hosted = append(n.jobs.hosted, c)
	}
	err := take(c)
	n.jobs.absorb(now)
	n.settle(now)
	return err
}
