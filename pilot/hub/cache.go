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

// A jobCache caches the files of one gang or sweep on a hub.
type jobCache struct {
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

// A download is the transfer of one fallback by [jobCache.prefetch].
type download struct {
	want wire.PackagesWanted
	done chan struct{}
}

// A taskBlock has the inputs of tasks that were fetched together. Each block has its own lease, so that results evict
// only as many inputs as necessary.
type taskBlock struct {
	lease *lease // its directory has a subdirectory for each task that has input files
	tasks int    // number of entries in jobCache.tasks that refer to the block
}

func (c *jobCache) launcher() wire.NodeID { return c.appointment.Load().Mandate.By }

func (c *jobCache) wakeUp() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// run keeps the cache up to date until ctx ends, and then removes it.
func (c *jobCache) run(ctx context.Context) {
	defer c.remove()

	c.fallbacks = guessFallbacks(ctx, &c.appointment.Load().Program)
	prefetchOnce := sync.OnceFunc(func() {
		for _, want := range c.fallbacks {
			if err := c.prefetch(ctx, want); err != nil {
				c.hub.log.Info("cannot fetch a fallback for queued pilots", "job", c.job.Short(), "error", err)
			}
		}
	})

	type state struct {
		launcher wire.NodeID
		trouble  string
		cached   bool
	}
	var reported, now state
	for retryAt := time.Now(); ; {
		select {
		case <-c.wake:
		case <-ctx.Done():
			return
		}

		if a := c.appointment.Load(); a.Queue || a.Later { // the site may get workers
			prefetchOnce()
		}
		awaitsRetry := time.Now().Before(retryAt) && c.launcher() == now.launcher
		if awaitsRetry || c.appointment.Load().Later {
			continue
		}
		now = state{launcher: c.launcher(), cached: c.appointment.Load().Queue}
		retryAt = time.Now()
		if err := c.fill(ctx); err != nil {
			c.hub.log.Info("cannot cache the sweep's files", "job", c.job.Short(), "error", err)
			now.trouble = wire.Text(err.Error())
			retryAt = time.Now().Add(retryDelay)
		}

		// If the launcher was replaced meanwhile, its successor's appointment starts the next round.
		if now != reported && now.launcher == c.launcher() {
			if _, err := c.ask(ctx, Query{Trouble: now.trouble, Cached: now.cached}); err == nil {
				reported = now
			}
		}
	}
}

// prefetch fetches a fallback, such as a Java runtime, if the site's first pilot is still queued.
func (c *jobCache) prefetch(ctx context.Context, want wire.PackagesWanted) error {
	if near, err := c.nearPilots(ctx); err != nil || len(near) > 0 {
		return err
	}

	if err := c.open(ctx); err != nil {
		return err
	}

	done := make(chan struct{})
	defer close(done)
	c.download.Store(&download{want, done})
	q := Query{Fallbacks: []wire.PackagesWanted{want}}
	return c.lease.use(ctx, func(ctx context.Context) error { return c.fetchPackages(ctx, q) })
}

// fill fetches the missing files that the hub needs to run its current share of the job without the
// launcher.
func (c *jobCache) fill(ctx context.Context) error {
	a := c.appointment.Load()
	if !a.Queue && !a.Inputs {
		return nil // the pilots already have all files
	}
	if a.Queue {
		if err := c.open(ctx); err != nil {
			return err
		}
		if err := c.lease.use(ctx, func(ctx context.Context) error { return c.fetchProgram(ctx, &a.Program) }); err != nil {
			return err
		}
		c.complete.Store(c.lease)
	}

	for a.Inputs {
		missing := c.missing(a.Partition.Ranges())
		if len(missing) == 0 {
			return nil
		}
		for block := range slices.Chunk(missing, maxTasks) {
			if err := c.fetchTasks(ctx, block); err != nil {
				return err
			}
			if newer := c.appointment.Load(); newer != a {
				a = newer
				break
			}
		}
	}
	return nil
}

// open opens a store for the job's files and packages, unless there is one that has not been evicted.
func (c *jobCache) open(ctx context.Context) (err error) {
	if c.lease != nil && !c.lease.ended() {
		return nil
	}

	fresh := c.hub.storage.newLease(contentInputs)
	c.mu.Lock()
	c.lease = fresh
	c.packages = nil
	c.mu.Unlock()

	c.sets = make(map[staging.Name]bool)
	if c.store, err = c.lease.openStore(ctx, c.job); err != nil {
		c.lease.end()
	}
	return err
}

func (c *jobCache) serve(src staging.Source) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.served = append(c.served, src)
	c.hub.agent.Library().Add(c.job, src)
}

// errNewLauncher ends a download from a launcher that has been replaced. Its successor has other file sets.
var errNewLauncher = errors.New("another launcher has taken over the job")

// request returns the request to download a set from the given holders, or else from the launcher.
func (c *jobCache) request(set staging.Name, holders ...wire.NodeID) staging.Request {
	launcher := c.launcher()
	return staging.Request{Job: c.job, Set: set, Holders: append(holders, launcher), Log: c.hub.log,
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			if c.launcher() != launcher {
				return nil, staging.Fatal(errNewLauncher)
			}
			return c.hub.agent.OpenStream(ctx, holder, wire.StreamFetch)
		}}
}

// fetchProgram fetches the job's files and packages.
func (c *jobCache) fetchProgram(ctx context.Context, p *wire.Program) error {
	if err := c.fetch(ctx, staging.Name{Root: p.Root, Times: p.Times}); err != nil || len(p.Packages) == 0 {
		return err
	}
	return c.fetchPackages(ctx, Query{Platform: install.Platform(), Fallbacks: c.fallbacks})
}

