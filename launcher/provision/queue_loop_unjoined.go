package provision

import (
	"context"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// handleUnjoined handles running jobs whose pilots have not connected. The arguments are the fields Late and Slow
// of [queue.Actions]. If some jobs are late, the slow ones wait until they are reported again.
func (l *queueLoop) handleUnjoined(late, slow []gat.JobID) {
	d := l.d
	switch {
	case l.route == routeInside: // the pilots wait for the launcher to connect
		for _, id := range late {
			for node := range l.queue.Pilots(id) {
				d.wg.Go(func() { d.connectInside(d.owner.life, id, node) })
			}
		}
	case len(late) > 0:
		d.owner.spawn(func(ctx context.Context) { d.handleLate(ctx, late) })
	case len(slow) > 0:
		reached := l.route == routeNetwork
		d.owner.spawn(func(ctx context.Context) { d.handleSlow(ctx, slow, reached) })
	}
}

// handleEnded handles jobs that have ended although the launcher has seen no pilot of theirs.
func (l *queueLoop) handleEnded(ids []gat.JobID) {
	if len(ids) == 0 {
		return
	}

	d := l.d
	d.requestCollect() // the pilots may have worked for a previous launcher

	// The pilots may have joined, worked and left while the launcher had no connection to the hub. If their jobs counted
	// as failures, an outage of the launcher's network could make it give up a site that works.
	if d.login.recentlyDisconnected() {
		l.queue.Drop(ids)
		d.nudge() // the queue may want to replace them
		return
	}

	// The jobs have not failed if fewer and larger pilots would have run. See TestPolicyOfNodesEnlargesPilots.
	wasOneTooMany := func(id gat.JobID) bool { return l.queue.Status(id).Exit == policy.ExitTooManyPilots }
	if slices.ContainsFunc(ids, wasOneTooMany) && l.requireLarge("the administrator limits the pilots on each node") {
		l.queue.Drop(ids)
		d.nudge()
		return
	}

	symptom := func(id gat.JobID) error { return fmt.Errorf("job %s ended before its pilot connected", id) }
	d.owner.spawn(func(ctx context.Context) { d.handleFailed(ctx, ids, symptom) })
}

// switchToInside makes the launcher connect to pilots by running commands inside their batch jobs, unless a pilot has
// reached the hub. The existing jobs cannot be reached that way, so they are cancelled and do not count as failures.
func (l *queueLoop) switchToInside() {
	if l.route != routeUntested {
		return
	}

	text := "the compute nodes cannot reach the head node, so pilots are resubmitted and reached through the scheduler"
	if !l.d.head.holdsResults() {
		text += "; " + noHubWarning
	}
	l.d.status.warnWithCode(record.WarnHubUnreachable, text)
	l.route = routeInside
	l.queue.Outdate()
	l.queue.SetJoin(insideConnectDelay)
}

// checkHubs replaces the queued jobs when all public hubs whose addresses they were given are gone. This
// happens with a cloud, whose next hub has a different address.
func (l *queueLoop) checkHubs() {
	d := l.d
	hubs := d.withPublicHubs(nil)
	allGone := len(l.hubs) > 0 && !slices.ContainsFunc(l.hubs, func(h string) bool { return slices.Contains(hubs, h) })
	if d.traits.NeedsPublicHub && allGone {
		l.queue.Outdate()
	}
	l.hubs = hubs
}
