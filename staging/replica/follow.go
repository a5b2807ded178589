package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

const (
	minLiveInterval        = time.Second           // shortest interval between two updates of the files that match --live
	liveRate               = 1250                  // updates of --live files per second from all workers together: with 10,000 workers, each sends every 8 s
	takePause              = 20 * time.Millisecond // shortest interval between checks for a new checkpoint
	callTimeout            = 30 * time.Second      // timeout of a call that transfers no files
	finalCallTimeout       = 5 * time.Second       // the same for a call that delays the program's start or its results
	finalCheckpointTimeout = 5 * time.Minute       // timeout for the last checkpoint to be stored safely
	rejoinTime             = 15 * time.Second      // how long to allow a launcher that has taken over a sweep to learn which tasks run on this node
	maxWaiting             = 2                     // maximum number of checkpoints that wait to be announced to the launcher
	maxRestores            = 4                     // maximum number of checkpoints that one attempt tries to restore before it fails
)

// callBackoff paces repeated requests to the launcher.
var callBackoff = backoff.Policy{First: 100 * time.Millisecond, Max: 3 * time.Second}

// A Program describes one attempt of a worker or task whose files a [Follower] sends.
type Program struct {
	Job        wire.JobID
	Of         wire.Attempt
	Workers    int  // number of workers in the job
	Task       bool // the program is a task of a sweep
	Resume     bool // try to restore a checkpoint even in the first attempt
	Carried    bool // Dir has the files with which the previous attempt has stopped
	Dir        string
	Overlayfs  *snapshot.Overlayfs // nil unless Dir is in the upper layer of overlayfs
	Aliases    []string            // see [snapshot.Config]
	Umask      disk.Umask
	Live       []string // globs of the files that are copied to the launcher while the program runs (--live)
	Checkpoint []string
	Outputs    []string // globs of the result files; empty means all files
	// Launcher returns the job's launcher, which changes when another launcher takes over a sweep. Its
	// second result is true while another node manages the job because the launcher is disconnected.
	// Launcher is called from several goroutines.
	Launcher func() (id wire.NodeID, offline bool)
	// Manager returns the node that manages a sweep while the launcher is disconnected.
	Manager func() wire.NodeID
	// Processes returns the program's process IDs; see [snapshot.Config.Processes].
	Processes func() []int
	// Poll disables inotify.
	Poll bool
}

// A Follower sends a running program's checkpoints and its files that match --live to other nodes. Its
// methods must be called in the order Start, End, Complete, Finish, Close. They do nothing on a nil
// Follower.
type Follower struct {
	Program
	node        *Node
	live        *snapshot.Live        // captures the files that match --live; nil if there are no such globs
	checkpoints *snapshot.Checkpoints // nil if the program has no checkpoint globs
	otherFiles  *snapshot.Live        // captures the result files and --live files that a restart from a checkpoint would lose; nil if the program has no checkpoint globs

	stop        context.CancelFunc
	running     sync.WaitGroup
	waiting     chan *wire.NewVersion // checkpoints and warnings to announce to the launcher
	newest      *wire.NewVersion      // the newest checkpoint
	unconfirmed wire.Ticket           // ID of a checkpoint whose announcement the launcher did not answer
	count       uint32                // number of checkpoints that this attempt has taken
	resumed     bool                  // the program started from a checkpoint
	ending      ending                // set by End

	launcherHasLast bool // the launcher has answered [Follower.announceLast], and has the checkpoint or has refused it
	toldToRetain    bool // it has answered with [wire.VersionReply.Retain] instead
	warnedOfLink    bool // the user has got a [missingDirWarning]

	latest    atomic.Pointer[wire.NewVersion] // the newest checkpoint, copied for use by other goroutines
	changed   chan struct{}                   // signals that a checkpoint may need to be sent to the hub; capacity 1
	deposited depotUse
	records   pilotRecords
}

// An ending says how a program has ended.
type ending int

