package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// copyBackoff delays the next attempt to copy a checkpoint after a failure.
var copyBackoff = backoff.Policy{First: time.Second, Max: 64 * time.Second}

const (
	pollInterval = time.Second // interval for refreshing the list of hubs and reporting the state of checkpoints
	roundPause   = 10 * time.Millisecond
	dropTimeout  = 30 * time.Second
	maxDropping  = 16   // maximum number of concurrent requests to delete checkpoint copies; each goes to a different node
	maxUnwanted  = 8192 // maximum number of queued deletions for one node; further copies remain until the node leaves
	maxCopying   = 16   // maximum number of checkpoints that are copied to the launcher at a time
)

// A slot ensures that the checkpoints of one rank or task are copied one at a time.
type slot struct {
	busy      bool
	notBefore time.Time
	failures  int // consecutive failures
}

func (p *point) cancel() {
	if p.copying != nil {
		p.copying()
	}
}

// run copies and drops checkpoints as the catalog decides, until ctx ends.
func (tr *Tracker) run(ctx context.Context) {
	tick := timing.NewTicker(ctx, pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-tr.wake:
		case <-tick.C:
			tr.findHubs(ctx)
			tr.pollPilots(ctx)
			tr.mu.Lock()
			tr.reviewDepots()
			tr.emitChanges()
			tr.sendDrops(ctx)
			tr.mu.Unlock()
		case <-ctx.Done():
			return
		}

		began := time.Now()
		if tr.isPollWanted() {
			tr.pollPilots(ctx)
		}

		tr.mu.Lock()
		tr.openDepots(ctx)
		tr.readEarlier(ctx)
		tr.startCopies(ctx)
		tr.supplyDepots(ctx)
		tr.prune(began)
		tr.mu.Unlock()
		backoff.Sleep(ctx, roundPause+5*time.Since(began))
	}
}

// findHubs updates the list of the hubs that can be depots.
func (tr *Tracker) findHubs(ctx context.Context) {
	peers := tr.Peers(ctx)
	if ctx.Err() != nil {
		return
	}

	defer tr.change()()
	tr.hubs = slices.DeleteFunc(peers, func(p wire.Peer) bool { return p.Role != wire.RoleHub || tr.Lease(p.Site) == 0 || tr.isLocal(p.Site) })
	slices.SortFunc(tr.hubs, func(a, b wire.Peer) int { return a.ID.Compare(b.ID) })
}

func (tr *Tracker) startCopies(ctx context.Context) {
	next := tr.next()
	for rank, u := range tr.units {
		s := &u.slot
		p := next(u)
		blocked := s.busy || time.Now().Before(s.notBefore) || tr.copying == maxCopying
		if p == nil || blocked {
			continue
		}

		name := p.name
		from := append(tr.addresses(p.origin), tr.addresses(p.hubs...)...)
		ctx, cancel := context.WithCancel(ctx)
		s.busy = true
		p.copying = cancel
		tr.copying++

		tr.running.Go(func() {
			defer cancel()
			v, err := tr.Node.Fetch(ctx, name, from, snapshot.Filter{Allows: snapshot.InCheckpoint(tr.Globs)})
			if err == nil {
				tr.Node.HoldAs(name.Ticket, v)
			}
			defer tr.change()()
			tr.copyEnded(rank, s, p, cmp.Or(ctx.Err(), err))
		})
	}
}

// copyEnded records the result of copying a checkpoint to the launcher.
func (tr *Tracker) copyEnded(rank uint32, s *slot, p *point, err error) {
	s.busy = false
	p.copying = nil
	tr.copying--

	switch {
	case tr.tickets[p.name.Ticket] != p: // the checkpoint was dropped in the meantime
		tr.Node.Drop(p.name.Ticket)
	case errors.Is(err, context.Canceled): // the copy was cancelled on purpose, which is no failure
	case err != nil:
		p.failures++
		s.notBefore = time.Now().Add(copyBackoff.Delay(s.failures))
		s.failures++
		if s.failures == maxTries {
			tr.Warn(rank, "cannot copy checkpoints to this machine: "+format.OneLine(err))
		}
	default:
		p.copied = true
		p.volatile = true
		s.failures = 0
	}
}

