package hub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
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
	outputs  atomic.Int64  // number of stdout and stderr streams that are stored here

	mu       sync.Mutex
	jobs     map[wire.JobID]*heldJob
	reserved int64 // bytes reserved for the results that are arriving
	limit    int64 // bytes that a new file store for a job's results may use
	busy     sync.WaitGroup
}

// A heldJob has the bundles of one job, from all pilots that had to leave. Their files are
// in one store, which is removed when all bundles have been delivered.
type heldJob struct {
	id    wire.JobID
	dir   string
	store *staging.Store

	// The following fields are guarded by holder.mu.
	users   int                           // requests and removals in progress
	bundles map[wire.BundleID]*heldBundle // by the identity that [core.Node.Hold] has returned
}

// A heldBundle is the part of a bundle that is not in the job's store. Only the bundle of a worker has any:
// the stdout and stderr that the launcher has not acknowledged, and a directory for "zorilla gc".
type heldBundle struct {
	output  []*spool.Spool
	ctx     context.Context // ends when the bundle is removed
	cancel  context.CancelFunc
	working sync.WaitGroup // goroutines that send the output and write the directory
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

	b := new(heldBundle)
	b.ctx, b.cancel = context.WithCancel(k.ctx)
	err = k.readOutput(s, j, b, h.Bundle.Worker)
	if set := filesOf(&h.Bundle); err == nil && !set.Root.IsZero() {
		err = j.store.Fetch(ctx, k.request(j.id, set, pilot))
	}
	if err != nil {
		k.closeBundle(b)
		return err
	}
	return k.hold(j, b, pilot, h)
}

func filesOf(b *wire.Bundle) staging.Name { return staging.Name{Root: b.Root, Times: b.Times} }

// readOutput reads the stdout and stderr of worker w into b. It does nothing if w is nil.
func (k *holder) readOutput(r io.Reader, j *heldJob, b *heldBundle, w *wire.WorkerEnd) error {
	if w == nil {
		return nil
	}
	if k.outputs.Load() >= 2*maxHeldWorkers {
		return fmt.Errorf("the hub already stores the results of %d workers, which is its limit", maxHeldWorkers)
	}
	for i, size := range []int64{w.Result.Stdout, w.Result.Stderr} {
		key := wire.Output{Job: j.id, Rank: w.Attempt.Rank, Attempt: w.Attempt.Attempt, FD: uint8(i + 1)}
		o, err := spool.TakeOver(r, key, size, j.dir, k.log)
		if err != nil {
			return err
		}
		k.outputs.Add(1)
		b.output = append(b.output, o)
	}
	return nil
}

// hold passes a complete bundle to the core, and adds it to j. It closes b if the core refuses the bundle or
// already has it. It does not use the context of the pilot's request: the pilot may be killed now, and results
// that the core has accepted must not be removed.
func (k *holder) hold(j *heldJob, b *heldBundle, pilot wire.NodeID, h *wire.Handover) error {
	var refusal error
	var added bool
	err := k.agent.Call(k.agent.Context(), func(now time.Duration, n *core.Node) {
		var id wire.BundleID
		id, refusal = n.Hold(now, pilot, h)
		k.mu.Lock()
		defer k.mu.Unlock()
		added = refusal == nil && j.bundles[id] == nil
		if added {
			j.bundles[id] = b
			k.deliver(j, b, h)
		}
	})
	if !added {
		k.closeBundle(b)
	}
	return errors.Join(err, refusal)
}

// deliver starts to send a bundle's stdout and stderr to the launcher, and to expose a finished worker's files.
func (k *holder) deliver(j *heldJob, b *heldBundle, h *wire.Handover) {
	for _, o := range b.output {
		b.working.Go(func() {
			err := o.Deliver(b.ctx, func(ctx context.Context) (staging.Stream, error) {
				return k.agent.OpenStream(ctx, h.Primary, wire.StreamOutput)
			})
			if err != nil && b.ctx.Err() == nil && !errors.Is(err, staging.ErrSuperseded) {
				k.log.Warn("cannot deliver a worker's output to the launcher", "error", err)
			}
		})
	}
	if w := h.Bundle.Worker; w != nil && w.Result.Exit.Reason == wire.ExitProgram && !h.Bundle.Root.IsZero() {
		b.working.Go(func() { k.expose(b.ctx, j, &h.Bundle) })
	}
}

// expose writes a worker's output files to a directory, and links to that directory until ctx ends, as a pilot
// does. If the launcher is dead, "zorilla gc" finds and fetches the files by the link.
func (k *holder) expose(ctx context.Context, j *heldJob, b *wire.Bundle) {
	id := b.ID(j.id)
	dir, link := filepath.Join(j.dir, sessiondir.WorkerName(id.Worker)), k.link(id.Key())
	err := materialize(ctx, filesOf(b), j.store, dir)
	if err == nil {
		err = os.Symlink(dir, link)
	}
	if err != nil && ctx.Err() == nil {
		k.log.Warn("cannot link a worker's results, so zorilla gc will not find them", "rank", id.Worker.Rank, "error", err)
	}

	<-ctx.Done()
	os.Remove(link)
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
		j = &heldJob{id: id, dir: dir, bundles: make(map[wire.BundleID]*heldBundle)}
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

// remove starts to remove a bundle. Its files are removed with the job's store. The caller holds k.mu.
func (k *holder) remove(id wire.BundleID) {
	j := k.jobs[id.Job]
	if j == nil || j.bundles[id] == nil {
		return
	}
	b := j.bundles[id]
	delete(j.bundles, id)

	j.users++
	k.busy.Go(func() {
		k.closeBundle(b)
		k.mu.Lock()
		defer k.mu.Unlock()
		j.users--
		k.removeIfUnused(j)
	})
}

// closeBundle stops the work on a bundle, and removes its stdout and stderr.
func (k *holder) closeBundle(b *heldBundle) {
	b.cancel()
	b.working.Wait()
	for _, o := range b.output {
		o.Drop()
		k.outputs.Add(-1)
	}
}

// removeIfUnused removes a job's file store if all its results have been delivered. The caller holds k.mu.
func (k *holder) removeIfUnused(j *heldJob) {
	if j.users > 0 || len(j.bundles) > 0 || k.jobs[j.id] != j {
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
	k.apply(core.Effects{DroppedJobs: slices.Collect(maps.Keys(k.jobs))})
	k.busy.Wait()
}
