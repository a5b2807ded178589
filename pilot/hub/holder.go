package hub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// Limits of the results that a hub holds. Their size is limited by the [storage].
const (
	maxHeldWorkers = 1 << 16 // workers whose results are stored; each needs a goroutine until its output is delivered
	maxIncoming    = 16      // result sets that may be arriving at a time
	maxCopying     = 4       // result sets that are copied for "zorilla gc" at a time
)

// A holder stores the results of pilots that must exit before the launcher has fetched them. The
// results are in the hub's session directory, and so are removed when the hub exits.
type holder struct {
	agent    *agent.Agent
	ctx      context.Context // ends when the hub closes
	storage  *storage
	outDirs  *outDirs
	link     func(wire.Key) string // returns the path of the link to a finished worker's files; see [sessiondir.Dir.Finished]
	parked   *sessiondir.Results
	log      *slog.Logger
	incoming chan struct{} // a semaphore for arriving result sets
	copying  *semaphore.Weighted

	mu      sync.Mutex
	jobs    map[wire.JobID]*heldJob
	workers int // number of bundles of workers, in all jobs
	busy    sync.WaitGroup
}

// A heldJob has the bundles of one job, from all pilots that had to leave. Their files are
// in one store, which is removed when all bundles have been delivered.
type heldJob struct {
	id         wire.JobID
	lease      *lease
	store      *staging.Store
	delivering *semaphore.Weighted // see maxDelivering

	// The following fields are guarded by holder.mu.
	users   int                                  // requests and goroutines that use the lease
	bundles map[wire.BundleID]context.CancelFunc // stops the work on a bundle, by the identity that [core.Node.Hold] has returned
}

func newHolder(ctx context.Context, cfg Config, st *storage, outDirs *outDirs) *holder {
	return &holder{
		agent:    cfg.Agent,
		ctx:      ctx,
		storage:  st,
		outDirs:  outDirs,
		link:     cfg.Dir.Finished,
		parked:   sessiondir.NewResults(cfg.Dir, cfg.Program, cfg.Name),
		log:      cfg.Log,
		incoming: make(chan struct{}, maxIncoming),
		copying:  semaphore.NewWeighted(maxCopying),
		jobs:     make(map[wire.JobID]*heldJob),
	}
}

// serveHandover stores a bundle that a leaving pilot transfers to this hub.
func (k *holder) serveHandover(ctx context.Context, s *transport.Stream, h *wire.Handover) {
	answer := new(wire.Accepted)
	if err := k.receive(ctx, s, h); err != nil {
		k.log.Warn("cannot store a pilot's results", "job", h.Job.Short(), "pilot", s.Peer().ID.Short(), "error", err)
		answer.Error = wire.Text(err.Error())
	}
	transport.Reply(s, answer)
}

// receive reads a bundle's stdout and stderr from the stream, fetches its files, and passes it to the core.
func (k *holder) receive(ctx context.Context, s *transport.Stream, h *wire.Handover) error {
	now := clock.Now()
	h.Bundle = *h.Bundle.Shifted(now-h.Now, now) // convert the times before any wait
	pilot := s.Peer().ID
	refusal := errors.New("the hub is shutting down")
	if err := k.agent.Call(ctx, func(_ time.Duration, n *core.Node) { refusal = n.MayHold(pilot, h) }); err != nil || refusal != nil {
		return errors.Join(err, refusal)
	}

	if h.Bundle.Worker != nil {
		if err := k.checkWorkers(); err != nil {
			return err
		}
	}

	ctx, done, err := k.admit(ctx)
	if err != nil {
		return err
	}
	defer done()
	defer context.AfterFunc(ctx, func() { s.Close() })()

	// Of a bundle that is in the job's output directory, the hub holds only the files that the launcher wants.
	request := k.request(h.Job, filesOf(&h.Bundle), pilot)
	request.Only = k.outDirs.wantedOf(h.Job, &h.Bundle)
	if request.Only != nil {
		h.Size = 0
	}
	j, release, err := k.reserve(h.Job, h.Size)
	if err != nil {
		return err
	}
	defer release()

	output := &heldOutput{lease: j.lease}
	if h.Bundle.Worker != nil {
		err = output.read(s, j.id, h.Bundle.Worker, k.log)
	}
	if err == nil && !request.Set.Root.IsZero() {
		err = j.store.Fetch(ctx, request)
	}
	if err != nil {
		output.drop()
		return err
	}
	return k.hold(j, output, pilot, h)
}

