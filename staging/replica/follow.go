package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

const (
	liveEvery   = time.Second           // at most
	liveRate    = 1250                  // versions a second from all workers together: each of 10,000 has its turn after 8 s
	takePause   = 20 * time.Millisecond // between two looks for a checkpoint, at least
	callTimeout = 30 * time.Second      // of a call that moves no files
	lastCall    = 5 * time.Second       // the same when the program has ended
	lastTimeout = 5 * time.Minute       // for the last checkpoint to become safe
	rejoinTime  = 15 * time.Second      // for a new launcher to learn which tasks run here
	maxWaiting  = 2                     // checkpoints that home has not heard of
	maxRestores = 4                     // checkpoints that a start tries
)

// callBackoff paces repeated requests to the launcher.
var callBackoff = backoff.Policy{First: 100 * time.Millisecond, Max: 3 * time.Second}

// Program is one start of a worker or of a task, whose files are followed.
type Program struct {
	Job        wire.JobID
	Of         wire.Attempt
	Workers    int  // of the job
	Task       bool // of a sweep
	Resume     bool // also its first attempt may have a checkpoint
	Dir        string
	Umask      disk.Umask
	Live       []string // globs
	Checkpoint []string
	Outputs    []string // globs of its result files; none means all
	// Launcher returns the job's launcher, which changes when another one takes a sweep over.
	// Away means that a manager stands in for it. It is called from several goroutines.
	Launcher func() (id wire.NodeID, away bool)
	// Processes is [snapshot.Config.Processes].
	Processes func() []int
}

// A Follower sends the live files and the checkpoints of a program. Its methods are called in the
// order in which they stand here, and do nothing on nil.
type Follower struct {
	Program
	node   *Node
	live   *snapshot.Live        // nil: there are no such files
	points *snapshot.Checkpoints // likewise
	rest   *snapshot.Live        // the files that a restart from a checkpoint would lose; nil without points

	stop    context.CancelFunc
	running sync.WaitGroup
	waiting chan *wire.NewVersion // checkpoints and warnings
	newest  *wire.NewVersion      // checkpoint
	unsure  wire.Ticket           // of one that home may not have heard of
	count   uint32
	resumed bool // it has started from a checkpoint
	killed  bool // the directory may have half a checkpoint
	well    bool // the program has ended by itself, with status 0

	latest    atomic.Pointer[wire.NewVersion] // a copy of newest
	changed   chan struct{}                   // holds one: there may be something to deposit
	deposited map[wire.NodeID]depotUse
}

// Follow is called when the directory has the job's inputs and nothing else.
func (n *Node) Follow(p Program) (f *Follower, err error) {
	f = &Follower{Program: p, node: n, stop: func() {}, waiting: make(chan *wire.NewVersion, maxWaiting),
		changed: make(chan struct{}, 1), deposited: make(map[wire.NodeID]depotUse)}
	cfg := snapshot.Config{Umask: p.Umask, Dir: p.Dir, Store: n.Store, Processes: p.Processes}
	if cfg.Globs, err = glob.ParseList(p.Live); len(cfg.Globs) > 0 {
		f.live, err = snapshot.NewLive(cfg)
	}
	if err != nil {
		return nil, fmt.Errorf("--live: %w", err)
	}
	if cfg.Globs, err = glob.ParseList(p.Checkpoint); len(cfg.Globs) > 0 {
		f.points, err = snapshot.NewCheckpoints(cfg)
	}
	if err == nil && f.points != nil {
		f.rest, err = newRest(cfg, p)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("--checkpoint: %w", err)
	}
	return f, nil
}

// newRest watches the live files, and the result files that are not part of the checkpoint.
func newRest(cfg snapshot.Config, p Program) (*snapshot.Live, error) {
	matches, err := snapshot.Previewed(p.Live, p.Outputs, p.Checkpoint)
	if err != nil {
		return nil, err
	}
	return snapshot.NewRest(cfg, matches)
}

// Start puts the checkpoint that home names into the directory, if there can be one,
// and begins to send. Then the program may start.
func (f *Follower) Start(ctx context.Context) error {
	if f == nil {
		return nil
	}
	if f.points != nil && (f.Of.Attempt > 1 || f.Resume) {
		if err := f.restore(ctx); err != nil {
			return fmt.Errorf("checkpoint: %w", err)
		}
	}
	ctx, f.stop = context.WithCancel(context.WithoutCancel(ctx))
	if f.live != nil {
		f.running.Go(func() { f.sendLive(ctx) })
	}
	if f.points != nil {
		f.running.Go(func() { f.takeCheckpoints(ctx) })
		f.running.Go(func() { f.tellCheckpoints(ctx) })
		f.running.Go(func() { f.watchLauncher(ctx) })
		f.running.Go(func() { f.depositWhileAway(ctx) })
	}
	return nil
}

