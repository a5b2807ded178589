package session

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A pilot may copy a result to its hub while the launcher downloads that result from the pilot. If the job then ends before
// the hub has reported the copy, the launcher never releases it. The hub would keep the copy until the session ends, and
// the cleanup would take it for an undelivered result. The launcher therefore tells the hubs which results it has
// stored. See TestSessionReleasesLateCopy and TestStoppedJobReleasesCopy.

const (
	releaseDelay   = time.Minute     // lets copies that are in transit arrive, and combines the requests for many jobs
	releaseTimeout = 3 * time.Second // for the requests to all hubs
)

// releases lists the latest results that the launcher has stored. A failed request is not repeated, but the next one names
// those results again. It is safe for concurrent use.
type releases struct {
	added chan struct{} // has a buffer of one

	mu     sync.Mutex
	latest wire.ReleaseStored // oldest first
}

func (r *releases) add(m wire.ReleaseStored) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latest.Jobs = appendLatest(r.latest.Jobs, m.Jobs)
	r.latest.Workers = appendLatest(r.latest.Workers, m.Workers)

	select {
	case r.added <- struct{}{}:
	default:
	}
}

// appendLatest returns a new slice with the last [wire.MaxReleased] elements of list and more.
func appendLatest[E any](list, more []E) []E {
	all := slices.Concat(list, more)
	return all[max(len(all)-wire.MaxReleased, 0):]
}

func (r *releases) request() wire.ReleaseStored {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.latest
}

// ReleaseResults lets the hubs remove their copies of the results of an ended job. The caller must have stored all results
// of that job. ReleaseResults does not block.
func (s *Session) ReleaseResults(id wire.JobID) {
	s.releases.add(wire.ReleaseStored{Jobs: []wire.JobID{id}})
}

// ReleaseWorkers is like [Session.ReleaseResults], for a job of which the caller has stored only some results.
func (s *Session) ReleaseWorkers(stored []wire.StoredWorker) {
	s.releases.add(wire.ReleaseStored{Workers: stored})
}

// releaseAfterJobs asks the hubs for a release some time after jobs have ended, until the session ends.
func (s *Session) releaseAfterJobs() {
	for {
		select {
		case <-s.releases.added:
		case <-s.life.Done():
			return
		}

		if backoff.Sleep(s.life, releaseDelay) {
			s.releaseAtHubs(s.life)
		}
	}
}

// releaseAtHubs asks all hubs to remove their copies of the stored results. It only logs errors.
func (s *Session) releaseAtHubs(ctx context.Context) {
	request := s.releases.request()
	if len(request.Jobs) == 0 && len(request.Workers) == 0 {
		return
	}

	var peers []wire.Peer
	if s.Agent.Call(ctx, func(_ mono.Instant, n *core.Node) { peers = n.Peers() }) != nil {
		return
	}

	ctx, cancel := timing.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for _, p := range peers {
		if p.Role != wire.RoleHub {
			continue
		}
		asking.Go(func() {
			if _, err := transport.Call[struct{}](ctx, s.Agent, p.ID, wire.StreamRelease, &request); err != nil {
				s.log.Info("cannot release the copies of stored results", "site", p.Site, "error", err)
			}
		})
	}
	asking.Wait()
}
