package hub

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	retryDelay  = time.Minute // retry delay after a failed download
	orderWait   = time.Minute // how long the hub delays its "ready" report while it waits for instructions to submit pilots; some sites never get any
	nearHolders = 2           // number of pilots that are asked for files before the launcher
)

// A sweepCache caches the files of one sweep on a hub.
type sweepCache struct {
	hub         *caches
	job         wire.JobID
	cancel      context.CancelFunc
	appointment atomic.Pointer[wire.Appointment]
	wake        chan struct{} // signals that the launcher has sent a new share of the tasks; capacity 1
	complete    atomic.Bool   // the job's files and packages have been fetched

	// The following fields belong to the goroutine of run. dir is set before tasks has an entry.
	dir     string
	reserve int64 // bytes that must stay free: half of the initial free space
	store   *staging.Store
	sets    map[staging.Name]bool // file sets that are in the store

	fallbacks []wire.PackagesWanted // the result of guessFallbacks; nil until it is known

	mu       sync.Mutex
	packages []Packages
	tasks    map[uint32]bool // tasks whose inputs are in dir
	served   []staging.Source
}

func (s *sweepCache) launcher() wire.NodeID { return s.appointment.Load().Mandate.By }

// run keeps the cache up to date until ctx ends, and then removes it.
func (s *sweepCache) run(ctx context.Context) {
	defer s.remove()
	type state struct {
		launcher wire.NodeID
		trouble  string
	}
	var reported state
	began := time.Now()
	for retryAt := began; ; {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
		if time.Now().Before(retryAt) {
			continue
		}
		now := state{launcher: s.launcher()}
		if err := s.fill(ctx); err != nil {
			s.hub.log.Info("cannot cache the sweep's files", "job", s.job.Short(), "error", err)
			now.trouble, retryAt = wire.Text(err.Error()), time.Now().Add(retryDelay)
		}
		if s.appointment.Load().Mandate.Pilots > 0 && !s.hub.ordered.Load() && time.Since(began) < orderWait {
			continue
		}
		if now != reported {
			if _, err := s.ask(ctx, Query{Trouble: now.trouble}); err == nil {
				reported = now
			}
		}
	}
}

