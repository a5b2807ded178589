package replica

import (
	"context"
	"maps"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	depotTimeout    = 5 * time.Second // timeout of a request about depots that transfers no files
	depotRetryDelay = time.Minute     // delay before retrying a hub that did not accept a checkpoint for storage
	ownDepotTTL     = 24 * time.Hour  // how long an ownDepot is stored after the last request for it
)

// depotBackoff paces the requests for a job's depot, which changes if the site's hub is replaced.
var depotBackoff = backoff.Policy{First: liveness.Period, Max: time.Minute}

// An ownDepot is the hub that stores a job's checkpoints from this node while the launcher is silent. Each
// [Follower] of the job uses the same one.
type ownDepot struct {
	depot *wire.Depot // nil if the launcher has named none
	asked time.Time
	pause time.Duration // time from the latest request to the next
}

// updateDepot applies change to the job's ownDepot, and returns the depot.
func (f *Follower) updateDepot(change func(*ownDepot)) *wire.Depot {
	n := f.node
	n.mu.Lock()
	defer n.mu.Unlock()
	own, known := n.ownDepots[f.Job]
	if !known {
		maps.DeleteFunc(n.ownDepots, func(_ wire.JobID, old ownDepot) bool { return time.Since(old.asked) > ownDepotTTL })
	}
	change(&own)
	n.ownDepots[f.Job] = own
	return own.depot
}

func (f *Follower) depot() *wire.Depot { return f.updateDepot(func(*ownDepot) {}) }

// isLauncherAway reports whether the launcher is silent, or another node manages the job in its place.
func (f *Follower) isLauncherAway() bool {
	_, replaced := f.Launcher()
	return replaced || f.node.IsLauncherSilent()
}

// refreshDepot asks the launcher which hub stores checkpoints, if that is due. Tasks may be many and short,
// so all programs of a job on this node share the requests.
func (f *Follower) refreshDepot(ctx context.Context) {
	due := false
	f.updateDepot(func(own *ownDepot) {
		due = time.Since(own.asked) >= own.pause+f.pollDelay()
		if due {
			own.asked, own.pause = time.Now(), depotBackoff.Next(own.pause)
		}
	})
	if !due {
		return
	}

	reply, err := f.call(ctx, &wire.DepotWanted{Job: f.Job, Of: f.Of}, depotTimeout)
	f.updateDepot(func(own *ownDepot) {
		if err == nil && reply.Depot != nil {
			own.depot = reply.Depot
		} else if ctx.Err() != nil {
			own.pause = 0 // the program has ended, so the next one must ask
		}
	})
}

func (f *Follower) wakeDepositor() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// depositWhileOffline sends the newest checkpoint to the depot whenever the launcher is away.
func (f *Follower) depositWhileOffline(ctx context.Context) {
	tick := time.NewTicker(liveness.Period)
	defer tick.Stop()
	for ctx.Err() == nil {
		if f.isLauncherAway() {
			f.deposit(ctx)
		} else {
			f.refreshDepot(ctx)
		}

		select {
		case <-f.changed:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// A depotUse records the outcome of sending one program's checkpoints to a hub.
type depotUse struct {
	hub    wire.NodeID
	has    uint32 // number of the newest checkpoint that the hub has
	failed time.Time
}

// deposit sends the newest checkpoint to the hub that the launcher has named, if that hub lacks it.
func (f *Follower) deposit(ctx context.Context) {
	m, depot, use := f.latest.Load(), f.depot(), &f.deposited
	if m == nil || depot == nil {
		return
	}
	if use.hub != depot.Hub.ID {
		*use = depotUse{hub: depot.Hub.ID}
	}
	if use.has == m.Checkpoint || time.Since(use.failed) < depotRetryDelay {
		return
	}

	err := f.depositAt(ctx, depot, m)
	replaced := f.node.Held(m.Version.Ticket) == nil // by newer checkpoints, which is not the hub's fault
	if err == nil {
		use.has = m.Checkpoint
	} else if ctx.Err() == nil && !replaced {
		use.failed = time.Now()
	}
}

func (f *Follower) depositAt(ctx context.Context, depot *wire.Depot, m *wire.NewVersion) error {
	hub := depot.Hub
	if len(hub.Hubs) > 0 {
		f.node.Endpoint.SetHubs(hub.ID, hub.Hubs)
	}

	// Check first that the hub answers, because the transfer has a long timeout.
	d := &wire.Deposit{Depot: depot.Ticket, Relays: depot.Relays}
	if _, err := f.node.Request(ctx, hub.ID, d, depotTimeout); err != nil {
		return err
	}

	d.Checkpoint = wire.Checkpoint{Of: m.Of, Version: m.Version, Number: m.Checkpoint, Step: m.Step}
	_, err := f.node.Request(ctx, hub.ID, d, TransferTimeout)
	return err
}

// withdraw asks the hub to delete the stored checkpoints of a program that succeeded. Many tasks may
// succeed while the launcher is disconnected, and their checkpoints would fill the hub's storage.
func (f *Follower) withdraw(ctx context.Context) {
	if f.deposited.has > 0 {
		m := &wire.Deposit{Depot: f.depot().Ticket, Checkpoint: wire.Checkpoint{Of: f.Of}, Done: true}
		f.node.call(ctx, f.deposited.hub, m, depotTimeout) //nolint:errcheck // otherwise the launcher orders the hub to drop them
	}
}
