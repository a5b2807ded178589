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
	finalCallTimeout       = 5 * time.Second       // timeout of a call that transfers no files, once the program has ended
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
	count       uint32
	resumed     bool // the program started from a checkpoint
	killed      bool // the program did not stop cleanly on request, so its directory may contain a partly written checkpoint
	succeeded   bool // the program exited by itself with status 0

	latest    atomic.Pointer[wire.NewVersion] // the newest checkpoint, copied for use by other goroutines
	changed   chan struct{}                   // signals that a checkpoint may need to be sent to the hub; capacity 1
	deposited depotUse
}

// Follow returns a Follower for a program. Call it when the program's directory contains the job's inputs
// and nothing else.
func (n *Node) Follow(ctx context.Context, p Program) (f *Follower, err error) {
	f = &Follower{Program: p, node: n, stop: func() {}, waiting: make(chan *wire.NewVersion, maxWaiting), changed: make(chan struct{}, 1)}
	cfg := snapshot.Config{Umask: p.Umask, Dir: p.Dir, Overlayfs: p.Overlayfs, Store: n.Store, Processes: p.Processes, Poll: p.Poll}

	if cfg.Globs, err = glob.ParseList(p.Live); len(cfg.Globs) > 0 {
		f.live, err = snapshot.NewLive(ctx, cfg)
	}
	if err != nil {
		return nil, fmt.Errorf("--live: %w", err)
	}

	if cfg.Globs, err = glob.ParseList(p.Checkpoint); len(cfg.Globs) > 0 {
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
	if f.checkpoints != nil && (f.Of.Attempt > 1 || f.Resume) {
		if err := f.restore(ctx); err != nil {
			return fmt.Errorf("restore the checkpoint: %w", err)
		}
	}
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
	f.succeeded = !stopRequested && exit.OK()
	bySignal := exit.Signal != 0 || exit.Code == 128+int32(syscall.SIGKILL)
	f.killed = !stopRequested || exit.Reason == wire.ExitLost || bySignal
}

// Complete ensures that the directory contains a complete checkpoint, for a directory that is passed
// unchanged to the next attempt. It reports whether it had to remove files.
func (f *Follower) Complete(ctx context.Context) (removed bool, err error) {
	if f == nil || f.checkpoints == nil || !f.killed {
		return false, nil
	}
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
	if f.succeeded {
		f.withdraw(ctx)
	}
	if !again {
		return
	}

	ctx, cancel := timing.WithTimeout(ctx, finalCheckpointTimeout)
	defer cancel()
	take := f.checkpoints.TakeAll
	if f.killed {
		take = f.checkpoints.TakeAfterFailure
	}
	v, err := take(ctx)
	f.queue(ctx, v, err)

	// Either node may be silent, and the pilot may have only seconds left, so neither transfer waits for the other.
	var depositing sync.WaitGroup
	defer depositing.Wait()
	f.deposited.notBefore = time.Time{} // there will be no later chance
	depositing.Go(func() { f.deposit(ctx) })

	for len(f.waiting) > 0 {
		if m := <-f.waiting; m != f.newest {
			f.announce(ctx, m, finalCallTimeout)
		}
	}

	if f.newest != nil {
		if f.unconfirmed == f.newest.Version.Ticket {
			f.unconfirmed = wire.Ticket{}
		}
		f.newest.Last = true
		if !f.announce(ctx, f.newest, finalCallTimeout) {
			return
		}
	}
	if f.newest != nil || f.resumed {
		f.sendOtherFiles(ctx)
	}
}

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
		_, err = f.callWithRetry(ctx, m, finalCheckpointTimeout)
	}
	if err != nil {
		err = fmt.Errorf("cannot save the files of attempt %d that are outside the checkpoint: %w", f.Of.Attempt, err)
		f.announce(context.WithoutCancel(ctx), f.warning("--checkpoint", err), finalCallTimeout)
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
	f.node.Drop(f.unconfirmed)
	for len(f.waiting) > 0 {
		f.node.Drop((<-f.waiting).Version.Ticket)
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

// callWithRetry repeats a message until the launcher answers or ctx ends, which happens at the latest when the job's
// lease expires. It does not wait for an absent launcher after the program has ended, or when a program
// requests its checkpoint.
func (f *Follower) callWithRetry(ctx context.Context, m wire.Message, timeout time.Duration) (*wire.VersionReply, error) {
	_, wanted := m.(*wire.CheckpointWanted)
	last := timeout == finalCallTimeout || timeout == finalCheckpointTimeout
	var refused time.Time // when the launcher first replied that the attempt is unknown
	for pause := callBackoff.First; ; pause = callBackoff.Next(pause) {
		if _, offline := f.Launcher(); offline && wanted {
			return nil, errLauncherOffline
		}

		reply, err := f.call(ctx, m, timeout)
		unknown := err == nil && reply.Unknown
		if unknown && refused.IsZero() {
			refused = time.Now()
		}

		switch {
		case unknown && (f.Task || wanted) && !last && time.Since(refused) < rejoinTime:
		case err == nil && reply.Error != "":
			return reply, errors.New(reply.Error)
		case err == nil && !reply.Wait, err != nil && last:
			return reply, err
		}

		if !backoff.Sleep(ctx, pause+f.pollDelay()) {
			return nil, context.Cause(ctx)
		}
	}
}

// call sends a message to the current launcher. It gives up if another node takes the launcher's place.
func (f *Follower) call(ctx context.Context, m wire.Message, timeout time.Duration) (*wire.VersionReply, error) {
	to, wasOffline := f.Launcher()
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		for backoff.Sleep(ctx, time.Second) {
			if now, offline := f.Launcher(); now != to || (offline && !wasOffline) {
				cancel()
			}
		}
	})
	return f.node.call(ctx, to, m, timeout)
}

