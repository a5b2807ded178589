package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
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
func (k *Tracker) run(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-k.wake:
		case <-tick.C:
			peers := k.Peers(ctx)
			k.mu.Lock()
			k.hubs = slices.DeleteFunc(peers, func(p wire.Peer) bool { return p.Role != wire.RoleHub || k.Lease(p.Site) == 0 || k.isLocal(p.Site) })
			slices.SortFunc(k.hubs, func(a, b wire.Peer) int { return a.ID.Compare(b.ID) })
			k.findDepots()
			k.emitChanges()
			k.sendDrops(ctx)
			k.mu.Unlock()
		case <-ctx.Done():
			return
		}

		k.mu.Lock()
		began := time.Now()
		k.openDepots(ctx)
		k.readEarlier(ctx)
		k.startCopies(ctx)
		k.prune(began)
		k.mu.Unlock()
		backoff.Sleep(ctx, roundPause+5*time.Since(began))
	}
}

func (k *Tracker) startCopies(ctx context.Context) {
	next := k.next()
	for rank, u := range k.units {
		s, p := &u.slot, next(u)
		blocked := s.busy || time.Now().Before(s.notBefore) || k.copying == maxCopying
		if p == nil || blocked {
			continue
		}

		name, from := p.name, k.addresses(p.origin, p.hub)
		ctx, cancel := context.WithCancel(ctx)
		s.busy, p.copying = true, cancel
		k.copying++

		k.running.Go(func() {
			defer cancel()
			v, err := k.Node.Fetch(ctx, name, from, snapshot.Filter{Allows: snapshot.InCheckpoint(k.Globs)})
			if err == nil {
				k.Node.HoldAs(name.Ticket, v)
			}
			defer k.change()()
			k.copyEnded(rank, s, p, cmp.Or(ctx.Err(), err))
		})
	}
}

// copyEnded records the result of copying a checkpoint to the launcher.
func (k *Tracker) copyEnded(rank uint32, s *slot, p *point, err error) {
	s.busy, p.copying = false, nil
	k.copying--

	switch {
	case k.tickets[p.name.Ticket] != p: // the checkpoint was dropped in the meantime
		k.Node.Drop(p.name.Ticket)
	case errors.Is(err, context.Canceled):
	case err != nil:
		p.failures++
		s.notBefore = time.Now().Add(copyBackoff.Delay(s.failures))
		s.failures++
		if s.failures == maxTries {
			k.Warn(rank, "cannot copy checkpoints to this machine: "+format.OneLine(err))
		}
	default:
		p.copied, p.volatile = true, true
		s.failures = 0
	}
}

// addresses returns the addresses at which other nodes reach the given nodes. It skips nodes with a zero
// ID.
func (k *Tracker) addresses(holders ...wire.Peer) (list []wire.Address) {
	for _, p := range holders {
		if !p.ID.IsZero() {
			list = append(list, wire.Address{ID: p.ID, Hubs: k.Node.Endpoint.HubsOf(p.ID)})
		}
	}
	return list
}

// forget makes all nodes that store a checkpoint delete it.
func (k *Tracker) forget(p *point) {
	p.cancel()
	delete(k.tickets, p.name.Ticket)
	k.Node.Drop(p.name.Ticket)
	k.dropAt(p.origin.ID, p.name.Ticket)
	k.dropAt(p.hub.ID, p.name.Ticket)
}

func (k *Tracker) dropAt(node wire.NodeID, t wire.Ticket) {
	if !node.IsZero() && len(k.unwanted[node]) < maxUnwanted {
		k.unwanted[node] = append(k.unwanted[node], t)
	}
}

// sendDrops asks nodes to delete the checkpoint copies that are no longer needed. Failed requests are
// retried by a later call.
func (k *Tracker) sendDrops(ctx context.Context) {
	for node, tickets := range k.unwanted {
		if k.dropping[node] || len(k.dropping) == maxDropping {
			continue
		}
		k.dropping[node] = true
		m := &wire.Replicate{Drop: slices.Clone(tickets[:min(len(tickets), wire.MaxDropped)])}

		k.running.Go(func() {
			_, err := k.Node.Request(ctx, node, m, dropTimeout)
			k.mu.Lock()
			defer k.mu.Unlock()
			delete(k.dropping, node)
			if err != nil {
				return
			}
			if rest := k.unwanted[node]; len(rest) > len(m.Drop) {
				k.unwanted[node] = rest[len(m.Drop):]
			} else {
				delete(k.unwanted, node)
			}
			k.sendDrops(ctx)
		})
	}
}

// Release asks other nodes to delete all their checkpoint copies for a job that was closed. It is not
// needed if the nodes exit with the job. A node that does not answer retains its copies until it exits.
func (k *Tracker) Release(ctx context.Context) {
	if k == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	defer k.running.Wait()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sendDrops(ctx)
	for _, d := range k.depots {
		k.running.Go(func() {
			k.Node.Request(ctx, d.hub.ID, &wire.Replicate{Depot: &wire.DepotOrder{Ticket: k.depotTicket(d.hub.Site)}}, listTimeout) //nolint:errcheck // the depot expires with its lease anyway
		})
	}
}

// emitChanges emits an event for each rank or task whose best durable checkpoint has changed. A durable
// checkpoint would survive a crash of this machine.
func (k *Tracker) emitChanges() {
	best := k.best((*point).durable)
	for rank, u := range k.units {
		if now := k.status(rank, best(u)); !now.Time.Equal(u.reported.Time) || now.AtLauncher != u.reported.AtLauncher || now.Site != u.reported.Site {
			u.reported = now
			k.Emit(now)
		}
	}
}

func (k *Tracker) status(rank uint32, p *point) record.Checkpoint {
	c := record.Checkpoint{Owner: k.Name(rank)}
	if p != nil {
		c.Time, c.AtLauncher, c.Site = p.announced, p.atLauncher() && !p.volatile, p.hub.Site
		if p.step != wire.NoStep {
			c.Step = new(p.step)
		}
	}
	return c
}
