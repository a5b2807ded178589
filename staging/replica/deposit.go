package replica

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	depotTimeout    = 5 * time.Second // timeout of a request about depots that transfers no files
	maxDepositPause = time.Second     // longest pause between two checkpoints that a program sends to its hub
)

// depositBackoff delays the next checkpoint for a hub that did not accept one.
var depositBackoff = backoff.Policy{First: time.Second, Max: time.Minute}

// isLauncherAway reports whether the launcher is silent, or another node manages the job in its place.
func (f *Follower) isLauncherAway() bool {
	_, replaced := f.Launcher()
	return replaced || f.node.IsLauncherSilent()
}

// cannotRelyOnLauncher reports whether the launcher is away, or cannot store the last checkpoint.
func (f *Follower) cannotRelyOnLauncher() bool { return f.toldToRetain || f.isLauncherAway() }

func (f *Follower) wakeDepositor() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// depositCheckpoints sends each newest checkpoint to the hub of this site, and to a hub that replaces it.
func (f *Follower) depositCheckpoints(ctx context.Context) {
	tick := time.NewTicker(liveness.Period)
	defer tick.Stop()
	for ctx.Err() == nil {
		began := time.Now()
		f.deposit(ctx)
		backoff.Sleep(ctx, min(10*time.Since(began), maxDepositPause)) // a program that saves continuously must not occupy the login node

		select {
		case <-f.changed:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// A depotUse records the outcome of sending one program's checkpoints to a hub.
type depotUse struct {
	hub       wire.NodeID // zero if the program has used none
	has       uint32      // number of the newest checkpoint that the hub has
	failures  int         // consecutive failures
	notBefore time.Time
}

// deposit makes sure that the newest checkpoint outlives this pilot, if the site has a place for it.
func (f *Follower) deposit(ctx context.Context) {
	m := f.latest.Load()
	if m == nil {
		return
	}
	f.sendToHub(ctx, m)
	f.updateRecords(ctx, m)
}

// sendToHub sends the checkpoint m to the hub of this site, if that hub lacks it.
func (f *Follower) sendToHub(ctx context.Context, m *wire.NewVersion) {
	hub := f.node.Hub()
	if hub.IsZero() {
		return
	}

	use := &f.deposited
	if use.hub != hub {
		*use = depotUse{hub: hub}
	}
	if use.has == m.Checkpoint || time.Now().Before(use.notBefore) {
		return
	}

	// Without this, no transfer would end while the program saves faster than the hub receives.
	unpin := f.node.pin(m.Version.Ticket)
	if unpin == nil {
		return
	}
	defer unpin()

	if err := f.depositAt(ctx, hub, m); err == nil {
		*use = depotUse{hub: hub, has: m.Checkpoint}
	} else {
		use.notBefore = time.Now().Add(depositBackoff.Delay(use.failures))
		use.failures++
	}
}

func (f *Follower) depositAt(ctx context.Context, hub wire.NodeID, m *wire.NewVersion) error {
	// Check first that the hub answers, because the transfer has a long timeout.
	d := &wire.Deposit{Job: f.Job, Checkpoint: wire.Checkpoint{Of: m.Of}}
	if _, err := f.node.Request(ctx, hub, d, depotTimeout); err != nil {
		return err
	}

	d.Checkpoint = checkpointOf(m)
	_, err := f.node.Request(ctx, hub, d, TransferTimeout)
	return err
}

func checkpointOf(m *wire.NewVersion) wire.Checkpoint {
	return wire.Checkpoint{Of: m.Of, Version: m.Version, Number: m.Checkpoint, Step: m.Step}
}

// withdraw asks the hub to delete the stored checkpoints of a program that succeeded. Many tasks may
// succeed while the launcher is disconnected, and their checkpoints would fill the hub's storage. A launcher that is
// connected orders the deletion itself, when it has the result.
func (f *Follower) withdraw(ctx context.Context) {
	if !f.deposited.hub.IsZero() && f.isLauncherAway() {
		m := &wire.Deposit{Job: f.Job, Checkpoint: wire.Checkpoint{Of: f.Of}, Done: true}
		f.node.call(ctx, f.deposited.hub, m, depotTimeout) //nolint:errcheck // otherwise the launcher orders the hub to drop them
	}
}
