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
// the cleanup would take it for an undelivered result. The launcher therefore tells the hubs which jobs are complete.
// See TestSessionReleasesLateCopy.

const (
	releaseDelay   = time.Minute     // lets copies that are in transit arrive, and combines the requests for many jobs
	releaseTimeout = 3 * time.Second // for the requests to all hubs
)

// completeJobs lists the latest jobs whose results the launcher has stored completely. A failed request is not repeated,
// but the next one names those jobs again. It is safe for concurrent use.
type completeJobs struct {
	added chan struct{} // has a buffer of one

	mu  sync.Mutex
	ids []wire.JobID // oldest first; at most [wire.MaxReleasedJobs]
}

func (c *completeJobs) add(id wire.JobID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.ids, id) {
		return
	}
	if len(c.ids) == wire.MaxReleasedJobs {
		c.ids = c.ids[1:]
	}
	c.ids = append(c.ids, id)

	select {
	case c.added <- struct{}{}:
	default:
	}
}

func (c *completeJobs) list() []wire.JobID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.ids)
}

// ReleaseResults lets the hubs remove their copies of the results of an ended job. The caller must have stored all results
// of that job. ReleaseResults does not block, and may be called repeatedly.
func (s *Session) ReleaseResults(id wire.JobID) { s.complete.add(id) }

// releaseAfterJobs asks the hubs for a release some time after jobs have completed, until the session ends.
func (s *Session) releaseAfterJobs() {
	for {
		select {
		case <-s.complete.added:
		case <-s.life.Done():
			return
		}

		if backoff.Sleep(s.life, releaseDelay) {
			s.releaseAtHubs(s.life)
		}
	}
}

// releaseAtHubs asks all hubs to remove the results of the complete jobs. It only logs errors.
func (s *Session) releaseAtHubs(ctx context.Context) {
	request := &wire.ReleaseStored{Jobs: s.complete.list()}
	if len(request.Jobs) == 0 {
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
			if _, err := transport.Call[struct{}](ctx, s.Agent, p.ID, wire.StreamRelease, request); err != nil {
				s.log.Info("cannot release the results of complete jobs", "site", p.Site, "error", err)
			}
		})
	}
	asking.Wait()
}