const (
	endStopped   ending = iota // the program has exited on request, with any status except that of a kill
	endSucceeded               // it has exited by itself with status 0
	endFailed                  // it has failed by itself, or was killed or lost
)

func endingOf(stopRequested bool, exit wire.Exit) ending {
	if !stopRequested {
		if exit.OK() {
			return endSucceeded
		}
		return endFailed
	}

	bySignal := exit.Signal != 0 || exit.Code == 128+int32(syscall.SIGKILL) // a shell reports a killed child with this code
	if bySignal || exit.Reason == wire.ExitLost {
		return endFailed
	}
	return endStopped
}

// hasSavedState reports whether the program's files are known to be a complete checkpoint. After any other ending, they
// may include a partly written one.
func (e ending) hasSavedState() bool { return e == endStopped }

// Follow returns a Follower for a program. Call it when the program's directory contains the job's inputs
// and nothing else.
func (n *Node) Follow(ctx context.Context, p Program) (f *Follower, err error) {
	f = &Follower{
		Program: p,
		node:    n,
		stop:    func() {},
		waiting: make(chan *wire.NewVersion, maxWaiting),
		changed: make(chan struct{}, 1),
	}
	cfg := snapshot.Config{
		Umask:     p.Umask,
		Dir:       p.Dir,
		Overlayfs: p.Overlayfs,
		Aliases:   p.Aliases,
		Store:     n.Store,
		Processes: p.Processes,
		Poll:      p.Poll,
	}

	cfg.Globs, err = glob.ParseList(p.Live)
	if len(cfg.Globs) > 0 {
		f.live, err = snapshot.NewLive(ctx, cfg)
	}
	if err != nil {
		return nil, fmt.Errorf("--live: %w", err)
	}

	cfg.Globs, err = glob.ParseList(p.Checkpoint)
	if len(cfg.Globs) > 0 {
		f.checkpoints, err = snapshot.NewCheckpoints(ctx, cfg)
	}
	if err == nil && f.checkpoints != nil {
		f.otherFiles, err = watchOtherFiles(ctx, cfg, p)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("--checkpoint: %w", err)
	}
	return f, nil
}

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

// Start restores the checkpoint that the job's primary selects, if this attempt can have one, and starts
// sending files. The program may be started after Start returns. For a task, the error may wrap [ErrNeedsLauncher]
// or [ErrAttemptReused].
func (f *Follower) Start(ctx context.Context) error {
	if f == nil {
		return nil
	}

	mayHaveCheckpoint := f.Of.Attempt > 1 || f.Resume
	if f.checkpoints != nil && mayHaveCheckpoint {
		if err := f.restore(ctx); err != nil {
			return fmt.Errorf("restore the checkpoint: %w", err)
		}
	}

	// The goroutines run until End or Close, even if ctx ends earlier.
	ctx, f.stop = context.WithCancel(context.WithoutCancel(ctx))
	if f.live != nil {
		f.running.Go(func() { f.sendLive(ctx) })
	}
	if f.checkpoints != nil {
		f.running.Go(func() { f.takeCheckpoints(ctx) })
		f.running.Go(func() { f.announceCheckpoints(ctx) })
		f.running.Go(func() { f.depositCheckpoints(ctx) })
	}
	if f.checkpoints != nil && f.Task {
		f.running.Go(func() { f.watchCheckpointList(ctx) })
	}
	return nil
}

// End stops sending files and checkpoints. Call it when the program has ended. The argument stopRequested
// reports whether the program was asked to stop.
func (f *Follower) End(stopRequested bool, exit wire.Exit) {
	if f == nil {
		return
	}
	f.stop()
	f.running.Wait()
	f.ending = endingOf(stopRequested, exit)
}

