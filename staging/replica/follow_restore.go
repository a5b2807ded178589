package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// This file finds the newest checkpoint of a program, and restores it before the program starts.

// ErrNeedsLauncher means that a task may have a checkpoint that only the launcher can find, and the launcher is away.
var ErrNeedsLauncher = errors.New("only the launcher can find the newest checkpoint")

// ErrAttemptReused means that a task's checkpoint was written by an attempt whose number is not lower than this one's.
// A later attempt can start from it.
var ErrAttemptReused = errors.New("the number of the attempt has been used before")

// findCheckpoint asks the launcher which checkpoint the attempt starts from.
//
// While the launcher is away, a task asks its manager. A worker gets [errLauncherOffline] if its directory already has the
// newest state, and otherwise waits for the launcher. Neither starts on a guess: it would begin with an older state, and
// its next checkpoint would replace the newest one. See TestLostWorkerKeepsNewestCheckpoint.
func (f *Follower) findCheckpoint(ctx context.Context, wanted *wire.CheckpointWanted) (*wire.VersionReply, error) {
	for {
		reply, err := f.callWithRetry(ctx, wanted, callTimeout, untilReplaced)
		if !errors.Is(err, errLauncherOffline) {
			return reply, err
		}

		switch {
		case f.Task:
			// A task that cannot start returns its error, so that it does not occupy a slot all night.
			// See TestOnlyCheckpointedTaskWaitsWithoutHub.
			reply, err = f.askManager(ctx, wanted)
			cannotStart := errors.Is(err, ErrNeedsLauncher) || errors.Is(err, ErrAttemptReused)
			if err == nil || cannotStart {
				return reply, err
			}
		case f.Carried || f.isFirstStart(ctx, wanted):
			// Without this, a worker that outlasts its pilot would stand still until the launcher returns.
			// See TestCheckpointsOutlastWalltimeAtNight.
			return nil, errLauncherOffline
		}

		if !backoff.Sleep(ctx, callBackoff.Max) {
			return nil, context.Cause(ctx)
		}
	}
}

// isFirstStart reports whether neither the manager nor this site's hub knows of an earlier attempt of a worker. It
// reports false if the hub does not answer.
func (f *Follower) isFirstStart(ctx context.Context, wanted *wire.CheckpointWanted) bool {
	if f.Of.Attempt > 1 {
		return false
	}
	hub := f.node.Hub()
	if hub.IsZero() {
		return f.Of.Attempt == 1
	}

	reply, err := f.node.call(ctx, hub, wanted, callTimeout)
	return err == nil && !reply.Wait
}

// askManager asks the manager of a sweep for a task's checkpoint. Only a hub can know it. If the manager is a pilot,
// a task starts only if it has no checkpoint. After an error other than [ErrNeedsLauncher] or [ErrAttemptReused], the caller
// should try again.
func (f *Follower) askManager(ctx context.Context, wanted *wire.CheckpointWanted) (*wire.VersionReply, error) {
	manager := f.Manager()
	launcher, _ := f.Launcher()
	if manager == launcher {
		return nil, errors.New("the launcher has returned")
	}
	hasNobodyToAsk := manager.IsZero() || manager == f.node.Endpoint.ID()
	if hasNobodyToAsk {
		return f.startWithoutHub(ctx)
	}

	reply, err := f.node.call(ctx, manager, wanted, callTimeout)
	switch {
	case err != nil:
		return nil, err
	case reply.Error != "": // the manager has no depot for this job and site
		return f.startWithoutHub(ctx)
	case reply.Reused:
		return nil, ErrAttemptReused
	case reply.Wait: // a newer checkpoint may exist elsewhere; see TestDepotResumes
		return nil, ErrNeedsLauncher
	}

	hasCheckpoint := !reply.Version.Root.IsZero()
	if hasCheckpoint {
		reply.From = []wire.Address{{ID: manager}}
		f.deposited.hub = manager // for withdraw, even if this attempt takes no checkpoint
	}
	return reply, nil
}

// restore puts the checkpoint that the attempt starts from into its directory. If a checkpoint cannot be downloaded, it
// reports that with its next request, so that it can get another one. It gives up after maxRestores such failures.
func (f *Follower) restore(ctx context.Context) error {
	// Put the files that an earlier attempt left here into the store, so that they are not downloaded.
	saved, _ := f.checkpoints.TakeAll(ctx)
	defer saved.Release()

	filter := snapshot.Filter{Allows: snapshot.InCheckpoint(f.checkpoints.Globs)}
	wanted := &wire.CheckpointWanted{Job: f.Job, Of: f.Of}
	var fetchErr error
	for failures := 0; failures < maxRestores; {
		reply, err := f.findCheckpoint(ctx, wanted)
		if errors.Is(err, errLauncherOffline) {
			return nil // the directory already has the newest checkpoint, if there is one
		}
		if err != nil {
			return errors.Join(err, fetchErr)
		}

		var v *snapshot.Version
		v, fetchErr = f.fetchCheckpoint(ctx, reply, filter)
		switch {
		case fetchErr == nil:
			return f.startFrom(ctx, v, reply.SameSite)
		case errors.Is(fetchErr, snapshot.ErrStore):
			return fetchErr // the fault is on this node, so another checkpoint would not help
		case errors.Is(fetchErr, staging.ErrStalled):
			// Ask again, and report no failure. A holder that is only paused still has the checkpoint. If that counted as
			// lost, the program would start from an older one.
		default:
			wanted.Failed = reply.Version.Ticket
			failures++
		}
	}
	return fetchErr
}

// fetchCheckpoint downloads the checkpoint that a reply names. If the reply names none, it returns an empty version.
func (f *Follower) fetchCheckpoint(ctx context.Context, reply *wire.VersionReply, filter snapshot.Filter) (*snapshot.Version, error) {
	if reply.Version.Root.IsZero() {
		return snapshot.New(f.node.Store), nil
	}
	return f.node.Fetch(ctx, reply.Version, reply.From, filter)
}

// startFrom writes the checkpoint v into the program's directory, and releases it. Only a checkpoint that was written at
// the same site may replace inputs. Otherwise one site could change the program that runs at another.
// See TestRestoreHostileCheckpoint.
func (f *Follower) startFrom(ctx context.Context, v *snapshot.Version, sameSite bool) error {
	skipped, err := f.checkpoints.Restore(ctx, v, sameSite)
	f.resumed = len(v.Files) > 0
	v.Release()

	f.warnOfSkipped(ctx, skipped.Inputs, "a checkpoint from another site does not replace the job's inputs, so the program starts with the original")
	f.warnOfSkipped(ctx, skipped.Links, "links that point outside the worker's directory, and files below links, are not restored, so the program starts without")
	return err
}

// warnOfSkipped warns the user about entries of a checkpoint that were not restored, if there are any.
func (f *Follower) warnOfSkipped(ctx context.Context, names []string, why string) {
	if len(names) == 0 {
		return
	}
	err := fmt.Errorf("%s %s", why, strings.Join(names, ", "))
	f.announce(ctx, f.warning("--checkpoint", err), finalCallTimeout, bestEffort)
}
