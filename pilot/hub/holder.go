package hub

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
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// Limits of the results that a hub holds.
const (
	maxHeldWorkers = 512 // workers whose results are stored; each needs up to two open files
	maxIncoming    = 16  // result sets that may be arriving at a time
	holdFraction   = 2   // arriving results may use at most 1/holdFraction of the free disk space
)

var errNoSpace = errors.New("not enough disk space on the hub's host")

// A holder stores the results of pilots that must exit before the launcher has fetched them. The
// results are in the hub's session directory, and so are removed when the hub exits.
type holder struct {
	agent    *agent.Agent
	ctx      context.Context // ends when the hub closes
	dir      string
	link     func(wire.Key) string // returns the path of the link to a finished worker's files; see [sessiondir.Dir.Finished]
	parked   *sessiondir.Results
	log      *slog.Logger
	incoming chan struct{} // a semaphore for arriving result sets

	mu       sync.Mutex
	jobs     map[wire.JobID]*heldJob
	workers  int   // the number of workers, of all jobs, whose results are stored here
	reserved int64 // bytes reserved for the results that are arriving
	limit    int64 // bytes that a new file store for a job's results may use
	busy     sync.WaitGroup
}

// A heldJob has the result sets of one job, from all pilots that had to leave. Their files are
// in one store, which is removed when all sets have been delivered.
type heldJob struct {
	id    wire.JobID
	dir   string
	store *staging.Store

	// The following fields are guarded by holder.mu.
	users     int // requests in progress
	workers   map[wire.Attempt]*heldWorker
	last      uint64 // number of the newest bundle of task results, as returned by [core.Node.HoldTasks]
	delivered uint64 // number of the newest bundle of task results that the launcher has stored
}

// A heldWorker has the part of a worker's stdout and stderr that the launcher has not acknowledged.
type heldWorker struct {
	pilot    wire.NodeID
	output   []*spool.Spool
	ctx      context.Context // context for sending the output
	cancel   context.CancelFunc
	sending  sync.WaitGroup
	complete bool // the pilot has transferred all results of the worker; guarded by holder.mu
}

func newHolder(ctx context.Context, cfg Config) *holder {
	return &holder{
		agent:    cfg.Agent,
		ctx:      ctx,
		dir:      cfg.Dir.Own("kept"),
		link:     cfg.Dir.Finished,
		parked:   sessiondir.NewResults(cfg.Dir, cfg.Program, cfg.Name),
		log:      cfg.Log,
		incoming: make(chan struct{}, maxIncoming),
		jobs:     make(map[wire.JobID]*heldJob),
	}
}

// serveHandover stores the results that a leaving pilot transfers to this hub. The worker's stdout and
// stderr follow the request on the stream.
func (k *holder) serveHandover(ctx context.Context, s *transport.Stream, h *wire.Handover) {
	answer := new(wire.Accepted)
	if err := k.receive(ctx, s, h); err != nil {
		k.log.Warn("cannot store a pilot's results", "job", h.Job.Short(), "rank", h.Worker.Rank, "error", err)
		answer.Error = wire.Text(err.Error())
	}
	transport.Reply(s, answer)
}

func (k *holder) receive(ctx context.Context, s *transport.Stream, h *wire.Handover) error {
	if h.Bundle != nil { // convert the times before any wait
		now := clock.Now()
		h.Bundle = h.Bundle.Shifted(now-h.Now, now)
	}
	pilot := s.Peer().ID
	refusal := errors.New("the hub is shutting down")
	if err := k.agent.Call(ctx, func(_ time.Duration, n *core.Node) { refusal = n.MayHold(pilot, h) }); err != nil || refusal != nil {
		return errors.Join(err, refusal)
	}
	ctx, done, err := k.admit(ctx)
	if err != nil {
		return err
	}
	defer done()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	j, release, err := k.reserve(h.Job, h.Size)
	if err != nil {
		return err
	}
	defer release()
	if h.Bundle != nil {
		return k.receiveBundle(ctx, j, pilot, h)
	}
	w, duplicate, err := k.addWorker(j, h.Worker, pilot)
	if err != nil || duplicate {
		return err
	}
	if err := k.receiveWorker(ctx, j, w, s, h); err != nil {
		k.removeWorker(j, h.Worker)
		return err
	}
	if h.Result.Exit.Reason == wire.ExitProgram && !h.Result.Root.IsZero() {
		k.expose(j, w, h)
	}
	return nil
}

// receiveBundle fetches the results of tasks, and passes them to the core.
func (k *holder) receiveBundle(ctx context.Context, j *heldJob, pilot wire.NodeID, h *wire.Handover) error {
	if err := k.fetch(ctx, j, staging.Name{Root: h.Bundle.Root, Times: h.Bundle.Times}, pilot); err != nil {
		return err
	}
	return k.announce(func(now time.Duration, n *core.Node) error {
		seq, err := n.HoldTasks(now, pilot, h)
		if err == nil {
			j.last = seq
		}
		return err
	})
}

