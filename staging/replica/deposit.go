package replica

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	depotTimeout    = 5 * time.Second // timeout of a request about depots that transfers no files
	depotRetryDelay = time.Minute     // delay before retrying a hub that did not accept a checkpoint for storage
)

// isLauncherAway reports whether the launcher is silent, or another node manages the job in its place.
func (f *Follower) isLauncherAway() bool {
	_, replaced := f.Launcher()
	return replaced || f.node.IsLauncherSilent()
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
	hub    wire.NodeID // zero if the program has used none
	has    uint32      // number of the newest checkpoint that the hub has
	failed time.Time
}

// deposit sends the newest checkpoint to the hub of this site, if that hub lacks it.
func (f *Follower) deposit(ctx context.Context) {
	m, hub, use := f.latest.Load(), f.node.Hub(), &f.deposited
	if m == nil || hub.IsZero() {
		return
	}
	if use.hub != hub {
		*use = depotUse{hub: hub}
	}
	if use.has == m.Checkpoint || time.Since(use.failed) < depotRetryDelay {
		return
	}

	err := f.depositAt(ctx, hub, m)
	replaced := f.node.Held(m.Version.Ticket) == nil // by newer checkpoints, which is not the hub's fault
	if err == nil {
		use.has = m.Checkpoint
	} else if ctx.Err() == nil && !replaced {
		use.failed = time.Now()
	}
}

func (f *Follower) depositAt(ctx context.Context, hub wire.NodeID, m *wire.NewVersion) error {
	// Check first that the hub answers, because the transfer has a long timeout.
	d := &wire.Deposit{Job: f.Job, Checkpoint: wire.Checkpoint{Of: m.Of}}
	if _, err := f.node.Request(ctx, hub, d, depotTimeout); err != nil {
		return err
	}

	d.Checkpoint = wire.Checkpoint{Of: m.Of, Version: m.Version, Number: m.Checkpoint, Step: m.Step}
	_, err := f.node.Request(ctx, hub, d, TransferTimeout)
	return err
}

// withdraw asks the hub to delete the stored checkpoints of a program that succeeded. Many tasks may
// succeed while the launcher is disconnected, and their checkpoints would fill the hub's storage.
func (f *Follower) withdraw(ctx context.Context) {
	if !f.deposited.hub.IsZero() {
		m := &wire.Deposit{Job: f.Job, Checkpoint: wire.Checkpoint{Of: f.Of}, Done: true}
		f.node.call(ctx, f.deposited.hub, m, depotTimeout) //nolint:errcheck // otherwise the launcher orders the hub to drop them
	}
}