// End is called when the program has ended. Told says that it was told to stop.
func (f *Follower) End(told bool, exit wire.Exit) {
	if f == nil {
		return
	}
	f.stop()
	f.running.Wait()
	f.well = !told && exit.OK()
	f.killed = !told || exit.Reason == wire.ExitLost || exit.Signal != 0 || exit.Code == 128+int32(syscall.SIGKILL)
}

// Complete leaves a complete checkpoint in a directory that goes to the next start as it is. It
// reports whether it had to remove files for that.
func (f *Follower) Complete(ctx context.Context) (removed bool, err error) {
	if f == nil || f.points == nil || !f.killed {
		return false, nil
	}
	v, _ := f.points.TakeRest(ctx) // else the one before counts
	v.Release()
	return f.points.RollBack(ctx)
}

// Finish takes the marker out of a directory that has results. If the program may start again, it
// first waits until the last checkpoint is safe, as long as home or a depot answers, and then
// sends the other files, which a start from that checkpoint will not write again.
func (f *Follower) Finish(ctx context.Context, again bool) {
	if f == nil || f.points == nil {
		return
	}
	defer os.Remove(filepath.Join(f.Dir, snapshot.MarkerName))
	if f.well {
		f.withdraw(ctx)
	}
	if !again {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastTimeout)
	defer cancel()
	take := f.points.TakeAll
	if f.killed {
		take = f.points.TakeRest
	}
	v, err := take(ctx)
	f.queue(ctx, v, err)
	if f.launcherState().away {
		f.deposit(ctx)
	}
	for len(f.waiting) > 0 {
		if m := <-f.waiting; m != f.newest {
			f.tell(ctx, m, lastCall)
		}
	}
	if f.newest != nil {
		if f.unsure == f.newest.Version.Ticket {
			f.unsure = wire.Ticket{}
		}
		f.newest.Last = true
		if !f.tell(ctx, f.newest, lastCall) {
			f.deposit(ctx)
			return
		}
	}
	if f.newest != nil || f.resumed {
		f.sendRest(ctx)
	}
}

// sendRest sends the files of a program that has ended as its last live files. It does not wait for a
// launcher that is away.
func (f *Follower) sendRest(ctx context.Context) {
	if _, away := f.Launcher(); away || f.launcherState().away {
		return
	}
	v, err := f.rest.TakeAll(ctx)
	if v != nil {
		m := &wire.NewVersion{Job: f.Job, Of: f.Of, Version: f.node.Hold(v), Blobs: v.Blobs(ctx, maxInline)}
		defer f.node.Drop(m.Version.Ticket)
		_, err = f.ask(ctx, m, lastTimeout)
	}
	if err != nil {
		err = fmt.Errorf("the other files of start %d are not kept: %w", f.Of.Attempt, err)
		f.tell(context.WithoutCancel(ctx), f.warning("--checkpoint", err), lastCall)
	}
}

// Close releases all that home has not heard of.
func (f *Follower) Close() {
	if f == nil {
		return
	}
	f.stop()
	f.running.Wait()
	f.node.Drop(f.unsure)
	for len(f.waiting) > 0 {
		f.node.Drop((<-f.waiting).Version.Ticket)
	}
	if f.live != nil {
		f.live.Close()
	}
	if f.points != nil {
		f.points.Close()
	}
}

// errAway means that a manager stands in for the launcher.
var errAway = errors.New("the launcher is away")

