package roster

import (
	"context"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A Node holds the rosters (tables of worker locations) of the jobs that one node manages or runs workers
// for. The zero value is ready to use.
type Node struct {
	Host string // name of this host; must be set before the first Apply
	// Private withholds this host's address from the other nodes. It must be set before the first Apply.
	Private bool

	mu        sync.Mutex
	jobs      map[wire.JobID]*Roster
	following sync.WaitGroup
}

// Job returns the roster of a job, or nil if this node has none.
func (n *Node) Job(id wire.JobID) *Roster {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.jobs[id]
}

// Apply updates the rosters from the effects of the node's core. Call it before sending the effects'
// messages. It does not block.
func (n *Node) Apply(ctx context.Context, ep *transport.Endpoint, fx *core.Effects) {
	for _, e := range fx.Events {
		switch e := e.(type) {
		case core.WorkerChanged:
			if e.Placement.Network != "" {
				n.add(ctx, ep, e.Key.Job).granted(e)
			} else if j := n.Job(e.Key.Job); j != nil && e.Change >= job.Exited {
				j.ended(e)
			}
		case core.JobEnded:
			n.drop(e.Job)
		}
	}
	for _, f := range fx.RosterWatches {
		j := n.add(ctx, ep, f.Job)
		if j.unfollow != nil {
			if j.Primary() == f.Primary {
				continue
			}
			j.unfollow()
		}
		j.setPrimary(f.Primary)
		ctx, cancel := context.WithCancel(j.ctx)
		j.unfollow = cancel
		n.following.Go(func() { j.follow(ctx, f.Primary, n.hello(j)) })
	}
	for _, id := range fx.DroppedJobs {
		if j := n.Job(id); j != nil && j.Primary() != ep.ID() {
			n.drop(id)
		}
	}
}

// Wait waits for the goroutines that Apply started. The context passed to Apply must have ended.
func (n *Node) Wait() { n.following.Wait() }

func (n *Node) add(ctx context.Context, ep *transport.Endpoint, id wire.JobID) *Roster {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.jobs == nil {
		n.jobs = make(map[wire.JobID]*Roster)
	}
	j := n.jobs[id]
	if j == nil {
		j = newRoster(id)
		j.ep, j.primary = ep, ep.ID()
		j.ctx, j.cancel = context.WithCancel(ctx)
		n.jobs[id] = j
	}
	return j
}

func (n *Node) drop(id wire.JobID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if j := n.jobs[id]; j != nil {
		j.cancel()
		delete(n.jobs, id)
	}
}

// granted records that a worker was assigned to a pilot. It runs on the node that manages the job.
func (j *Roster) granted(e core.WorkerChanged) {
	j.change(func() bool {
		j.network = e.Placement.Network
		j.members = grow(j.members, e.Placement.Size)
		p := j.pilots[e.Peer.ID]
		if p == nil {
			p = &Pilot{Node: e.Peer.ID, Hub: e.Placement.Hub, Site: e.Peer.Site, Host: hostName(e.Peer.Name)}
			j.pilots[p.Node] = p
		}
		j.members[e.Key.Rank] = Member{e.Key.Attempt, Live, p}
		return true
	})
}

// hostName sanitizes a host name reported by a pilot, so that it is safe in the files and variables of
// other sites.
func hostName(name string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '-' {
			return r
		}
		return '_'
	}, strings.TrimLeft(name, "-"))
}

// ended records that a worker has ended or was lost. It runs on the node that manages the job.
func (j *Roster) ended(e core.WorkerChanged) {
	j.change(func() bool {
		switch m := &j.members[e.Key.Rank]; {
		case m.State != Live || m.Attempt != e.Key.Attempt:
		case e.Change == job.Lost:
			m.State = Lost
			j.dismissRelay(m.Pilot)
		default:
			m.State = Ended
		}
		return e.Change == job.Lost // after a normal end, the worker's own pilot refuses connections to it
	})
}
