package hub

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// This file keeps, on a hub, the files that the hub needs when it manages a sweep in the place of
// its launcher: the job's files and packages for pilots that come later, and the own files of the tasks
// in its share. Package core decides when the hub manages, and does it.
//
// The hub fetches while the launcher is there, from the pilots of its site where they have the files.
// A sweep takes half of the free space at most. All is removed when the mandate or the job ends.

// Caches are the files of all sweeps that a hub is appointed for.
type Caches struct {
	agent *agent.Agent
	dir   string // in which each has a directory
	log   *slog.Logger

	ordered atomic.Bool

	mu   sync.Mutex
	jobs map[wire.JobID]*stock
}

// NewCaches returns the stocks of a hub. They end with its agent.
func NewCaches(a *agent.Agent, dir string, log *slog.Logger) *Caches {
	return &Caches{agent: a, dir: dir, log: log, jobs: make(map[wire.JobID]*stock)}
}

func (m *Caches) of(job wire.JobID) *stock {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.jobs[job]
}

// Ordered tells that the hub has a grow order, and so can replace pilots.
func (m *Caches) Ordered() { m.ordered.Store(true) }

// Complete reports whether a pilot that comes now would find the files of a sweep here.
func (m *Caches) Complete() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.jobs {
		if s.complete.Load() {
			return true
		}
	}
	return false
}

// Apply does the part of the core's effects that concerns managers.
func (m *Caches) Apply(ctx context.Context, fx core.Effects) {
	for _, o := range fx.Appointments {
		m.appoint(ctx, o)
	}
	for _, p := range fx.InputRequests {
		m.agent.Go(func() {
			set, err, text := staging.Name{}, errMissing, ""
			if s := m.of(p.Job); s != nil {
				set, err = s.prepare(ctx, p.Batch.Ranges)
			}
			if err != nil {
				text = err.Error()
			}
			m.agent.Do(func(now time.Duration, n *core.Node) { n.Prepared(now, p.Job, p.Batch.Seq, set.Root, set.Times, text) })
		})
	}
}

var errMissing = errors.New("the launcher went away before the hub had them")

func (m *Caches) appoint(ctx context.Context, o core.Appointment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.jobs[o.Job]
	if o.Appointment == nil {
		if s != nil {
			s.end()
			delete(m.jobs, o.Job)
		}
		return
	}
	if s == nil {
		s = &stock{hub: m, job: o.Job, news: make(chan struct{}, 1), sets: make(map[staging.Name]bool), tasks: make(map[uint32]bool)}
		ctx, s.end = context.WithCancel(ctx)
		m.jobs[o.Job] = s
		m.agent.Go(func() { s.run(ctx) })
	}
	s.appointment.Store(o.Appointment)
	select {
	case s.news <- struct{}{}:
	default:
	}
}

// ServePackages tells a pilot which set has a job's packages, as the launcher would.
func (m *Caches) ServePackages(ctx context.Context, from transport.Peer, want *wire.PackagesWanted) *wire.Packages {
	granted := false
	if m.agent.Call(ctx, func(_ time.Duration, n *core.Node) { granted = n.MayRead(want.Job, from.ID) }) != nil {
		return nil
	}
	answer := &wire.Packages{Error: errMissing.Error()}
	if s := m.of(want.Job); s != nil && granted {
		if set, ok := s.packagesFor(want); ok {
			answer = &wire.Packages{Root: set.Root, Times: set.Times}
		}
	}
	return answer
}
