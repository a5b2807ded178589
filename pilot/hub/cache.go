package hub

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/staging"
)

const (
	retryDelay  = time.Minute // retry delay after a failed download
	nearHolders = 2           // number of pilots that are asked for files before the launcher
)

// A sweepCache caches the files of one sweep on a hub.
type sweepCache struct {
	hub         *caches
	job         wire.JobID
	cancel      context.CancelFunc
	appointment atomic.Pointer[wire.Appointment]
	wake        chan struct{}            // signals that the launcher has sent a new share of the tasks; capacity 1
	complete    atomic.Pointer[lease]    // the lease with the job's files and packages, once they have been fetched
	download    atomic.Pointer[download] // the latest one; nil before the first

	// The following fields belong to the goroutine of run.
	lease *lease // for the job's files and packages; set under mu, so that packagesFor can read it
	store *staging.Store
	sets  map[staging.Name]bool // file sets that are in the store

	seen staging.Seen // the chunks of the tasks' inputs, so that a file of many tasks is downloaded once

	fallbacks []wire.PackagesWanted // the result of guessFallbacks

	mu       sync.Mutex
	packages []Packages
	tasks    map[uint32]*taskBlock // the tasks whose inputs have been fetched
	served   []staging.Source
}

// A download is the transfer of one fallback by [sweepCache.prefetch].
type download struct {
	want wire.PackagesWanted
	done chan struct{}
}

// A taskBlock has the inputs of tasks that were fetched together. Each block has its own lease, so that results evict
// only as many inputs as necessary.
type taskBlock struct {
	lease *lease // its directory has a subdirectory for each task that has input files
	tasks int    // number of entries in sweepCache.tasks that refer to the block
}

func (s *sweepCache) launcher() wire.NodeID { return s.appointment.Load().Mandate.By }

func (s *sweepCache) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// run keeps the cache up to date until ctx ends, and then removes it.
func (s *sweepCache) run(ctx context.Context) {
	defer s.remove()

	s.fallbacks = guessFallbacks(ctx, &s.appointment.Load().Program)
	prefetchOnce := sync.OnceFunc(func() {
		for _, want := range s.fallbacks {
			if err := s.prefetch(ctx, want); err != nil {
				s.hub.log.Info("cannot fetch a fallback for queued pilots", "job", s.job.Short(), "error", err)
			}
		}
	})

	type state struct {
		launcher wire.NodeID
		trouble  string
		cached   bool
	}
	var reported state
	for retryAt := time.Now(); ; {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}

		if a := s.appointment.Load(); a.Queue || a.Later { // the site may get workers
			prefetchOnce()
		}
		if time.Now().Before(retryAt) || s.appointment.Load().Later {
			continue
		}
		now := state{launcher: s.launcher(), cached: s.appointment.Load().Queue}
		if err := s.fill(ctx); err != nil {
			s.hub.log.Info("cannot cache the sweep's files", "job", s.job.Short(), "error", err)
			now.trouble = wire.Text(err.Error())
			retryAt = time.Now().Add(retryDelay)
		}

		if now != reported {
			if _, err := s.ask(ctx, Query{Trouble: now.trouble, Cached: now.cached}); err == nil {
				reported = now
			}
		}
	}
}

// prefetch fetches a fallback, such as a Java runtime, if the site's first pilot is still queued.
func (s *sweepCache) prefetch(ctx context.Context, want wire.PackagesWanted) error {
	if near, err := s.nearPilots(ctx); err != nil || len(near) > 0 {
		return err
	}

	if err := s.open(ctx); err != nil {
		return err
	}

	done := make(chan struct{})
	defer close(done)
	s.download.Store(&download{want, done})
	q := Query{Fallbacks: []wire.PackagesWanted{want}}
	return s.lease.use(ctx, func(ctx context.Context) error { return s.fetchPackages(ctx, q) })
}

// fill fetches the missing files that the hub needs to run its current share of the sweep without the
// launcher.
func (s *sweepCache) fill(ctx context.Context) error {
	a := s.appointment.Load()
	if !a.Queue && !a.Inputs {
		return nil // the pilots already have all files
	}
	if a.Queue {
		if err := s.open(ctx); err != nil {
			return err
		}
		if err := s.lease.use(ctx, func(ctx context.Context) error { return s.fetchProgram(ctx, &a.Program) }); err != nil {
			return err
		}
		s.complete.Store(s.lease)
	}

	for a.Inputs {
		missing := s.missing(a.Partition.Ranges())
		if len(missing) == 0 {
			return nil
		}
		for block := range slices.Chunk(missing, maxTasks) {
			if err := s.fetchTasks(ctx, block); err != nil {
				return err
			}
			if newer := s.appointment.Load(); newer != a {
				a = newer
				break
			}
		}
	}
	return nil
}

