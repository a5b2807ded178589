package provision

import (
	"context"
	"iter"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func (d *queueDriver) pilotUp(p wire.Peer) {
	d.mu.Lock()
	d.joined++
	d.mu.Unlock()
	if err := d.caches.add(p.Name); err != nil {
		d.log.Warn("cannot record the cache of a node", "node", p.Name, "error", err)
	}
	if !d.config.Kind.Containers { // the files of a container are removed with it
		if err := d.nodeFiles.add(p); err != nil {
			d.log.Warn("cannot record the files of a node", "node", p.Name, "error", err)
		}
	}
	d.call(func(l *queueLoop) { l.pilotUp(p) })
}

func (d *queueDriver) pilotDown(p wire.Peer, reason wire.Reason) {
	d.requestCollect()

	cancelled := false
	d.call(func(l *queueLoop) { cancelled = l.resized != nil && l.queue.Dropped(gat.JobID(p.Job)) })
	hasUsedItsTime := reason.Code == wire.ReasonWalltime
	expected := cancelled || reason.Code == wire.ReasonNoWork || d.leftIdle(reason)
	expected = expected || hasUsedItsTime
	if d.needed() && !expected {
		text := goneText(p, reason)
		if timedOut(reason) {
			text += "; its program may still be running until the scheduler has ended its job"
		}
		d.goneWarnings.warn(d.status, d.log, "", text)
	}
	d.call(func(l *queueLoop) { l.pilotDown(p, reason) })
}

func (d *queueDriver) watchPilot(ctx context.Context, p wire.Peer) iter.Seq2[gat.JobStatus, error] {
	id := gat.JobID(p.Job)
	if id == "" {
		return noStatuses
	}

	// A launcher that has taken over adopts its predecessor's jobs only when it needs more pilots.
	isOurs := func() (known bool) {
		d.call(func(l *queueLoop) { known = l.queue.Knows(id) })
		return known || d.earlier != nil
	}

	return func(yield func(gat.JobStatus, error) bool) {
		for !isOurs() { // the hub may have submitted the job; see TestHubsPilotIsSuspended
			if !backoff.Sleep(ctx, tickInterval) {
				return
			}
		}
		d.login.PollSoon()
		d.login.Watch(ctx, id)(yield)
	}
}

func (d *queueDriver) pilotDenied(_ wire.Peer, err error) { d.handleDenied(err) }

// handleDenied makes the site fail after a compute node could not run a pilot, because the next batch job
// would fail the same way. It does nothing while other nodes run pilots.
func (d *queueDriver) handleDenied(err error) {
	alone := false
	d.call(func(l *queueLoop) { alone = l.queue.Counts().Up == 0 })
	if alone {
		d.giveUp(err)
	}
}

// hostName returns the name of a compute node. The launcher has no login there.
func (d *queueDriver) hostName(p wire.Peer) (name string, cleaned bool) { return p.Name, false }