func filesOf(b *wire.Bundle) staging.Name { return staging.Name{Root: b.Root, Times: b.Times} }

// checkWorkers returns an error, and warns the user, if the hub cannot hold the results of another worker.
func (k *holder) checkWorkers() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.workers < maxHeldWorkers {
		return nil
	}
	k.storage.warn(wire.LimitReached{Limit: wire.LimitHeldWorkers, Max: maxHeldWorkers})
	return fmt.Errorf("the hub already stores the results of %d workers, which is its limit", maxHeldWorkers)
}

// hold passes a complete bundle to the core, and adds it to j. It drops the output if the core refuses the bundle
// or already has it. It does not use the context of the pilot's request: the pilot may be killed now, and results
// that the core has accepted must not be removed.
func (k *holder) hold(j *heldJob, output *heldOutput, pilot wire.NodeID, h *wire.Handover) error {
	var refusal error
	var added bool
	err := k.agent.Call(k.agent.Context(), func(now time.Duration, n *core.Node) {
		var id wire.BundleID
		id, refusal = n.Hold(now, pilot, h)
		added = refusal == nil && k.add(j, id, output, h)
	})
	if !added {
		output.drop()
	}
	return errors.Join(err, refusal)
}

// add adds a bundle to j and reports whether it is new. For the bundle of a worker, it starts to send the stdout and
// stderr to the launcher, and to expose the files.
func (k *holder) add(j *heldJob, id wire.BundleID, output *heldOutput, h *wire.Handover) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if j.bundles[id] != nil {
		return false
	}
	ctx, cancel := context.WithCancel(k.ctx)
	j.bundles[id] = cancel
	if !id.IsWorker() {
		return true
	}
	k.workers++

	launcher := func() wire.NodeID { // another launcher may have taken over
		answer := make(chan wire.NodeID, 1)
		if k.agent.Call(ctx, func(_ time.Duration, n *core.Node) { answer <- n.LauncherOf(h.Job) }) != nil {
			return wire.NodeID{}
		}
		return <-answer
	}
	open := func(ctx context.Context) (staging.Stream, error) {
		return k.agent.OpenStream(ctx, launcher(), wire.StreamOutput)
	}
	k.start(j, func() {
		informed := launcher()
		output.deliver(ctx, j.delivering, open, k.log)
		output.drop()

		// The launcher may be killed before it has collected the worker. Its successor waits for the output too.
		for backoff.Sleep(ctx, spool.ConfirmEvery) {
			if current := launcher(); current != informed {
				informed = current
				output.deliver(ctx, j.delivering, open, k.log)
			}
		}
	})

	finished := h.Bundle.Worker.Result.Exit.Reason == wire.ExitProgram
	if finished && h.Size > 0 && !h.Bundle.Root.IsZero() { // without a size, the files are in the output directory
		k.start(j, func() {
			err := k.expose(ctx, j, id.Key(), filesOf(&h.Bundle))
			if err != nil && ctx.Err() == nil {
				k.log.Warn("cannot link a worker's results, so zorilla gc will not find them", "rank", id.Worker.Rank, "error", err)
			}
		})
	}
	return true
}

// start calls f in a new goroutine, during which j is not removed. The caller holds k.mu.
func (k *holder) start(j *heldJob, f func()) {
	j.users++
	k.busy.Go(func() {
		f()
		k.leave(j)
	})
}

