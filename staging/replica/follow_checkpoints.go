package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// This file takes the checkpoints of a running program, and announces them to the launcher.

// announceOlder empties the queue of an ended program. It announces all entries except the newest checkpoint.
func (f *Follower) announceOlder(ctx context.Context) {
	for len(f.waiting) > 0 {
		m := <-f.waiting
		if m != f.newest {
			f.announce(ctx, m, finalCallTimeout, bestEffort)
		}
	}
}

// announceLast announces the newest checkpoint as the attempt's last, even if the launcher knows it already. The launcher
// then asks the pilot to wait until the checkpoint is on its disk; see TestLastCheckpointWaitsForDisk. The result is nil
// if the launcher did not answer.
func (f *Follower) announceLast(ctx context.Context) *wire.VersionReply {
	// Close drops an unconfirmed checkpoint, but the launcher may now accept this one.
	if f.unconfirmed == f.newest.Version.Ticket {
		f.unconfirmed = wire.Ticket{}
	}

	f.newest.Last = true
	return f.announce(ctx, f.newest, finalCallTimeout, bestEffort)
}

// takeCheckpoints queues each checkpoint that the program completes, until ctx ends.
func (f *Follower) takeCheckpoints(ctx context.Context) {
	for {
		f.checkpoints.Wait(ctx)
		if ctx.Err() != nil {
			return
		}

		began := time.Now()
		v, err := f.checkpoints.Take(ctx, began)
		f.queue(ctx, v, err)

		pause := takePause
		if v == nil { // no new checkpoint: pause longer, so that checking uses only a small share of a core
			pause = min(max(pause, 10*time.Since(began)), callBackoff.Max)
		}
		f.checkpoints.Pause(ctx, pause)
	}
}

// queue handles the result of taking a checkpoint. It queues v for announcement to the launcher, and offers it to the
// hub. If the queue is full, its oldest entry is dropped. If v is nil, it queues a warning about err instead, if any.
func (f *Follower) queue(ctx context.Context, v *snapshot.Version, err error) {
	if v == nil {
		hasFailed := err != nil && ctx.Err() == nil
		if hasFailed && len(f.waiting) == 0 { // a warning never displaces a checkpoint
			f.waiting <- f.warning("--checkpoint", err)
		}
		return
	}

	f.count++
	f.newest = &wire.NewVersion{
		Job:        f.Job,
		Of:         f.Of,
		Checkpoint: f.count,
		Step:       snapshot.StepOf(context.WithoutCancel(ctx), v),
		Version:    f.node.Hold(v),
	}
	if f.newest.Step == wire.NoStep && v.Find(snapshot.MarkerName) != nil {
		f.newest.Warning = "--checkpoint: the marker file does not contain an integer, so the checkpoint has no step number"
	}

	if !f.warnedOfLink && f.newest.Warning == "" {
		f.newest.Warning = missingDirWarning(f.checkpoints, v)
		f.warnedOfLink = f.newest.Warning != ""
	}

	f.latest.Store(new(*f.newest))
	f.wakeDepositor()

	if len(f.waiting) == maxWaiting {
		select {
		case old := <-f.waiting:
			f.node.Drop(old.Version.Ticket)
		default:
			// announceCheckpoints has emptied the queue meanwhile.
		}
	}
	f.waiting <- f.newest // cannot block: there is no other sender
}

// missingDirWarning returns the warning about a checkpoint that has a link to a directory but not that directory, or "".
func missingDirWarning(checkpoints *snapshot.Checkpoints, v *snapshot.Version) string {
	link, dir := checkpoints.MissingDir(v)
	if link == "" {
		return ""
	}
	text := fmt.Sprintf("--checkpoint: the link %.200q leads to the directory %.200q, which no pattern matches, so a restart may lack it", link, dir)
	return wire.Text(hint.Add(text, "add a --checkpoint pattern for that directory"))
}

// announceCheckpoints reports each new checkpoint to the launcher. If another launcher takes over the job,
// it reports the newest checkpoint again.
func (f *Follower) announceCheckpoints(ctx context.Context) {
	tick := time.NewTicker(liveness.Period)
	defer tick.Stop()
	launcher, _ := f.Launcher()
	for ctx.Err() == nil {
		select {
		case m := <-f.waiting:
			if f.announce(ctx, m, callTimeout, untilAnswered) == nil {
				f.unconfirmed = m.Version.Ticket
			}
		case <-tick.C:
			current, _ := f.Launcher()
			if m := f.latest.Load(); m != nil && current != launcher {
				f.announce(ctx, m, callTimeout, untilAnswered)
			}
			launcher = current
		case <-ctx.Done():
			// The loop ends.
		}
	}
}