// Complete ensures that the directory contains a complete checkpoint, for a directory that is passed
// unchanged to the next attempt. It reports whether it had to remove files.
func (f *Follower) Complete(ctx context.Context) (removed bool, err error) {
	if f == nil || f.checkpoints == nil {
		return false, nil
	}
	if f.ending.hasSavedState() {
		return false, nil
	}

	// The program may have completed a checkpoint just before its end. Take that one, so that RollBack keeps it.
	v, _ := f.checkpoints.TakeAfterFailure(ctx) // ignore an error, because the previous checkpoint is then restored
	v.Release()
	return f.checkpoints.RollBack(ctx)
}

// Finish removes the file [snapshot.MarkerName] from the program's directory, so that it is not among the
// results. If again is true, the program may be restarted. In that case Finish first waits until the last
// checkpoint is stored safely, as long as the launcher or the site's hub answers. It then sends the files
// outside the checkpoint, which a restarted program will not write again.
func (f *Follower) Finish(ctx context.Context, again bool) {
	if f == nil || f.checkpoints == nil {
		return
	}
	defer os.Remove(filepath.Join(f.Dir, snapshot.MarkerName))
	if f.ending == endSucceeded {
		f.withdraw(ctx)
	}
	if !again {
		return
	}

	ctx, cancel := timing.WithTimeout(ctx, finalCheckpointTimeout)
	defer cancel()
	take := f.checkpoints.TakeAfterFailure
	if f.ending.hasSavedState() {
		take = f.checkpoints.TakeAll
	}
	v, err := take(ctx)
	f.queue(ctx, v, err)

	// Either node may be silent, and the pilot may have only seconds left, so neither transfer waits for the other.
	var depositing sync.WaitGroup
	defer depositing.Wait()
	f.deposited.notBefore = time.Time{} // there will be no later chance
	f.records.notBefore = time.Time{}
	depositing.Go(func() { f.deposit(ctx) })

	f.announceOlder(ctx)
	if f.newest == nil {
		if f.resumed {
			f.sendOtherFiles(ctx)
		}
		return
	}

	reply := f.announceLast(ctx)
	if reply == nil {
		return
	}
	f.launcherHasLast = !reply.Retain
	if reply.Retain {
		depositing.Wait()
		f.toldToRetain = true
		f.updateRecords(ctx, f.newest)
	}
	f.sendOtherFiles(ctx)
}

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

// Resumed reports whether the program has started from a checkpoint.
func (f *Follower) Resumed() bool { return f.resumed }

// Saved reports whether the program has written a checkpoint. Call it after Finish.
func (f *Follower) Saved() bool { return f != nil && f.count > 0 }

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

// Close stops watching the program's directory, and releases the checkpoints that the launcher has not
// acknowledged.
func (f *Follower) Close() {
	if f == nil {
		return
	}
	f.stop()
	f.running.Wait()

	retained := f.leaveCheckpoints()
	unconfirmed := []wire.Ticket{f.unconfirmed}
	for len(f.waiting) > 0 {
		unconfirmed = append(unconfirmed, (<-f.waiting).Version.Ticket)
	}
	for _, t := range unconfirmed {
		if t != retained {
			f.node.Drop(t)
		}
	}

	if f.live != nil {
		f.live.Close()
	}
	if f.checkpoints != nil {
		f.checkpoints.Close()
	}
}

// errLauncherOffline means that the launcher is disconnected and another node manages the job in its
// place.
var errLauncherOffline = errors.New("the launcher is disconnected")

// ErrNeedsLauncher means that a task may have a checkpoint that only the launcher can find, and the launcher is away.
var ErrNeedsLauncher = errors.New("only the launcher can find the newest checkpoint")

// ErrAttemptReused means that a task's checkpoint was written by an attempt whose number is not lower than this one's.
// A later attempt can start from it.
var ErrAttemptReused = errors.New("the number of the attempt has been used before")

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

// warning returns the message that shows the user an error about a flag.
func (f *Follower) warning(flag string, err error) *wire.NewVersion {
	return &wire.NewVersion{Job: f.Job, Of: f.Of, Warning: wire.Text(flag + ": " + err.Error())}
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