// fill fetches the missing files that the hub needs to run its current share of the sweep without the
// launcher.
func (s *sweepCache) fill(ctx context.Context) error {
	a := s.appointment.Load()
	if !a.Queue && !a.Inputs {
		return nil // the pilots already have all files
	}
	if err := s.open(); err != nil {
		return err
	}
	if a.Queue {
		if err := s.fetchProgram(ctx, &a.Program); err != nil {
			return err
		}
		s.complete.Store(true)
	}
	for a.Inputs {
		missing, err := s.missing(a.Partition.Ranges())
		if len(missing) == 0 || err != nil {
			return err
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

func (s *sweepCache) open() (err error) {
	if s.store != nil {
		return nil
	}
	free, err := disk.Free(s.hub.dir)
	if err == nil && s.dir == "" {
		s.dir, err = os.MkdirTemp(s.hub.dir, "stock-")
	}
	if err != nil {
		return err
	}
	s.reserve = free / 2
	if s.store, err = staging.OpenStore(filepath.Join(s.dir, "files"), max(s.reserve, 1)); err == nil {
		s.serve(s.store)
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
	if s.fallbacks == nil {
		s.fallbacks = guessFallbacks(ctx, p)
	}
	answer, err := s.ask(ctx, Query{Platform: install.Platform(), Fallbacks: s.fallbacks})
	if err != nil {
		return err
	}
	for _, p := range answer.Packages {
		if err := s.fetch(ctx, p.Set); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.packages = answer.Packages
	return nil
}

// guessFallbacks returns the requests that a pilot on the hub's host would make for the job's fallback layers.
// The result is never nil.
func guessFallbacks(ctx context.Context, p *wire.Program) []wire.PackagesWanted {
	wanted := []wire.PackagesWanted{}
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

// fetch downloads a file set into the store, preferably from pilots of the hub's site.
func (s *sweepCache) fetch(ctx context.Context, set staging.Name) error {
	if s.sets[set] {
		return nil
	}
	var near []wire.NodeID
	err := s.hub.agent.Call(ctx, func(_ time.Duration, n *core.Node) {
		for _, p := range n.Peers() {
			if p.Role == wire.RolePilot && p.Site == s.appointment.Load().Mandate.Site && len(near) < nearHolders {
				near = append(near, p.ID)
			}
		}
	})
	if err == nil {
		err = s.store.Fetch(ctx, s.request(set, near...))
	}
	s.sets[set] = err == nil
	return err
}

func (s *sweepCache) packagesFor(want *wire.PackagesWanted) (staging.Name, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.packages {
		if p.Wanted.Same(want) {
			return p.Set, true
		}
	}
	return staging.Name{}, false
}

func taskName(index uint32) string { return strconv.FormatUint(uint64(index), 10) }

// missing removes the inputs of tasks that are no longer in share, the tasks that this site would run
// without the launcher. It returns the tasks whose inputs are not cached. The list is in descending order,
// because the launcher dispatches from the lowest index.
func (s *sweepCache) missing(share []wire.Range) (list []uint32, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.tasks {
		at := sort.Search(len(share), func(k int) bool { return i < share[k].First+share[k].Count })
		if at == len(share) || i < share[at].First {
			delete(s.tasks, i)
			err = errors.Join(err, disk.Remove(filepath.Join(s.dir, taskName(i))))
		}
	}
	for _, r := range share {
		for i := r.First; i < r.First+r.Count; i++ {
			if !s.tasks[i] {
				list = append(list, i)
			}
		}
	}
	slices.Reverse(list)
	return list, err
}

// fetchTasks fetches the per-task inputs of tasks.
func (s *sweepCache) fetchTasks(ctx context.Context, tasks []uint32) error {
	free, err := disk.Free(s.dir)
	if err != nil {
		return err
	}
	answer, err := s.ask(ctx, Query{Tasks: tasks})
	if err != nil {
		return err
	}
	part, err := os.MkdirTemp(s.dir, "part-")
	if err != nil {
		return err
	}
	defer disk.Remove(part) //nolint:errcheck // sweepCache.remove deletes the parent directory
	if !answer.Inputs.Root.IsZero() {
		root, err := os.OpenRoot(part)
		if err != nil {
			return err
		}
		request := staging.ResultRequest{Request: s.request(answer.Inputs), Room: max(free-s.reserve, 1)}
		_, err = new(staging.Gathered).Fetch(ctx, request, root)
		if err := errors.Join(err, root.Close()); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range tasks {
		if err := os.Rename(filepath.Join(part, taskName(i)), filepath.Join(s.dir, taskName(i))); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		s.tasks[i] = true
	}
	return nil
}

// prepare builds and serves the file set with the per-task inputs of a batch.
func (s *sweepCache) prepare(ctx context.Context, batch []wire.Range) (staging.Name, error) {
	var inputs []staging.Input
	for _, r := range batch {
		for i := r.First; i < r.First+r.Count; i++ {
			s.mu.Lock()
			cached := s.tasks[i]
			s.mu.Unlock()
			if !cached {
				return staging.Name{}, errMissing
			}
			dir := filepath.Join(s.dir, taskName(i))
			if _, err := os.Lstat(dir); err == nil { // a task may have no files
				inputs = append(inputs, staging.Input{Src: dir, Dst: taskName(i)})
			}
		}
	}
	if len(inputs) == 0 {
		return staging.Name{}, nil
	}
	built, err := staging.Build(ctx, inputs, staging.BuildOptions{})
	if err != nil {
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
	clear(s.tasks)
	if s.store != nil {
		s.store.Close()
	}
	if s.dir == "" {
		return
	}
	if err := disk.Remove(s.dir); err != nil {
		s.hub.log.Warn("cannot remove the sweep's file cache", "error", err)
	}
}
