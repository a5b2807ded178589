package replica

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file sends a follower's requests to the launcher.

// callBackoff paces repeated requests to the launcher.
var callBackoff = backoff.Policy{First: 100 * time.Millisecond, Max: 3 * time.Second}

// errLauncherOffline means that the launcher is disconnected and another node manages the job in its
// place.
var errLauncherOffline = errors.New("the launcher is disconnected")

// A retryMode says how long [Follower.callWithRetry] waits for a launcher that does not answer.
type retryMode int

const (
	// untilAnswered repeats a call until the launcher answers. It is for calls in the background of a running program.
	untilAnswered retryMode = iota

	// untilReplaced is like untilAnswered, but fails with [errLauncherOffline] when another node manages the job. It is for
	// the request of a checkpoint, which that node may be able to answer.
	untilReplaced

	// bestEffort gives up when a call fails. It is for calls that delay the start of a program or the report of its end,
	// which must not wait for a launcher that is asleep.
	bestEffort
)

// callWithRetry sends a message to the launcher, and repeats it while the launcher asks it to wait. The timeout applies
// to each call, and mode decides whether a failed call is repeated. It also returns when ctx ends, which happens at the
// latest when the job's lease expires. If the launcher refuses the message, it returns both the reply and an error.
func (f *Follower) callWithRetry(ctx context.Context, m wire.Message, timeout time.Duration, mode retryMode) (*wire.VersionReply, error) {
	// A launcher that has just taken over refuses an attempt until it has learned that this node runs it. If that
	// refusal were final, a start would fail, or a task would drop the checkpoint that it has announced.
	// See TestTaskRepeatsAnnouncementToNewLauncher.
	awaitsRejoin := mode == untilReplaced || (mode == untilAnswered && f.Task)
	var unknownSince time.Time // when the launcher first replied that the attempt is unknown

	for pause := callBackoff.First; ; pause = callBackoff.Next(pause) {
		_, offline := f.Launcher()
		if offline && mode == untilReplaced {
			return nil, errLauncherOffline
		}

		reply, err := f.call(ctx, m, timeout)
		isUnknown := err == nil && reply.Unknown
		if isUnknown && unknownSince.IsZero() {
			unknownSince = time.Now()
		}
		mayBecomeKnown := isUnknown && awaitsRejoin && time.Since(unknownSince) < rejoinTime

		switch {
		case err != nil:
			if mode == bestEffort {
				return reply, err
			}
		case mayBecomeKnown:
			// Ask again after the pause.
		case reply.Error != "":
			return reply, errors.New(reply.Error)
		case !reply.Wait:
			return reply, nil
		}

		if !backoff.Sleep(ctx, pause+f.pollDelay()) {
			return nil, context.Cause(ctx)
		}
	}
}

// call sends a message to the current launcher. It gives up if another node takes the launcher's place. Otherwise a call
// to a launcher that is gone could last for its whole timeout, which is hours for a transfer.
func (f *Follower) call(ctx context.Context, m wire.Message, timeout time.Duration) (*wire.VersionReply, error) {
	to, wasOffline := f.Launcher()
	isReplaced := func() bool {
		current, offline := f.Launcher()
		wentOffline := offline && !wasOffline
		return current != to || wentOffline
	}

	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		for backoff.Sleep(ctx, time.Second) {
			if isReplaced() {
				cancel()
			}
		}
	})

	return f.node.call(ctx, to, m, timeout)
}

// pollDelay returns the extra pause that limits the repeated calls of all workers together to a few
// hundred per second.
func (f *Follower) pollDelay() time.Duration { return time.Duration(f.Workers) * 3 * time.Millisecond }

// warning returns the message that shows the user an error about a flag.
func (f *Follower) warning(flag string, err error) *wire.NewVersion {
	return &wire.NewVersion{Job: f.Job, Of: f.Of, Warning: wire.Text(flag + ": " + err.Error())}
}

// announce announces a checkpoint or a warning to the launcher, and returns the reply, or nil. It drops a
// checkpoint that the launcher refuses. Once the launcher has accepted a checkpoint, it decides when that is dropped.
func (f *Follower) announce(ctx context.Context, m *wire.NewVersion, timeout time.Duration, mode retryMode) *wire.VersionReply {
	reply, err := f.callWithRetry(ctx, m, timeout, mode)
	isRefused := reply != nil && err != nil
	if isRefused {
		f.node.Drop(m.Version.Ticket)
	}
	return reply
}
