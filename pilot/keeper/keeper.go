// Package keeper holds results on a hub for pilots that must leave before the results are home.
package keeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/pilot/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/worker"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// Limits of what a hub keeps for pilots that had to leave.
const (
	maxKeeps  = 512 // workers; each takes up to three open files
	maxTaking = 16  // at once
	keepShare = 2   // all together take no more than one part in so many of the space that is free
)

// frameDeadline bounds the wait for a request.
const frameDeadline = 10 * time.Second

// A Keeper is the service of a hub that takes results from pilots that must leave before the
// results are home. It keeps them in the hub's session directory, which is removed with
// all that is in it when the hub leaves.
type Keeper struct {
	agent  *agent.Agent
	ctx    context.Context // ends when the hub leaves
	stop   context.CancelFunc
	dir    string
	stays  *sessiondir.Results
	log    *slog.Logger
	taking chan struct{} // holds one for each that is on its way here

	mu   sync.Mutex
	kept map[wire.Key]*keptWorker
	left map[wire.JobID]*keptTasks
	room int64 // bytes that those on their way here will take
	busy sync.WaitGroup
}

// A keptWorker is the results of one worker.
type keptWorker struct {
	pilot   wire.NodeID
	job     wire.JobID
	set     staging.Name
	dir     string
	store   *staging.Store // nil: it left no files
	printed []*spool.Spool
	ctx     context.Context // of bringing home what it printed
	cancel  context.CancelFunc
	sending sync.WaitGroup
	here    bool // complete, and the primary knows
}

// New returns the keeper of a hub. Program and name start the reaper of results that outlive the hub.
func New(ctx context.Context, a *agent.Agent, dir *sessiondir.Dir, program, name string, log *slog.Logger) *Keeper {
	ctx, stop := context.WithCancel(ctx)
	return &Keeper{agent: a, ctx: ctx, stop: stop, dir: dir.Own("kept"), stays: sessiondir.NewResults(dir, program, name), log: log,
		taking: make(chan struct{}, maxTaking), kept: make(map[wire.Key]*keptWorker), left: make(map[wire.JobID]*keptTasks)}
}

// Serve takes what a pilot hands over.
func (k *Keeper) Serve(ctx context.Context, s *transport.Stream) {
	s.SetReadDeadline(time.Now().Add(frameDeadline))
	h, err := wire.ReadAs[*wire.Handover](s, 0)
	if err != nil {
		s.Reset()
		return
	}
	s.SetReadDeadline(time.Time{}) // it takes as long as the pilot has
	answer := new(wire.Accepted)
	if err := k.take(ctx, s, h); err != nil {
		k.log.Warn("results not kept", "job", h.Job.Short(), "rank", h.Worker.Rank, "error", err)
		answer.Error = wire.Reason(err.Error())
	}
	wire.WriteFrame(s, answer) // a lost answer is asked for again
}

func (k *Keeper) take(ctx context.Context, s *transport.Stream, h *wire.Handover) error {
	pilot := s.Peer().ID
	may := errors.New("this hub leaves")
	if err := k.agent.Call(ctx, func(_ time.Duration, n *core.Node) { may = n.MayKeep(pilot, h) }); err != nil || may != nil {
		return errors.Join(err, may)
	}
	ctx, done, err := k.admit(ctx)
	if err != nil {
		return err
	}
	defer done()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if h.Bundle != nil {
		return k.takeTasks(ctx, pilot, h)
	}
	key := wire.Key{Job: h.Job, Rank: h.Worker.Rank, Attempt: h.Worker.Attempt}
	w, again, err := k.enter(key, pilot, h.Room)
	if err != nil || again {
		return err
	}
	defer k.arrived(h.Room)
	err = w.bring(ctx, k, s, h)
	if err == nil {
		w.send(k, h.Primary) // home takes it from now on, or as soon as it is told
		// The pilot may be killed now: what the primary is told of must stay.
		err = k.agent.Call(k.ctx, func(now time.Duration, n *core.Node) {
			if may = n.Keep(now, pilot, h); may == nil {
				k.mu.Lock()
				w.here = true
				k.mu.Unlock()
			}
		})
		err = errors.Join(err, may)
	}
	if err != nil {
		k.remove(key)
	}
	return err
}

// admit waits until fewer than maxTaking results are on their way here. The context that it returns
// also ends when the hub leaves.
func (k *Keeper) admit(ctx context.Context) (_ context.Context, done func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(k.ctx, cancel)
	select {
	case k.taking <- struct{}{}:
		return ctx, func() { stop(); cancel(); <-k.taking }, nil
	case <-ctx.Done():
		stop()
		return nil, nil, ctx.Err()
	}
}

// request asks a pilot for a set of files.
func (k *Keeper) request(job wire.JobID, set staging.Name, pilot wire.NodeID) staging.Request {
	return staging.Request{Job: job, Set: set, Holders: []wire.NodeID{pilot}, Log: k.log,
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			return k.agent.OpenStream(ctx, holder, wire.StreamFetch)
		}}
}

// arrived frees the room that was reserved for results on their way: they are on the disk
// now, or do not come.
func (k *Keeper) arrived(room int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.room -= room
}

