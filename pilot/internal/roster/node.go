package roster

import (
	"context"
	"slices"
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
				j := n.add(ctx, ep, e.Key.Job)
				n.setPrimary(j, ep.ID())
				j.currentSource().granted(e)
			} else if j := n.Job(e.Key.Job); j != nil && j.leading && e.Change >= job.Exited {
				j.currentSource().ended(e)
			}
		case core.JobEnded:
			n.resign(e.Job)
		}
	}
	for _, id := range fx.Resignations {
		n.resign(id)
	}

	for i, w := range fx.RosterWatches {
		superseded := slices.ContainsFunc(fx.RosterWatches[i+1:], func(later job.RosterWatch) bool { return later.Job == w.Job })
		if superseded {
			continue
		}
		j := n.add(ctx, ep, w.Job)
		j.require(terms{w.Size, w.Network})
		n.setPrimary(j, w.Primary)
		if !j.watched {
			j.watched = true
			n.follow(j)
		}
	}

	for _, id := range fx.DroppedJobs {
		if j := n.Job(id); j != nil && j.watched && j.leading {
			j.watched = false // the other pilots still need the table
		} else {
			n.drop(id)
		}
	}
}

// resign records that this node is no longer the primary of a job.
func (n *Node) resign(id wire.JobID) {
	if j := n.Job(id); j != nil && j.watched {
		j.leading = false
	} else {
		n.drop(id)
	}
}

// setPrimary makes a roster take its table from a primary, which may be this node.
func (n *Node) setPrimary(j *Roster, primary wire.NodeID) {
	j.leading = primary == j.Self()
	if j.Primary() == primary {
		return
	}

	j.replaceSource(primary)
	if j.watched {
		n.follow(j)
	}
}

// follow starts to receive the table from the roster's current primary.
func (n *Node) follow(j *Roster) {
	src := j.currentSource()
	n.following.Go(func() { src.follow(j.hello()) })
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
		j = newRoster(ctx, ep, id)
		j.hello = sync.OnceValue(func() hello { return n.hello(j) })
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
