package hub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// Limits of the results that a hub holds. Their size is limited by the [storage].
const (
	maxHeldWorkers = 1 << 16 // workers whose results are stored; each needs a goroutine until its output is delivered
	maxIncoming    = 16      // result sets that may be arriving at a time
)

// A holder stores copies of the pilots' results until the launcher has released them.
// The copies are in a directory of the session, and outlive the hub and their job; see package held.
type holder struct {
	agent    *agent.Agent
	ctx      context.Context // ends when the hub closes
	maxHeld  int64           // see [boot.Record.MaxHeld]
	storage  *storage
	shared   *storage // see [sharedStorage]
	disk     system.Disk
	outDirs  *outDirs
	place    held.Place
	log      *slog.Logger
	incoming chan struct{} // a semaphore for arriving result sets
	fullness *fullness
	offered  sync.Map // the paths of the records that this hub offers, or is about to offer

	// The agent's loop takes mu, so no file is touched under it. A shared file system may hang for hours.
	mu      sync.Mutex
	jobs    map[wire.JobID][]*heldJob // oldest first
	workers int                       // number of bundles of workers, in all jobs
	busy    sync.WaitGroup
}

// A heldJob has consecutive bundles of one job, from any of the site's pilots. Their files are
// in one store, which is removed when all those bundles have been delivered.
type heldJob struct {
	id         wire.JobID
	lease      *lease
	store      *staging.Store
	index      *held.Index
	delivering *semaphore.Weighted // see maxDelivering

	// The following fields are guarded by holder.mu.
	users   int                           // requests and goroutines that use the lease
	entries int                           // number of users so far
	bundles map[wire.BundleID]*heldBundle // by the identity that [core.Node.Hold] has returned

	released  []string // the paths of the records that wait for [holder.purge]
	isPurging bool
}

// enter adds a user, who must call [holder.leave]. The caller holds holder.mu.
func (j *heldJob) enter() {
	j.users++
	j.entries++
}

// A heldBundle is a bundle that the hub offers. It is guarded by holder.mu.
type heldBundle struct {
	record     string                  // the path of its [held.Record]
	isOriginal bool                    // see [heldOutput]
	stop       context.CancelCauseFunc // stops the work on the bundle
}

// errReleased is the cause with which the work on a bundle stops if its files are no longer needed.
var errReleased = errors.New("the results were released")

func newHolder(ctx context.Context, cfg Config, st, shared *storage, outDirs *outDirs) *holder {
	ho := &holder{
		agent:    cfg.Agent,
		ctx:      ctx,
		maxHeld:  cfg.Boot.MaxHeld,
		storage:  st,
		shared:   shared,
		disk:     cfg.Agent.System(),
		outDirs:  outDirs,
		place:    held.Place{Site: cfg.Boot.Site, Dirs: func() []string { return resultDirs(cfg) }},
		log:      cfg.Log,
		incoming: make(chan struct{}, maxIncoming),
		jobs:     make(map[wire.JobID][]*heldJob),
	}
	ho.fullness = &fullness{probe: ho.probe}
	return ho
}

// serveHandover stores a bundle that a pilot transfers to this hub.
func (ho *holder) serveHandover(ctx context.Context, s *transport.Stream, h *wire.Handover) {
	answer := new(wire.Accepted)
	if err := ho.receive(ctx, s, h); err != nil {
		level := slog.LevelWarn
		if errors.Is(err, disk.ErrFull) || errors.Is(err, errTrafficQuota) {
			level = slog.LevelDebug // the pilot logs the refusal, and may retry all night
		}
		ho.log.Log(ctx, level, "cannot store a pilot's results", "job", h.Job.Short(), "pilot", s.Peer().ID.Short(), "error", err)
		answer.Error = wire.Text(err.Error())
		if s.Peer().Site == ho.place.Site {
			ho.fullness.failed(h, err)
		}
	}
	transport.Reply(s, answer)
}

// receive reads a bundle's stdout and stderr from the stream, fetches its files, and passes it to the core.
func (ho *holder) receive(ctx context.Context, s *transport.Stream, h *wire.Handover) error {
	now := ho.agent.System().Now()
	h.Bundle = *h.Bundle.Shifted(now.Add(-h.Now).Elapsed(), now.Elapsed()) // convert the times before any wait
	pilot := s.Peer().ID
	refusal := errors.New("the hub is shutting down")
	ask := func(_ mono.Instant, n *core.Node) {
		refusal = n.MayHold(pilot, h)
		h.Bundle.Host = n.Describe(pilot).Name
		if n.OnlyStores(pilot, h) {
			refusal = nil
		}
	}
	if err := ho.agent.Call(ctx, ask); err != nil || refusal != nil {
		return errors.Join(err, refusal)
	}

	if h.Bundle.Worker != nil {
		if err := ho.checkWorkers(); err != nil {
			return err
		}
	}

	ctx, done, err := ho.admit(ctx)
	if err != nil {
		return err
	}
	defer done()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if ho.shared.isUsable() {
		go ho.abortIfSharedHangs(ctx, done)
	}

	// Of a bundle that is in the job's output directory, the hub holds only the files that the launcher wants.
	request := ho.request(h.Job, filesOf(&h.Bundle), pilot)
	request.Only = ho.outDirs.wantedOf(h.Job, &h.Bundle)
	if request.Only != nil {
		h.Size = 0
	}
	j, release, err := ho.reserve(h.Job, h.Size)
	if err != nil {
		return err
	}
	defer release()
	if err := ho.checkTraffic(); err != nil {
		return err
	}

	output := &heldOutput{lease: j.lease}
	if h.Bundle.Worker != nil {
		err = output.read(s, j.id, h.Bundle.Worker, ho.log)
	}
	if err == nil && !request.Set.Root.IsZero() {
		err = j.store.Fetch(ctx, request)
	}
	if err == nil {
		output.record, err = ho.save(j, output, pilot, h)
	}
	if err != nil {
		ho.overflows(j, err) // the pilot tries again
		os.Remove(output.record)
		output.drop()
		return err
	}
	return ho.hold(j, output, pilot, h)
}