// enter reserves room for the results of a worker. Again says that they are here already.
func (k *Keeper) enter(key wire.Key, pilot wire.NodeID, room int64) (w *keptWorker, again bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := k.kept[key]; old != nil {
		if old.here && old.pilot == pilot {
			return nil, true, nil
		}
		return nil, false, errors.New("they are on their way here already")
	}
	if len(k.kept) >= maxKeeps {
		return nil, false, fmt.Errorf("this hub keeps results of no more than %d workers", maxKeeps)
	}
	if err := k.fits(room); err != nil {
		return nil, false, err
	}
	w = &keptWorker{pilot: pilot, job: key.Job, dir: filepath.Join(k.dir, fmt.Sprintf("%s-%d-%d", key.Job.Short(), key.Rank, key.Attempt))}
	if err := os.Mkdir(w.dir, 0o700); err != nil {
		return nil, false, err
	}
	w.ctx, w.cancel = context.WithCancel(k.ctx)
	k.kept[key] = w
	k.room += room
	return w, false, nil
}

// fits says why there is no room for results. It makes the directory.
func (k *Keeper) fits(room int64) error {
	if err := os.Mkdir(k.dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	free, err := worker.DiskFree(k.dir)
	if err != nil {
		return err
	}
	if room > free/keepShare-k.room {
		return fmt.Errorf("they need %d MB, and %d MB are free on the hub's host", room/1e6+1, free/1e6)
	}
	return nil
}

// bring reads what the worker printed from the stream, and fetches its files.
func (w *keptWorker) bring(ctx context.Context, k *Keeper, s *transport.Stream, h *wire.Handover) error {
	for i, size := range []int64{h.Result.Stdout, h.Result.Stderr} {
		key := wire.Output{Job: h.Job, Rank: h.Worker.Rank, Attempt: h.Worker.Attempt, FD: uint8(i + 1)}
		o, err := spool.TakeOver(s, key, size, w.dir, k.log)
		if err != nil {
			return err
		}
		w.printed = append(w.printed, o)
	}
	w.set = staging.Name{Root: h.Result.Root, Times: h.Result.Times}
	if w.set.Root.IsZero() {
		return nil
	}
	store, err := staging.OpenStore(filepath.Join(w.dir, "files"), max(h.Room, 1))
	if err != nil {
		return err
	}
	w.store = store
	err = store.Fetch(ctx, k.request(h.Job, w.set, w.pilot))
	if err == nil {
		k.agent.Library().Add(h.Job, store)
	}
	return err
}

// send sends home what the worker printed.
func (w *keptWorker) send(k *Keeper, home wire.NodeID) {
	for _, o := range w.printed {
		w.sending.Go(func() {
			err := o.Deliver(w.ctx, func(ctx context.Context) (staging.Stream, error) {
				return k.agent.OpenStream(ctx, home, wire.StreamOutput)
			})
			if err != nil && w.ctx.Err() == nil && !errors.Is(err, staging.ErrSuperseded) {
				k.log.Warn("output lost", "error", err)
			}
		})
	}
}

// Apply removes results when the core says so, or leaves them on the host for a lease.
func (k *Keeper) Apply(_ context.Context, fx core.Effects) {
	for _, f := range fx.Forgets {
		k.forgetTasks(f.Job, f.Bundle)
	}
	for _, id := range fx.Drops {
		k.dropTasks(id)
	}
	for _, d := range fx.Discards {
		k.busy.Go(func() {
			if d.Lease == 0 {
				k.remove(d.Key)
				return
			}
			place, err := k.leave(d)
			if err != nil {
				k.log.Warn("results do not stay on this host", "error", err)
			}
			k.agent.Do(func(now time.Duration, n *core.Node) { n.Stayed(now, d.Key, place) })
		})
	}
}

// leave writes a worker's files to a directory that outlives this hub, and returns it.
func (k *Keeper) leave(d core.Discard) (place string, err error) {
	k.mu.Lock()
	w := k.kept[d.Key]
	k.mu.Unlock()
	if w == nil || w.store == nil {
		return "", errors.New("there are no files")
	}
	dir := sessiondir.Folder(filepath.Join(w.dir, "worker"))
	if err := os.Mkdir(string(dir), 0o700); err != nil {
		return "", err
	}
	root, err := os.OpenRoot(string(dir))
	if err != nil {
		return "", err
	}
	defer root.Close()
	if err := staging.Materialize(w.ctx, w.set, w.store, root); err != nil {
		return "", err
	}
	return k.stays.Take(dir, d.Key, d.Lease)
}

// remove removes the results of a worker.
func (k *Keeper) remove(key wire.Key) {
	k.mu.Lock()
	w := k.kept[key]
	k.mu.Unlock()
	if w == nil {
		return
	}
	w.cancel()
	w.sending.Wait()
	for _, o := range w.printed {
		o.Drop()
	}
	if w.store != nil {
		k.agent.Library().Remove(w.job, w.store)
		w.store.Close() //nolint:errcheck // the directory is removed
	}
	if err := scratch.Remove(w.dir); err != nil {
		k.log.Warn("results not removed", "error", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.kept, key)
	k.tidy()
}

// tidy removes the directory if it is empty. The mutex is held, so nobody is about to put something there.
func (k *Keeper) tidy() { os.Remove(k.dir) }

// Close removes everything. The agent's loop has ended.
func (k *Keeper) Close() {
	k.stop()
	for range maxTaking {
		k.taking <- struct{}{} // those on their way end, and no others begin
	}
	k.busy.Wait()
	k.mu.Lock()
	var keys []wire.Key
	for key := range k.kept {
		keys = append(keys, key)
	}
	k.mu.Unlock()
	for _, key := range keys {
		k.remove(key)
	}
	for _, t := range k.left {
		k.removeTasks(t)
	}
}