// receiveWorker reads a worker's stdout and stderr from the stream, fetches its files, and reports the
// worker to the node's state machine.
func (k *holder) receiveWorker(ctx context.Context, j *heldJob, w *heldWorker, s *transport.Stream, h *wire.Handover) error {
	for i, size := range []int64{h.Result.Stdout, h.Result.Stderr} {
		key := wire.Output{Job: h.Job, Rank: h.Worker.Rank, Attempt: h.Worker.Attempt, FD: uint8(i + 1)}
		o, err := spool.TakeOver(s, key, size, j.dir, k.log)
		if err != nil {
			return err
		}
		w.output = append(w.output, o)
	}
	if err := k.fetch(ctx, j, staging.Name{Root: h.Result.Root, Times: h.Result.Times}, w.pilot); err != nil {
		return err
	}
	w.send(k, h.Primary) // start now, because the launcher accepts the output as soon as it learns that the hub has the results
	return k.announce(func(now time.Duration, n *core.Node) error {
		err := n.Hold(now, w.pilot, h)
		w.complete = err == nil
		return err
	})
}

// expose writes a worker's output files to a directory in the background, and creates a symbolic link to
// that directory, as a pilot does. If the launcher is dead, "zorilla gc" finds and fetches the files by
// the link.
func (k *holder) expose(j *heldJob, w *heldWorker, h *wire.Handover) {
	k.mu.Lock()
	defer k.mu.Unlock()
	j.users++
	k.busy.Go(func() {
		dir := filepath.Join(j.dir, sessiondir.WorkerName(h.Worker))
		err := materialize(w.ctx, staging.Name{Root: h.Result.Root, Times: h.Result.Times}, j.store, dir)
		k.mu.Lock()
		defer k.mu.Unlock()
		if j.workers[h.Worker] == w { // otherwise the launcher already has the files
			if err == nil {
				err = os.Symlink(dir, k.link(wire.Key{Job: j.id, Rank: h.Worker.Rank, Attempt: h.Worker.Attempt}))
			}
			if err != nil {
				k.log.Warn("cannot link a worker's results, so zorilla gc will not find them", "rank", h.Worker.Rank, "error", err)
			}
		}
		j.users--
		k.removeIfUnused(j)
	})
}

// materialize writes a file set to a new directory. After an error the directory is removed.
func materialize(ctx context.Context, set staging.Name, store *staging.Store, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err == nil {
		err = errors.Join(staging.Materialize(ctx, set, store, root), root.Close())
	}
	if err != nil {
		return errors.Join(err, disk.Remove(dir))
	}
	return nil
}

// fetch copies a result set from a pilot to the job's store.
func (k *holder) fetch(ctx context.Context, j *heldJob, set staging.Name, pilot wire.NodeID) error {
	if set.Root.IsZero() {
		return nil
	}
	return j.store.Fetch(ctx, k.request(j.id, set, pilot))
}

// announce calls f on the agent's loop with k.mu held. It does not use the context of the pilot's request:
// the pilot may be killed now, and results that the node's state machine has accepted must not be removed.
func (k *holder) announce(f func(time.Duration, *core.Node) error) error {
	result := make(chan error, 1)
	err := k.agent.Call(k.ctx, func(now time.Duration, n *core.Node) {
		k.mu.Lock()
		defer k.mu.Unlock()
		result <- f(now, n)
	})
	if err != nil {
		return err
	}
	return <-result
}

// admit waits until fewer than maxIncoming result sets are arriving. The returned context also ends when the
// hub closes.
func (k *holder) admit(ctx context.Context) (_ context.Context, done func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(k.ctx, cancel)
	select {
	case k.incoming <- struct{}{}:
		return ctx, func() { stop(); cancel(); <-k.incoming }, nil
	case <-ctx.Done():
		stop()
		return nil, nil, ctx.Err()
	}
}

// request returns a request to fetch a file set from a pilot.
func (k *holder) request(job wire.JobID, set staging.Name, pilot wire.NodeID) staging.Request {
	return staging.Request{Job: job, Set: set, Holders: []wire.NodeID{pilot}, Log: k.log,
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			return k.agent.OpenStream(ctx, holder, wire.StreamFetch)
		}}
}

// reserve reserves room for a result set of a job. The job's store exists until release is called.
func (k *holder) reserve(id wire.JobID, bytes int64) (j *heldJob, release func(), err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.checkSpace(bytes); err != nil {
		return nil, nil, err
	}
	j = k.jobs[id]
	if j == nil {
		dir, err := os.MkdirTemp(k.dir, id.Short()+"-")
		if err != nil {
			return nil, nil, err
		}
		j = &heldJob{id: id, dir: dir, workers: make(map[wire.Attempt]*heldWorker)}
		if j.store, err = staging.OpenStore(filepath.Join(dir, "files"), k.limit); err != nil {
			os.Remove(dir)
			return nil, nil, err
		}
		k.agent.Library().Add(id, j.store)
		k.jobs[id] = j
	}
	j.users++
	k.reserved += bytes
	return j, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		j.users--
		k.reserved -= bytes
		k.removeIfUnused(j)
	}, nil
}

