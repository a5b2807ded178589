package hub

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// caches holds the files that a hub needs to manage jobs in place of their launcher: each job's files
// and packages, for pilots that start later, and the inputs of the site's share of a sweep's tasks. Package core
// decides when the hub manages a job.
//
// The hub downloads while the launcher is online, from the pilots of its site if they have the files. The files
// of a job are removed when the hub is no longer its standby manager. The [storage] may evict them earlier.
type caches struct {
	agent   *agent.Agent
	storage *storage
	log     *slog.Logger

	mu   sync.Mutex
	jobs map[wire.JobID]*jobCache
}

func newCaches(a *agent.Agent, st *storage, log *slog.Logger) *caches {
	return &caches{agent: a, storage: st, log: log, jobs: make(map[wire.JobID]*jobCache)}
}

func (c *caches) of(job wire.JobID) *jobCache {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.jobs[job]
}

// anyComplete reports whether a new pilot would find all files of at least one job here.
func (c *caches) anyComplete() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.jobs {
		if l := s.complete.Load(); l != nil && !l.ended() {
			return true
		}
	}
	return false
}

// apply handles the effects for a hub that may manage a job in place of the launcher.
func (c *caches) apply(ctx context.Context, fx core.Effects) {
	for _, o := range fx.Appointments {
		c.appoint(ctx, o)
	}
	for _, p := range fx.InputRequests {
		c.agent.Go(func() {
			set := staging.Name{}
			err := errMissing
			text := ""
			if s := c.of(p.Job); s != nil {
				set, err = s.prepare(ctx, p.Batch.Ranges)
			}
			if err != nil {
				text = err.Error()
			}
			c.agent.Do(func(now mono.Instant, n *core.Node) { n.Prepared(now, p.Job, p.Batch.Seq, set.Root, set.Times, text) })
		})
	}
}

var errMissing = errors.New("the launcher disconnected before the hub had cached the files")

func (c *caches) appoint(ctx context.Context, o core.Appointment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.jobs[o.Job]
	if o.Appointment == nil {
		if s != nil {
			s.cancel()
			delete(c.jobs, o.Job)
		}
		return
	}
	if s == nil {
		s = &jobCache{hub: c, job: o.Job, wake: make(chan struct{}, 1), tasks: make(map[uint32]*taskBlock)}
		ctx, s.cancel = context.WithCancel(ctx)
		c.jobs[o.Job] = s
		s.appointment.Store(o.Appointment) // run reads it at once
		c.agent.Go(func() { s.run(ctx) })
	}
	s.appointment.Store(o.Appointment)
	s.wakeUp()
}

// servePackages answers a pilot's request for the file set with a job's packages, as the launcher would.
func (c *caches) servePackages(ctx context.Context, st *transport.Stream, want *wire.PackagesWanted) {
	agent.AnswerWithSet(ctx, st, func() (staging.Name, error) { return c.packagesFor(ctx, st.Peer(), want) })
}

// packagesFor returns the set that a node requests, if the node may read it.
func (c *caches) packagesFor(ctx context.Context, from transport.Peer, want *wire.PackagesWanted) (staging.Name, error) {
	granted := false
	if err := c.agent.Call(ctx, func(_ mono.Instant, n *core.Node) { granted = n.MayRead(want.Job, from.ID) }); err != nil {
		return staging.Name{}, err
	}
	s := c.of(want.Job)
	if s == nil || !granted {
		return staging.Name{}, errMissing
	}
	return s.packagesFor(want)
}