// fetchPackages fetches the packages with which the launcher answers q.
func (c *jobCache) fetchPackages(ctx context.Context, q Query) error {
	answer, err := c.ask(ctx, q)
	if err != nil {
		return err
	}

	for _, p := range answer.Packages {
		if err := c.fetch(ctx, p.Set); err != nil {
			return err
		}

		c.mu.Lock()
		c.packages = slices.DeleteFunc(c.packages, func(old Packages) bool { return old.Wanted.Same(&p.Wanted) })
		c.packages = append(c.packages, p)
		c.mu.Unlock()
	}
	return nil
}

// guessFallbacks returns the requests that a pilot on the hub's host would make for the job's fallback layers.
func guessFallbacks(ctx context.Context, p *wire.Program) (wanted []wire.PackagesWanted) {
	for _, layer := range p.Packages {
		if layer.Needs == nil {
			continue
		}

		host := native.ThisHost(native.NewLoader("", ""))
		verdict, _ := host.Check(layer.Needs) // an unfit host lacks nothing that can be sent
		lacks := slices.Concat(verdict.Lacks, host.CheckInstalled(layer.Needs, hasProgram).Lacks)
		if layer.Needs.Java > 0 {
			release := int(max(layer.Needs.Java, p.Java))
			if _, err := new(runtimes.Finder).Java(ctx, release, ""); err != nil {
				lacks = []string{runtimes.JavaLack(release)}
			}
		}
		for _, name := range layer.Needs.Apptainer {
			if !hasProgram(name) {
				lacks = []string{wire.LacksApptainer}
			}
		}

		if len(lacks) > 0 {
			wanted = append(wanted, wire.PackagesWanted{Layer: layer.Name, Platform: install.Platform(), Lacks: lacks})
		}
	}
	return wanted
}

// hasProgram reports whether a program is on the hub's PATH.
func hasProgram(name string) bool {
	_, err := runtimes.FindProgram(name, os.Getenv("PATH"))
	return err == nil
}

// nearPilots returns up to nearHolders pilots of the hub's site.
func (c *jobCache) nearPilots(ctx context.Context) ([]wire.NodeID, error) {
	var near []wire.NodeID
	err := c.hub.agent.Call(ctx, func(_ mono.Instant, n *core.Node) {
		for _, p := range n.Peers() {
			if p.Role == wire.RolePilot && p.Site == c.appointment.Load().Mandate.Site && len(near) < nearHolders {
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
func (c *jobCache) fetch(ctx context.Context, set staging.Name) error {
	if c.sets[set] {
		return nil
	}
	near, err := c.nearPilots(ctx)
	if err == nil {
		err = c.store.Fetch(ctx, c.request(set, near...))
	}
	if err != nil {
		return err
	}

	c.sets[set] = true
	if !c.hub.storage.fillsCache {
		return nil
	}
	if err := c.store.AddToCache(c.job); err != nil {
		c.hub.log.Warn("cannot add files to the site's cache", "error", err)
	}
	return nil
}

// packagesFor returns the cached set that answers want. It waits if that set is being prefetched.
func (c *jobCache) packagesFor(want *wire.PackagesWanted) (staging.Name, error) {
	if d := c.download.Load(); d != nil && d.want.Same(want) {
		<-d.done
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.packages {
		if p.Wanted.Same(want) && !c.lease.ended() {
			return p.Set, nil
		}
	}
	return staging.Name{}, errMissing
}

func taskName(index uint32) string { return strconv.FormatUint(uint64(index), 10) }

// missing removes the inputs of tasks that are no longer in share, the tasks that this site would run
// without the launcher. It returns the tasks whose inputs are not cached. The list is in descending order,
// because the launcher dispatches from the lowest index.
func (c *jobCache) missing(share []wire.Range) (list []uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, block := range c.tasks {
		at := sort.Search(len(share), func(k int) bool { return i < share[k].First+share[k].Count })
		inShare := at < len(share) && i >= share[at].First
		if inShare && !block.lease.ended() {
			continue
		}
		delete(c.tasks, i)
		block.tasks--
		if block.tasks == 0 {
			block.lease.end()
		}
	}

	for _, r := range share {
		for i := r.First; i < r.First+r.Count; i++ {
			if c.tasks[i] == nil {
				list = append(list, i)
			}
		}
	}
	slices.Reverse(list)
	return list
}

// fetchTasks fetches the per-task inputs of tasks that are not cached.
func (c *jobCache) fetchTasks(ctx context.Context, tasks []uint32) error {
	answer, err := c.ask(ctx, Query{Tasks: tasks})
	if err != nil {
		return err
	}

	block := &taskBlock{lease: c.hub.storage.newLease(contentInputs), tasks: len(tasks)}
	if !answer.Inputs.Root.IsZero() {
		err := block.lease.use(ctx, func(ctx context.Context) error { return block.fetch(ctx, c.request(answer.Inputs), &c.seen) })
		if err != nil {
			block.lease.end()
			return err
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, i := range tasks {
		c.tasks[i] = block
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
func (c *jobCache) prepare(ctx context.Context, batch []wire.Range) (staging.Name, error) {
	var inputs []staging.Input
	var leases []*lease
	for _, r := range batch {
		for i := r.First; i < r.First+r.Count; i++ {
			c.mu.Lock()
			block := c.tasks[i]
			c.mu.Unlock()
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
	c.serve(built.Set)
	return built.Name(), nil
}

func (c *jobCache) remove() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, src := range c.served {
		c.hub.agent.Library().Remove(c.job, src)
	}
	for _, block := range c.tasks {
		block.lease.end()
	}
	clear(c.tasks)
	if c.lease != nil {
		c.lease.end()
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