// addWorker registers a worker whose results are about to arrive. duplicate reports that the same pilot
// has already transferred them.
func (k *holder) addWorker(j *heldJob, a wire.Attempt, pilot wire.NodeID) (w *heldWorker, duplicate bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := j.workers[a]; old != nil {
		if old.complete && old.pilot == pilot {
			return nil, true, nil
		}
		return nil, false, errors.New("another transfer of this worker's results is in progress")
	}
	if k.workers >= maxHeldWorkers {
		return nil, false, fmt.Errorf("the hub already stores the results of %d workers, which is its limit", maxHeldWorkers)
	}
	w = &heldWorker{pilot: pilot}
	w.ctx, w.cancel = context.WithCancel(k.ctx)
	j.workers[a] = w
	k.workers++
	return w, false, nil
}

// checkSpace creates the directory for stored results, and returns an error if it has no space for the
// given number of additional bytes. The caller holds k.mu.
func (k *holder) checkSpace(bytes int64) error {
	if err := os.Mkdir(k.dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	free, err := disk.Free(k.dir)
	if err != nil {
		return err
	}
	k.limit = free / holdFraction
	if bytes > k.limit-k.reserved {
		return fmt.Errorf("%w: the results need %d MB, and the hub uses at most half of the %d MB that are free", errNoSpace, bytes/1e6+1, free/1e6)
	}
	return nil
}

// send starts to send the worker's stdout and stderr to the launcher.
func (w *heldWorker) send(k *holder, launcher wire.NodeID) {
	for _, o := range w.output {
		w.sending.Go(func() {
			err := o.Deliver(w.ctx, func(ctx context.Context) (staging.Stream, error) {
				return k.agent.OpenStream(ctx, launcher, wire.StreamOutput)
			})
			if err != nil && w.ctx.Err() == nil && !errors.Is(err, staging.ErrSuperseded) {
				k.log.Warn("cannot deliver a worker's output to the launcher", "error", err)
			}
		})
	}
}

// apply removes the results that the core no longer needs.
func (k *holder) apply(fx core.Effects) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, f := range fx.BundleAcks {
		if j := k.jobs[f.Job]; j != nil {
			j.delivered = min(f.Bundle, j.last)
			k.removeIfUnused(j)
		}
	}
	for _, id := range fx.DroppedJobs {
		if j := k.jobs[id]; j != nil {
			j.last, j.delivered = 0, 0 // later bundles are numbered from 1 again
			k.removeIfUnused(j)
		}
	}
	for _, d := range fx.Discards {
		if j := k.jobs[d.Key.Job]; j != nil {
			k.busy.Go(func() { k.removeWorker(j, wire.Attempt{Rank: d.Key.Rank, Attempt: d.Key.Attempt}) })
		}
	}
}

// removeWorker removes a worker's output. Its files are removed with the job's store.
func (k *holder) removeWorker(j *heldJob, a wire.Attempt) {
	k.mu.Lock()
	w := j.workers[a]
	k.mu.Unlock()
	if w == nil {
		return
	}
	w.cancel()
	w.sending.Wait()
	for _, o := range w.output {
		o.Drop()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if j.workers[a] == w {
		delete(j.workers, a)
		os.Remove(k.link(wire.Key{Job: j.id, Rank: a.Rank, Attempt: a.Attempt}))
		k.workers--
		k.removeIfUnused(j)
	}
}

// removeIfUnused removes a job's file store if all its results have been delivered. The caller holds k.mu.
func (k *holder) removeIfUnused(j *heldJob) {
	if j.users > 0 || len(j.workers) > 0 || j.delivered != j.last || k.jobs[j.id] != j {
		return
	}
	delete(k.jobs, j.id)
	k.busy.Go(func() {
		k.agent.Library().Remove(j.id, j.store)
		j.store.Close()
		if err := disk.Remove(j.dir); err != nil {
			k.log.Warn("cannot remove stored results", "error", err)
		}
		k.mu.Lock() // ensures that no request is about to use the directory
		defer k.mu.Unlock()
		os.Remove(k.dir) // succeeds only if the directory is empty
	})
}

// close removes all results. The agent's loop has stopped, and k.ctx has ended.
func (k *holder) close() {
	for range maxIncoming {
		k.incoming <- struct{}{} // filling the semaphore waits for the arriving results, and blocks new ones
	}
	k.busy.Wait()
	var all core.Effects
	for id, j := range k.jobs {
		all.DroppedJobs = append(all.DroppedJobs, id)
		for a := range j.workers {
			all.Discards = append(all.Discards, core.Discard{Key: wire.Key{Job: id, Rank: a.Rank, Attempt: a.Attempt}})
		}
	}
	k.apply(all)
	k.busy.Wait()
}