// open opens a store for the job's files and packages, unless there is one that has not been evicted.
func (s *sweepCache) open(ctx context.Context) (err error) {
	if s.lease != nil && !s.lease.ended() {
		return nil
	}

	fresh := s.hub.storage.newLease(contentInputs)
	s.mu.Lock()
	s.lease = fresh
	s.packages = nil
	s.mu.Unlock()

	s.sets = make(map[staging.Name]bool)
	if s.store, err = s.lease.openStore(ctx, s.job); err != nil {
		s.lease.end()
	}
	return err
}

func (s *sweepCache) serve(src staging.Source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.served = append(s.served, src)
	s.hub.agent.Library().Add(s.job, src)
}

func (s *sweepCache) request(set staging.Name, holders ...wire.NodeID) staging.Request {
	return staging.Request{Job: s.job, Set: set, Holders: append(holders, s.launcher()), Log: s.hub.log,
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			return s.hub.agent.OpenStream(ctx, holder, wire.StreamFetch)
		}}
}

// fetchProgram fetches the job's files and packages.
func (s *sweepCache) fetchProgram(ctx context.Context, p *wire.Program) error {
	if err := s.fetch(ctx, staging.Name{Root: p.Root, Times: p.Times}); err != nil || len(p.Packages) == 0 {
		return err
	}
	return s.fetchPackages(ctx, Query{Platform: install.Platform(), Fallbacks: s.fallbacks})
}

// fetchPackages fetches the packages with which the launcher answers q.
func (s *sweepCache) fetchPackages(ctx context.Context, q Query) error {
	answer, err := s.ask(ctx, q)
	if err != nil {
		return err
	}

	for _, p := range answer.Packages {
		if err := s.fetch(ctx, p.Set); err != nil {
			return err
		}

		s.mu.Lock()
		s.packages = slices.DeleteFunc(s.packages, func(old Packages) bool { return old.Wanted.Same(&p.Wanted) })
		s.packages = append(s.packages, p)
		s.mu.Unlock()
	}
	return nil
}

// guessFallbacks returns the requests that a pilot on the hub's host would make for the job's fallback layers.
func guessFallbacks(ctx context.Context, p *wire.Program) (wanted []wire.PackagesWanted) {
	for _, layer := range p.Packages {
		if layer.Needs == nil {
			continue
		}

		verdict, _ := native.ThisHost(native.NewLoader("", "")).Check(layer.Needs) // an unfit host lacks nothing that can be sent
		lacks := verdict.Lacks
		if layer.Needs.Java > 0 {
			release := int(max(layer.Needs.Java, p.Java))
			if _, err := new(runtimes.Finder).Java(ctx, release, ""); err != nil {
				lacks = []string{runtimes.JavaLack(release)}
			}
		}
		for _, name := range layer.Needs.Apptainer {
			if _, err := runtimes.FindProgram(name, os.Getenv("PATH")); err != nil {
				lacks = []string{wire.LacksApptainer}
			}
		}

		if len(lacks) > 0 {
			wanted = append(wanted, wire.PackagesWanted{Layer: layer.Name, Platform: install.Platform(), Lacks: lacks})
		}
	}
	return wanted
}