// save writes the record of a bundle whose files are in j's store, and returns its path.
func (ho *holder) save(j *heldJob, output *heldOutput, pilot wire.NodeID, h *wire.Handover) (string, error) {
	r := held.Record{Site: ho.place.Site, Pilot: pilot, Handover: *h, Origin: held.ClockOrigin(ho.agent.System().Now())}
	path := r.NewPath(j.lease.dir)
	ho.offered.Store(path, true)
	return path, r.Write(j.index, output.spools)
}

func filesOf(b *wire.Bundle) staging.Name { return staging.Name{Root: b.Root, Times: b.Times} }

// checkWorkers returns an error, and warns the user, if the hub cannot hold the results of another worker.
func (ho *holder) checkWorkers() error {
	ho.mu.Lock()
	defer ho.mu.Unlock()
	if ho.workers < maxHeldWorkers {
		return nil
	}
	ho.storage.warn(wire.LimitReached{Limit: wire.LimitHeldWorkers, Max: maxHeldWorkers})
	return fmt.Errorf("the hub already stores the results of %d workers, which is its limit", maxHeldWorkers)
}

var errTrafficQuota = errors.New("the results do not fit in the traffic quota of the hub's host")

// checkTraffic returns an error if the hub's host could not send on the results that it holds or has reserved room for.
// The pilot then keeps them. A copy that was removed without being sent does not count.
func (ho *holder) checkTraffic() error {
	if ho.maxHeld > 0 && ho.storage.sentResults.Load()+ho.storage.bytesOf(contentResults) > ho.maxHeld {
		return errTrafficQuota
	}
	return nil
}

// hold passes a complete bundle to the core, and adds it to j. It drops the output if the core refuses the bundle
// or already has it. It does not use the context of the pilot's request: the pilot may be killed now, and results
// that the core has accepted must not be removed.
func (ho *holder) hold(j *heldJob, output *heldOutput, pilot wire.NodeID, h *wire.Handover) error {
	var refusal error
	var added, onlyStores bool
	err := ho.agent.Call(ho.agent.Context(), func(now mono.Instant, n *core.Node) {
		onlyStores = n.OnlyStores(pilot, h)
		if onlyStores {
			return
		}

		var id wire.BundleID
		id, refusal = n.Hold(now, pilot, h)
		added = refusal == nil && ho.add(j, id, output, h)
	})
	if onlyStores {
		ho.offered.Delete(output.record)
		return nil
	}
	if !added {
		os.Remove(output.record)
		ho.offered.Delete(output.record)
		output.drop()
	}
	return errors.Join(err, refusal)
}

// add adds a bundle to j and reports whether it is new. For the bundle of a worker, it starts to send the stdout and
// stderr to the launcher.
func (ho *holder) add(j *heldJob, id wire.BundleID, output *heldOutput, h *wire.Handover) bool {
	ho.mu.Lock()
	defer ho.mu.Unlock()
	if earlier := ho.find(id); earlier != nil {
		// A pilot deletes its original once this hub has a copy. See TestCopyReplacesOriginal.
		if !earlier.bundles[id].isOriginal {
			return false
		}
		ho.remove(id, false)
	}
	ctx, stop := context.WithCancelCause(ho.ctx)
	j.bundles[id] = &heldBundle{record: output.record, isOriginal: output.isOriginal, stop: stop}
	if !id.IsWorker() {
		return true
	}
	ho.workers++

	launcher := func() wire.NodeID { // another launcher may have taken over
		answer := make(chan wire.NodeID, 1)
		if ho.agent.Call(ctx, func(_ mono.Instant, n *core.Node) { answer <- n.LauncherOf(h.Job) }) != nil {
			return wire.NodeID{}
		}
		return <-answer
	}
	open := func(ctx context.Context) (staging.Stream, error) {
		return ho.agent.OpenStream(ctx, launcher(), wire.StreamOutput)
	}
	ho.start(j, func() {
		informed := launcher()
		output.deliver(ctx, j.delivering, open, ho.log)
		if ctx.Err() != nil && !errors.Is(context.Cause(ctx), errReleased) {
			return // a later hub or launcher may deliver the output
		}
		output.drop()

		// The launcher may be killed before it has collected the worker. Its successor waits for the output too.
		for backoff.Sleep(ctx, spool.ConfirmEvery) {
			if current := launcher(); current != informed {
				informed = current
				output.deliver(ctx, j.delivering, open, ho.log)
			}
		}
	})
	return true
}