// ask repeats a message until the launcher has an answer, or ctx ends: at the latest with the job's
// lease. A launcher that is away is not waited for when the program has ended, nor when a task
// wants its checkpoint: the site goes on without the launcher.
func (f *Follower) ask(ctx context.Context, m wire.Message, within time.Duration) (*wire.VersionReply, error) {
	_, wanted := m.(*wire.CheckpointWanted)
	last := within == lastCall || within == lastTimeout
	var refused time.Time // when the launcher first did not know the attempt
	for pause := callBackoff.First; ; pause = callBackoff.Next(pause) {
		if _, away := f.Launcher(); away && wanted {
			return nil, errAway
		}
		reply, err := f.call(ctx, m, within)
		if err == nil && reply.Unknown && refused.IsZero() {
			refused = time.Now()
		}
		switch {
		case err == nil && reply.Unknown && f.Task && !last && time.Since(refused) < rejoinTime:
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

// call sends a message to the present launcher. It gives up when another node takes its place.
func (f *Follower) call(ctx context.Context, m wire.Message, within time.Duration) (*wire.VersionReply, error) {
	to, wasAway := f.Launcher()
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		for backoff.Sleep(ctx, time.Second) {
			if now, away := f.Launcher(); now != to || away && !wasAway {
				cancel()
			}
		}
	})
	return f.node.call(ctx, to, m, within)
}

// pollDelay is the pause that keeps the repeated calls of all workers together at some hundred a second.
func (f *Follower) pollDelay() time.Duration { return time.Duration(f.Workers) * 3 * time.Millisecond }

func (f *Follower) restore(ctx context.Context) (err error) {
	saved, _ := f.points.TakeAll(ctx) // what an earlier start has left here is not fetched again
	defer saved.Release()
	wanted := &wire.CheckpointWanted{Job: f.Job, Of: f.Of}
	for range maxRestores {
		reply, refused := f.ask(ctx, wanted, callTimeout)
		if errors.Is(refused, errAway) { // only the launcher knows where the checkpoint is
			return nil
		}
		if refused != nil {
			return errors.Join(refused, err)
		}
		v := snapshot.New(f.node.Store)
		if err = nil; !reply.Version.Root.IsZero() {
			v, err = f.fetch(ctx, reply)
		}
		if err == nil {
			r, err := f.points.Restore(ctx, v, reply.SameSite)
			f.resumed = len(v.Files) > 0
			v.Release()
			f.warnOfSkipped(ctx, r.Inputs, "a checkpoint from another site does not replace the job's inputs, so the program starts with the original")
			f.warnOfSkipped(ctx, r.Links, "links that lead out of the directory, and files below links, are not restored, so the program starts without")
			return err
		}
		if errors.Is(err, snapshot.ErrStore) {
			break
		}
		wanted.Failed = reply.Version.Ticket
	}
	return err
}

// warnOfSkipped tells the user about entries of a checkpoint that were not restored, if there are any.
func (f *Follower) warnOfSkipped(ctx context.Context, names []string, why string) {
	if len(names) > 0 {
		f.tell(ctx, f.warning("--checkpoint", fmt.Errorf("%s %s", why, strings.Join(names, ", "))), lastCall)
	}
}

// fetch tries a peer before home, whose link is the slowest.
func (f *Follower) fetch(ctx context.Context, at *wire.VersionReply) (*snapshot.Version, error) {
	filter := snapshot.Filter{Allows: snapshot.InCheckpoint(f.points.Globs)}
	if at.Copy != nil {
		if v, err := f.node.Decrypt(ctx, at.Version, at.Copy, filter); err == nil || len(at.From) == 0 {
			return v, err
		}
	}
	return f.node.Fetch(ctx, at.Version, at.From, filter)
}

// sendLive sends one version after the other. A slow link gets fewer versions, and holds up nothing.
func (f *Follower) sendLive(ctx context.Context) {
	send := func(v *snapshot.Version) error {
		m := &wire.NewVersion{Job: f.Job, Of: f.Of, Version: f.node.Hold(v), Blobs: v.Blobs(ctx, maxInline)}
		defer f.node.Drop(m.Version.Ticket)
		_, err := f.ask(ctx, m, TransferTimeout)
		return err
	}
	if none := snapshot.New(f.node.Store); f.Of.Attempt > 1 && none.Seal() == nil {
		send(none) //nolint:errcheck // any later version removes the files of the last attempt, too
	}
	turn := time.Duration(f.Workers) * time.Second / liveRate
	launcher, _ := f.Launcher()
	// Workers that start together must not call together.
	for pause, failures := liveEvery+rand.N(turn+1), 0; backoff.Sleep(ctx, pause); {
		if now, _ := f.Launcher(); now != launcher { // the new one has none of the files
			launcher = now
			f.live.Forget()
		}
		began := time.Now()
		v, err := f.live.Take(ctx, began)
		pause = max(liveEvery, 2*time.Since(began))
		if err != nil {
			f.tell(ctx, f.warning("--live", err), callTimeout)
		} else if v != nil {
			if err = send(v); err != nil {
				f.live.Forget()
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
	for f.points.Wait(ctx); ctx.Err() == nil; f.points.Wait(ctx) {
		began := time.Now()
		v, err := f.points.Take(ctx, began)
		f.queue(ctx, v, err)
		pause := takePause
		if v == nil { // looks in vain take a small part of a core
			pause = min(max(pause, 10*time.Since(began)), callBackoff.Max)
		}
		f.points.Pause(ctx, pause)
	}
}

// queue has home told of a checkpoint, or of why there is none. The oldest one makes room.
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
		f.newest.Warning = "--checkpoint: the marker has no whole number, so the checkpoint has no step"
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
	f.waiting <- f.newest // nobody else sends
}

// tellCheckpoints announces each checkpoint, and the newest one again to a launcher that takes over.
func (f *Follower) tellCheckpoints(ctx context.Context) {
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	launcher, _ := f.Launcher()
	for ctx.Err() == nil {
		select {
		case m := <-f.waiting:
			if !f.tell(ctx, m, callTimeout) {
				f.unsure = m.Version.Ticket
			}
		case <-tick.C:
			now, _ := f.Launcher()
			if m := f.latest.Load(); m != nil && now != launcher {
				f.tell(ctx, m, callTimeout)
			}
			launcher = now
		case <-ctx.Done():
		}
	}
}

// tell tells home of a checkpoint. From then on home says when it is dropped.
func (f *Follower) tell(ctx context.Context, m *wire.NewVersion, within time.Duration) (answered bool) {
	reply, err := f.ask(ctx, m, within)
	if reply != nil && err != nil {
		f.node.Drop(m.Version.Ticket)
	}
	return reply != nil
}