// nearPilots returns up to nearHolders pilots of the hub's site.
func (s *sweepCache) nearPilots(ctx context.Context) ([]wire.NodeID, error) {
	var near []wire.NodeID
	err := s.hub.agent.Call(ctx, func(_ mono.Instant, n *core.Node) {
		for _, p := range n.Peers() {
			if p.Role == wire.RolePilot && p.Site == s.appointment.Load().Mandate.Site && len(near) < nearHolders {
				near = append(near, p.ID)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return near, nil
}

// fetch downloads a file set into the store, preferably from pilots of the hub's site.
func (s *sweepCache) fetch(ctx context.Context, set staging.Name) error {
	if s.sets[set] {
		return nil
	}
	near, err := s.nearPilots(ctx)
	if err == nil {
		err = s.store.Fetch(ctx, s.request(set, near...))
	}
	if err != nil {
		return err
	}

	s.sets[set] = true
	if !s.hub.storage.fillsCache {
		return nil
	}
	if err := s.store.AddToCache(s.job); err != nil {
		s.hub.log.Warn("cannot add files to the site's cache", "error", err)
	}
	return nil
}

// packagesFor returns the cached set that answers want. It waits if that set is being prefetched.
func (s *sweepCache) packagesFor(want *wire.PackagesWanted) (staging.Name, error) {
	if d := s.download.Load(); d != nil && d.want.Same(want) {
		<-d.done
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.packages {
		if p.Wanted.Same(want) && !s.lease.ended() {
			return p.Set, nil
		}
	}
	return staging.Name{}, errMissing
}

func taskName(index uint32) string { return strconv.FormatUint(uint64(index), 10) }

// missing removes the inputs of tasks that are no longer in share, the tasks that this site would run
// without the launcher. It returns the tasks whose inputs are not cached. The list is in descending order,
// because the launcher dispatches from the lowest index.
func (s *sweepCache) missing(share []wire.Range) (list []uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, block := range s.tasks {
		at := sort.Search(len(share), func(k int) bool { return i < share[k].First+share[k].Count })
		inShare := at < len(share) && i >= share[at].First
		if inShare && !block.lease.ended() {
			continue
		}
		delete(s.tasks, i)
		block.tasks--
		if block.tasks == 0 {
			block.lease.end()
		}
	}

	for _, r := range share {
		for i := r.First; i < r.First+r.Count; i++ {
			if s.tasks[i] == nil {
				list = append(list, i)
			}
		}
	}
	slices.Reverse(list)
	return list
}

// fetchTasks fetches the per-task inputs of tasks that are not cached.
func (s *sweepCache) fetchTasks(ctx context.Context, tasks []uint32) error {
	answer, err := s.ask(ctx, Query{Tasks: tasks})
	if err != nil {
		return err
	}

	block := &taskBlock{lease: s.hub.storage.newLease(contentInputs), tasks: len(tasks)}
	if !answer.Inputs.Root.IsZero() {
		err := block.lease.use(ctx, func(ctx context.Context) error { return block.fetch(ctx, s.request(answer.Inputs), &s.seen) })
		if err != nil {
			block.lease.end()
			return err
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range tasks {
		s.tasks[i] = block
	}
	return nil
}

// fetch downloads the block's files, and counts them against the quota.
func (b *taskBlock) fetch(ctx context.Context, r staging.Request, seen *staging.Seen) error {
	room, err := b.lease.room()
	if err != nil {
		return err
	}
	var size int64
	r.Progress = func(_, total int64) { size = total }
	place := func(name string) string { return filepath.Join(b.lease.dir, name) }

	return withNewDir(b.lease.dir, func(root *os.Root) error {
		arrived, err := new(staging.Gathered).Fetch(ctx, staging.ResultRequest{Request: r, Room: max(room, 1), Seen: seen, Place: place}, root)
		if err != nil {
			return err
		}
		return b.lease.Reserve(size + int64(arrived.Files+b.tasks)*staging.BlockSize)
	})
}

// prepare builds and serves the file set with the per-task inputs of a batch.
func (s *sweepCache) prepare(ctx context.Context, batch []wire.Range) (staging.Name, error) {
	var inputs []staging.Input
	var leases []*lease
	for _, r := range batch {
		for i := r.First; i < r.First+r.Count; i++ {
			s.mu.Lock()
			block := s.tasks[i]
			s.mu.Unlock()
			if block == nil {
				return staging.Name{}, errMissing
			}
			leases = append(leases, block.lease)

			dir := filepath.Join(block.lease.dir, taskName(i))
			if _, err := os.Lstat(dir); err == nil { // a task may have no files
				inputs = append(inputs, staging.Input{Src: dir, Dst: taskName(i)})
			}
		}
	}

	var built *staging.Built
	var err error
	if len(inputs) > 0 {
		built, err = staging.Build(ctx, inputs, staging.BuildOptions{})
	}
	// Check the leases last, because a task whose files were being removed would seem to have fewer or none.
	if slices.ContainsFunc(leases, (*lease).ended) {
		return staging.Name{}, errEvicted
	}
	if len(inputs) == 0 || err != nil {
		return staging.Name{}, err
	}
	s.serve(built.Set)
	return built.Name(), nil
}

func (s *sweepCache) remove() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, src := range s.served {
		s.hub.agent.Library().Remove(s.job, src)
	}
	for _, block := range s.tasks {
		block.lease.end()
	}
	clear(s.tasks)
	if s.lease != nil {
		s.lease.end()
	}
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