// start calls f in a new goroutine, during which j is not removed. The caller holds ho.mu.
func (ho *holder) start(j *heldJob, f func()) {
	j.enter()
	ho.busy.Go(func() {
		f()
		ho.leave(j)
	})
}

// admit waits until fewer than maxIncoming result sets are arriving. The returned context also ends when the
// hub closes, or done is called.
func (ho *holder) admit(ctx context.Context) (_ context.Context, done func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(ho.ctx, cancel)
	select {
	case ho.incoming <- struct{}{}:
		return ctx, sync.OnceFunc(func() {
			stop()
			cancel()
			<-ho.incoming
		}), nil
	case <-ctx.Done():
		stop()
		return nil, nil, ctx.Err()
	}
}

// request returns a request to fetch a file set from a pilot.
func (ho *holder) request(job wire.JobID, set staging.Name, pilot wire.NodeID) staging.Request {
	return staging.Request{Job: job, Set: set, Holders: []wire.NodeID{pilot}, Log: ho.log,
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			return ho.agent.OpenStream(ctx, holder, wire.StreamFetch)
		}}
}

// leave removes a user of j. The last one ends the lease, if all its results have been delivered.
func (ho *holder) leave(j *heldJob) {
	entries, isUnused := ho.removeUser(j)
	if isUnused && !held.HasRecords(j.lease.dir) {
		ho.endUnlessEntered(j, entries)
	}
}

// removeUser is the first step of [holder.leave]. It returns the number of j's users so far.
func (ho *holder) removeUser(j *heldJob) (entries int, isUnused bool) {
	ho.mu.Lock()
	defer ho.mu.Unlock()
	j.users--
	return j.entries, j.users == 0 && len(j.bundles) == 0
}

// endUnlessEntered ends j's lease, unless j has had more users than entries. See TestLateUserKeepsLease.
func (ho *holder) endUnlessEntered(j *heldJob, entries int) {
	ho.mu.Lock()
	defer ho.mu.Unlock()
	if j.entries != entries { // a later user decides
		return
	}
	j.lease.end()
	ho.jobs[j.id] = slices.DeleteFunc(ho.jobs[j.id], func(other *heldJob) bool { return other == j })
	if len(ho.jobs[j.id]) == 0 {
		delete(ho.jobs, j.id)
	}
}

// apply removes the results that the launcher has released. The other results of a
// job that has ended remain on the disk, for a later launcher.
func (ho *holder) apply(fx core.Effects) {
	ho.mu.Lock()
	defer ho.mu.Unlock()
	for _, id := range fx.Discards {
		ho.remove(id, true)
	}
	for _, id := range fx.Withdrawals {
		ho.remove(id, false)
	}
	for _, job := range fx.DroppedJobs {
		for _, j := range slices.Clone(ho.jobs[job]) {
			for id := range j.bundles {
				ho.remove(id, false)
			}
		}
	}
}

// find returns the state that has a bundle, or nil. The caller holds ho.mu.
func (ho *holder) find(id wire.BundleID) *heldJob {
	for _, j := range ho.jobs[id.Job] {
		if j.bundles[id] != nil {
			return j
		}
	}
	return nil
}

// remove stops offering a bundle. If the bundle was released, its record is removed, and later its files with their
// store. The caller holds ho.mu.
func (ho *holder) remove(id wire.BundleID, released bool) {
	j := ho.find(id)
	if j == nil {
		return
	}

	b := j.bundles[id]
	if released {
		b.stop(errReleased)
		j.released = append(j.released, b.record)
	} else {
		b.stop(nil)
		ho.offered.Delete(b.record)
	}

	delete(j.bundles, id)
	if id.IsWorker() {
		ho.workers--
	}
	if !j.isPurging {
		j.isPurging = true
		ho.start(j, func() { ho.purge(j) })
	}
}

// purge deletes the records of j's released bundles.
func (ho *holder) purge(j *heldJob) {
	for {
		ho.mu.Lock()
		records := j.released
		j.released = nil
		j.isPurging = len(records) > 0
		ho.mu.Unlock()
		if len(records) == 0 {
			return
		}

		for _, path := range records {
			os.Remove(path)
			ho.offered.Delete(path)
		}
	}
}

// close waits until nothing uses the results any more. The agent's loop has stopped, and ho.ctx has ended.
func (ho *holder) close() {
	for range maxIncoming {
		ho.incoming <- struct{}{} // filling the semaphore waits for the arriving results, and blocks new ones
	}
	ho.busy.Wait()
}
