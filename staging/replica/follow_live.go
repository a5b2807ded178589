package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// This file sends the files of a running program that are not checkpoints.

// watchOtherFiles watches the files that match --live, and the result files that are not part of the
// checkpoint.
func watchOtherFiles(ctx context.Context, cfg snapshot.Config, p Program) (*snapshot.Live, error) {
	matches, err := snapshot.PreviewFilter(p.Live, p.Outputs, p.Checkpoint)
	if err != nil {
		return nil, err
	}
	if cfg.Globs, err = glob.ParseList(slices.Concat(p.Live, p.Outputs)); err != nil {
		return nil, err
	}
	return snapshot.NewFinal(ctx, cfg, matches)
}

// sendOtherFiles sends the launcher the files of an ended program that a restart from its checkpoint would
// lose. They are sent as a last update of the --live files. It does not wait for a launcher that is
// disconnected.
func (f *Follower) sendOtherFiles(ctx context.Context) {
	if f.isLauncherAway() {
		return
	}
	v, err := f.otherFiles.TakeAll(ctx)
	if v != nil {
		m := &wire.NewVersion{Job: f.Job, Of: f.Of, Version: f.node.Hold(v), Blobs: v.Blobs(ctx, maxInline)}
		defer f.node.Drop(m.Version.Ticket)
		_, err = f.callWithRetry(ctx, m, finalCheckpointTimeout, bestEffort)
	}
	if err != nil {
		err = fmt.Errorf("cannot save the files of attempt %d that are outside the checkpoint: %w", f.Of.Attempt, err)
		f.announce(context.WithoutCancel(ctx), f.warning("--checkpoint", err), finalCallTimeout, bestEffort)
	}
}

// sendLive sends updates of the files that match --live to the launcher, one at a time, until ctx ends. A slow link
// results in fewer updates and does not block the program.
func (f *Follower) sendLive(ctx context.Context) {
	// An empty version makes the launcher remove the files of the previous attempt.
	if f.Of.Attempt > 1 {
		empty := snapshot.New(f.node.Store)
		if err := empty.Seal(); err == nil {
			f.sendUpdate(ctx, empty) //nolint:errcheck // any later version removes those files, too
		}
	}

	turn := time.Duration(f.Workers) * time.Second / liveRate // the interval at which all workers together reach liveRate
	launcher, _ := f.Launcher()
	pause := minLiveInterval + rand.N(turn+1) // add jitter, so that workers that start together do not all call at once
	failures := 0
	for backoff.Sleep(ctx, pause) {
		// A launcher that has taken over the job has none of the --live files.
		if current, _ := f.Launcher(); current != launcher {
			launcher = current
			f.live.ResendAll()
		}

		began := time.Now()
		v, err := f.live.Take(ctx, began)
		pause = max(minLiveInterval, 2*time.Since(began)) // spend at most a third of the time on reading files

		switch {
		case err != nil:
			f.announce(ctx, f.warning("--live", err), callTimeout, untilAnswered)
		case v != nil:
			err = f.sendUpdate(ctx, v)
			if err != nil {
				f.live.ResendAll()
			}
			pause = max(pause, turn)
		}

		if err != nil {
			pause = backoff.Policy{First: pause, Max: 64 * pause}.Delay(failures)
			failures++
			continue
		}
		failures = 0
		f.live.Wait(ctx)
	}
}

// sendUpdate offers the launcher a version of the --live files, and holds it until the launcher has answered.
func (f *Follower) sendUpdate(ctx context.Context, v *snapshot.Version) error {
	m := &wire.NewVersion{Job: f.Job, Of: f.Of, Version: f.node.Hold(v), Blobs: v.Blobs(ctx, maxInline)}
	defer f.node.Drop(m.Version.Ticket)

	_, err := f.callWithRetry(ctx, m, TransferTimeout, untilAnswered)
	return err
}