// expose copies a worker's output files to a directory, and links to that directory until ctx ends, as a pilot
// does. If the launcher is dead, "zorilla gc" finds and fetches the files by the link.
func (k *holder) expose(ctx context.Context, j *heldJob, key wire.Key, set staging.Name) error {
	if err := k.copying.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.copying.Release(1)

	size := int64(staging.BlockSize)
	for f, err := range j.store.Files(ctx, set) {
		if err != nil {
			return err
		}
		size += staging.BlockSize
		for _, c := range f.Chunks {
			if !c.IsHole() {
				size += min(int64(c.Size), f.Size) // small files may share a chunk
			}
		}
	}

	l := k.storage.newLease(contentCopies)
	err := l.use(ctx, func(ctx context.Context) error {
		if err := l.Reserve(size); err != nil {
			return err
		}
		err := withNewDir(l.dir, func(root *os.Root) error { return staging.Materialize(ctx, set, j.store, root) })
		if err != nil {
			return err
		}

		link := k.link(key)
		if err := os.Symlink(l.dir, link); err != nil {
			return err
		}
		l.atEnd(func() { os.Remove(link) })
		return nil
	})
	if err != nil {
		l.end()
		return err
	}
	context.AfterFunc(ctx, l.end)
	return nil
}

// withNewDir creates a directory, and calls fill with it.
func withNewDir(dir string, fill func(*os.Root) error) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(fill(root), root.Close())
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
	if j, err = k.enter(id); err != nil {
		return nil, nil, err
	}
	settle, err := j.lease.promise(bytes)
	if err != nil {
		k.leave(j)
		return nil, nil, err
	}
	return j, func() {
		settle()
		k.leave(j)
	}, nil
}

// enter returns a job's state, which it creates if necessary. The caller must call [holder.leave].
func (k *holder) enter(id wire.JobID) (*heldJob, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	j := k.jobs[id]
	if j == nil {
		l := k.storage.newLease(contentResults)
		files, err := l.openStore(k.ctx, id)
		if err != nil {
			l.end()
			return nil, err
		}
		j = &heldJob{
			id:         id,
			lease:      l,
			store:      files,
			delivering: semaphore.NewWeighted(maxDelivering),
			bundles:    make(map[wire.BundleID]context.CancelFunc),
		}
		k.jobs[id] = j
	}
	j.users++
	return j, nil
}

func (k *holder) leave(j *heldJob) {
	k.mu.Lock()
	defer k.mu.Unlock()
	j.users--
	k.removeIfUnused(j)
}

// apply removes the results that the core no longer needs.
func (k *holder) apply(fx core.Effects) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range fx.Discards {
		k.remove(id)
	}
	for _, job := range fx.DroppedJobs {
		if j := k.jobs[job]; j != nil {
			for id := range j.bundles {
				k.remove(id)
			}
		}
	}
}

// remove stops the work on a bundle. Its files are removed with the job's store. The caller holds k.mu.
func (k *holder) remove(id wire.BundleID) {
	j := k.jobs[id.Job]
	if j == nil || j.bundles[id] == nil {
		return
	}

	j.bundles[id]()
	delete(j.bundles, id)
	if id.IsWorker() {
		k.workers--
	}
	k.removeIfUnused(j)
}

// removeIfUnused ends a job's lease if all its results have been delivered. The caller holds k.mu.
func (k *holder) removeIfUnused(j *heldJob) {
	if j.users == 0 && len(j.bundles) == 0 {
		delete(k.jobs, j.id)
		j.lease.end()
	}
}

// close waits until nothing uses the results any more. The agent's loop has stopped, and k.ctx has ended.
func (k *holder) close() {
	for range maxIncoming {
		k.incoming <- struct{}{} // filling the semaphore waits for the arriving results, and blocks new ones
	}
	k.busy.Wait()
}