// pollDelay returns the extra pause that limits the repeated calls of all workers together to a few
// hundred per second.
func (f *Follower) pollDelay() time.Duration { return time.Duration(f.Workers) * 3 * time.Millisecond }

// findCheckpoint asks the launcher which checkpoint the attempt starts from. While the launcher is away, a task asks
// its manager. A worker then waits, or gets [errLauncherOffline] if it needs nothing from the launcher.
func (f *Follower) findCheckpoint(ctx context.Context, wanted *wire.CheckpointWanted) (*wire.VersionReply, error) {
	for {
		reply, err := f.callWithRetry(ctx, wanted, callTimeout)
		if !errors.Is(err, errLauncherOffline) {
			return reply, err
		}

		if f.Task {
			reply, err = f.askManager(ctx, wanted)
			if err == nil || errors.Is(err, ErrNeedsLauncher) || errors.Is(err, ErrAttemptReused) {
				return reply, err
			}
		} else if f.Carried || f.isFirstStart(ctx, wanted) {
			return nil, errLauncherOffline
		}

		if !backoff.Sleep(ctx, callBackoff.Max) {
			return nil, context.Cause(ctx)
		}
	}
}

// isFirstStart reports whether neither the manager nor this site's hub knows of an earlier attempt of a worker.
func (f *Follower) isFirstStart(ctx context.Context, wanted *wire.CheckpointWanted) bool {
	hub := f.node.Hub()
	if f.Of.Attempt > 1 || hub.IsZero() {
		return f.Of.Attempt == 1
	}
	reply, err := f.node.call(ctx, hub, wanted, callTimeout)
	return err == nil && !reply.Wait
}

// askManager asks the manager of a sweep for a task's checkpoint. Only a hub can know it. If the manager is a pilot,
// a task starts only if it has no checkpoint.
func (f *Follower) askManager(ctx context.Context, wanted *wire.CheckpointWanted) (*wire.VersionReply, error) {
	manager := f.Manager()
	if launcher, _ := f.Launcher(); manager == launcher {
		return nil, errors.New("the launcher has returned")
	}
	if manager.IsZero() || manager == f.node.Endpoint.ID() {
		return f.startWithoutHub(ctx)
	}

	reply, err := f.node.call(ctx, manager, wanted, callTimeout)
	switch {
	case err != nil:
		return nil, err
	case reply.Error != "":
		return f.startWithoutHub(ctx)
	case reply.Reused:
		return nil, ErrAttemptReused
	case reply.Wait:
		return nil, ErrNeedsLauncher
	case !reply.Version.Root.IsZero():
		reply.From = []wire.Address{{ID: manager}}
		f.deposited.hub = manager
	}
	return reply, nil
}

func (f *Follower) restore(ctx context.Context) (err error) {
	// Put the files that an earlier attempt left here into the store, so that they are not downloaded.
	saved, _ := f.checkpoints.TakeAll(ctx)
	defer saved.Release()

	filter := snapshot.Filter{Allows: snapshot.InCheckpoint(f.checkpoints.Globs)}
	wanted := &wire.CheckpointWanted{Job: f.Job, Of: f.Of}
	for failures := 0; failures < maxRestores; {
		reply, refused := f.findCheckpoint(ctx, wanted)
		if errors.Is(refused, errLauncherOffline) { // the directory already has the newest checkpoint, if there is one
			return nil
		}
		if refused != nil {
			return errors.Join(refused, err)
		}

		v := snapshot.New(f.node.Store)
		if err = nil; !reply.Version.Root.IsZero() {
			v, err = f.node.Fetch(ctx, reply.Version, reply.From, filter)
		}
		if err == nil {
			r, err := f.checkpoints.Restore(ctx, v, reply.SameSite)
			f.resumed = len(v.Files) > 0
			v.Release()
			f.warnOfSkipped(ctx, r.Inputs, "a checkpoint from another site does not replace the job's inputs, so the program starts with the original")
			f.warnOfSkipped(ctx, r.Links, "links that point outside the worker's directory, and files below links, are not restored, so the program starts without")
			return err
		}
		if errors.Is(err, snapshot.ErrStore) {
			break
		}
		if !errors.Is(err, staging.ErrStalled) { // a silent holder may still have the checkpoint
			wanted.Failed = reply.Version.Ticket
			failures++
		}
	}
	return err
}

