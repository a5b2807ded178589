package replica

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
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

// Resumed reports whether the program has started from a checkpoint.
func (f *Follower) Resumed() bool { return f.resumed }

// Saved reports whether the program has written a checkpoint. Call it after Finish.
func (f *Follower) Saved() bool { return f != nil && f.count > 0 }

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