// addresses returns the addresses at which other nodes reach the given nodes. It skips nodes with a zero
// ID.
func (tr *Tracker) addresses(holders ...wire.Peer) (list []wire.Address) {
	for _, p := range holders {
		if !p.ID.IsZero() {
			list = append(list, wire.Address{ID: p.ID, Hubs: tr.Node.Endpoint.HubsOf(p.ID)})
		}
	}
	return list
}

// forget makes all nodes that store a checkpoint delete it.
func (tr *Tracker) forget(p *point) {
	p.cancel()
	delete(tr.tickets, p.name.Ticket)
	tr.Node.Drop(p.name.Ticket)
	tr.dropAt(p.origin.ID, p.name.Ticket)
	for _, hub := range p.hubs {
		tr.dropAt(hub.ID, p.name.Ticket)
	}
}

func (tr *Tracker) dropAt(node wire.NodeID, t wire.Ticket) {
	if !node.IsZero() && len(tr.unwanted[node]) < maxUnwanted {
		tr.unwanted[node] = append(tr.unwanted[node], t)
	}
}

// sendDrops asks nodes to delete the checkpoint copies that are no longer needed. Failed requests are
// retried by a later call.
func (tr *Tracker) sendDrops(ctx context.Context) {
	for node, tickets := range tr.unwanted {
		if tr.dropping[node] || len(tr.dropping) == maxDropping {
			continue
		}
		tr.dropping[node] = true
		m := &wire.Replicate{Drop: slices.Clone(tickets[:min(len(tickets), wire.MaxDropped)])}

		tr.running.Go(func() {
			_, err := tr.Node.Request(ctx, node, m, dropTimeout)
			tr.mu.Lock()
			defer tr.mu.Unlock()
			delete(tr.dropping, node)
			if err != nil {
				return
			}
			if rest := tr.unwanted[node]; len(rest) > len(m.Drop) {
				tr.unwanted[node] = rest[len(m.Drop):]
			} else {
				delete(tr.unwanted, node)
			}
			tr.sendDrops(ctx)
		})
	}
}

// Release asks other nodes to delete all their checkpoint copies for a job that was closed, except the nodes
// that [Tracker.Finish] has skipped. It is not needed if the nodes exit with the job. A node that does not answer retains
// its copies.
func (tr *Tracker) Release(ctx context.Context) {
	if tr == nil {
		return
	}
	ctx, cancel := timing.WithTimeout(ctx, listTimeout)
	defer cancel()
	defer tr.running.Wait()

	tr.mu.Lock()
	for hub := range tr.depots {
		delete(tr.unwanted, hub) // the depot is either closed, or keeps its checkpoints
	}
	for _, pilot := range tr.spared {
		delete(tr.unwanted, pilot) // see TestSessionLeavesUnwrittenCheckpoint
	}
	tr.sendDrops(ctx)
	tr.mu.Unlock()
	tr.closeDepots(ctx)
}

// emitChanges emits an event for each rank or task whose best durable checkpoint has changed. A durable
// checkpoint would survive a crash of this machine.
func (tr *Tracker) emitChanges() {
	best := tr.best((*point).durable)
	for rank, u := range tr.units {
		if now := tr.status(rank, best(u)); !now.Time.Equal(u.reported.Time) || now.AtLauncher != u.reported.AtLauncher || now.Site != u.reported.Site {
			u.reported = now
			tr.Emit(now)
		}
	}
}

func (tr *Tracker) status(rank uint32, p *point) record.Checkpoint {
	c := record.Checkpoint{Owner: tr.Name(rank)}
	if p != nil {
		c.Time = p.announced
		c.AtLauncher = p.isStored()
		c.Site = p.hubSite()
		if p.step != wire.NoStep {
			c.Step = new(p.step)
		}
	}
	return c
}