// warnOfSkipped warns the user about entries of a checkpoint that were not restored, if there are any.
func (f *Follower) warnOfSkipped(ctx context.Context, names []string, why string) {
	if len(names) > 0 {
		f.announce(ctx, f.warning("--checkpoint", fmt.Errorf("%s %s", why, strings.Join(names, ", "))), finalCallTimeout)
	}
}

// sendLive sends updates of the files that match --live to the launcher, one at a time. A slow link
// results in fewer updates and does not block the program.
func (f *Follower) sendLive(ctx context.Context) {
	send := func(v *snapshot.Version) error {
		m := &wire.NewVersion{Job: f.Job, Of: f.Of, Version: f.node.Hold(v), Blobs: v.Blobs(ctx, maxInline)}
		defer f.node.Drop(m.Version.Ticket)
		_, err := f.callWithRetry(ctx, m, TransferTimeout)
		return err
	}

	if none := snapshot.New(f.node.Store); f.Of.Attempt > 1 && none.Seal() == nil {
		send(none) //nolint:errcheck // any later version removes the files of the last attempt, too
	}

	turn := time.Duration(f.Workers) * time.Second / liveRate
	launcher, _ := f.Launcher()
	// Add jitter, so that workers that start together do not all call at once.
	for pause, failures := minLiveInterval+rand.N(turn+1), 0; backoff.Sleep(ctx, pause); {
		// Another launcher has taken over the job and has none of the --live files, so send them all
		// again.
		if now, _ := f.Launcher(); now != launcher {
			launcher = now
			f.live.ResendAll()
		}

		began := time.Now()
		v, err := f.live.Take(ctx, began)
		pause = max(minLiveInterval, 2*time.Since(began))
		if err != nil {
			f.announce(ctx, f.warning("--live", err), callTimeout)
		} else if v != nil {
			if err = send(v); err != nil {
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

func (f *Follower) warning(flag string, err error) *wire.NewVersion {
	return &wire.NewVersion{Job: f.Job, Of: f.Of, Warning: wire.Text(flag + ": " + err.Error())}
}

func (f *Follower) takeCheckpoints(ctx context.Context) {
	for f.checkpoints.Wait(ctx); ctx.Err() == nil; f.checkpoints.Wait(ctx) {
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

// queue queues the checkpoint v for announcement to the launcher. If v is nil, it queues a warning about
// err instead, if any. If the queue is full, its oldest entry is dropped.
func (f *Follower) queue(ctx context.Context, v *snapshot.Version, err error) {
	if v == nil {
		if err != nil && ctx.Err() == nil && len(f.waiting) == 0 {
			f.waiting <- f.warning("--checkpoint", err)
		}
		return
	}

	f.count++
	f.newest = &wire.NewVersion{Job: f.Job, Of: f.Of, Checkpoint: f.count, Step: snapshot.StepOf(context.WithoutCancel(ctx), v), Version: f.node.Hold(v)}
	if f.newest.Step == wire.NoStep && v.Find(snapshot.MarkerName) != nil {
		f.newest.Warning = "--checkpoint: the marker file does not contain an integer, so the checkpoint has no step number"
	}

	f.latest.Store(new(*f.newest))
	f.wakeDepositor()
	if len(f.waiting) == maxWaiting {
		select {
		case old := <-f.waiting:
			f.node.Drop(old.Version.Ticket)
		default:
		}
	}
	f.waiting <- f.newest // cannot block: there is no other sender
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
			if !f.announce(ctx, m, callTimeout) {
				f.unconfirmed = m.Version.Ticket
			}
		case <-tick.C:
			now, _ := f.Launcher()
			if m := f.latest.Load(); m != nil && now != launcher {
				f.announce(ctx, m, callTimeout)
			}
			launcher = now
		case <-ctx.Done():
		}
	}
}

// announce announces a checkpoint or a warning to the launcher, and reports whether the launcher answered.
// Once the launcher has accepted a checkpoint, it decides when the checkpoint is dropped.
func (f *Follower) announce(ctx context.Context, m *wire.NewVersion, timeout time.Duration) (answered bool) {
	reply, err := f.callWithRetry(ctx, m, timeout)
	if reply != nil && err != nil {
		f.node.Drop(m.Version.Ticket)
	}
	return reply != nil
}
