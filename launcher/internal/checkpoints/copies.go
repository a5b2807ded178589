package checkpoints

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// copyBackoff delays the next attempt to copy a checkpoint to a node after a failure.
var copyBackoff = backoff.Policy{First: time.Second, Max: 64 * time.Second}

const (
	pollInterval  = time.Second // interval for refreshing the list of nodes and reporting the state of checkpoints
	roundPause    = 10 * time.Millisecond
	dropTimeout   = 30 * time.Second
	maxDropping   = 16   // maximum number of concurrent requests to delete checkpoint copies; each goes to a different node
	maxUnwanted   = 8192 // maximum number of queued deletions for one node; further copies remain until the node leaves
	maxToLauncher = 16   // maximum number of checkpoints that are copied to the launcher at a time
	maxToPeers    = 128
)

// A slot ensures that the checkpoints of one rank or task are copied one at a time, either to the launcher
// or to another node.
type slot struct {
	busy      bool
	node      wire.Peer // node that received the previous checkpoint, and so already has most chunks of the next
	notBefore time.Time
	failures  int // consecutive failures
}

func (p *point) cancel() {
	for _, cancel := range p.copying {
		if cancel != nil {
			cancel()
		}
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
			k.peers = slices.DeleteFunc(peers, func(p wire.Peer) bool { return p.Role == wire.RoleLauncher || k.isLocal(p.Site) })
			slices.SortFunc(k.peers, func(a, b wire.Peer) int { return a.ID.Compare(b.ID) })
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
		k.startCopies(ctx, launcher, maxToLauncher)
		k.startCopies(ctx, peer, maxToPeers)
		k.prune(began)
		k.mu.Unlock()
		backoff.Sleep(ctx, roundPause+5*time.Since(began))
	}
}

// hosts returns the nodes that may hold the checkpoints of a site, in three groups by preference: pilots
// outside batch queues, which live longest, then pilots in queues, then hubs on login nodes. Guests
// hold none.
func (k *Tracker) hosts(site string) (list [3][]wire.Peer) {
	for _, p := range k.peers {
		switch {
		case p.Site == site || k.forbidsCopies(site) || wire.IsGuest(p.Site):
		case p.Role == wire.RoleHub:
			list[2] = append(list[2], p)
		case p.Job != "":
			list[1] = append(list[1], p)
		default:
			list[0] = append(list[0], p)
		}
	}
	return list
}

// pick chooses the node that stores the next checkpoint of a rank or task. It spreads the ranks over the
// most preferred group of nodes, and tries the next node after a failure.
func (s *slot) pick(rank uint32, hosts [3][]wire.Peer) wire.Peer {
	all := slices.Concat(hosts[:]...)
	best := cmp.Or(len(hosts[0]), len(hosts[1]), len(hosts[2]))
	switch last := slices.IndexFunc(all, func(p wire.Peer) bool { return p.ID == s.node.ID }); {
	case last >= 0 && s.failures > 0:
		return all[(last+1)%len(all)]
	case last >= 0 && (last < best || s.node.Role != wire.RoleHub):
		return s.node
	}
	return all[int(rank)%best]
}

func (k *Tracker) startCopies(ctx context.Context, to place, limit int) {
	hosts := make(map[string][3][]wire.Peer)
	next := k.next(to, func(p *point) bool {
		list, ok := hosts[p.site]
		if !ok {
			list = k.hosts(p.site)
			hosts[p.site] = list
		}
		return to == launcher || len(list[0])+len(list[1])+len(list[2]) > 0
	})

	for rank, u := range k.units {
		s, p := &u.slots[to], next(u)
		blocked := s.busy || time.Now().Before(s.notBefore) || k.copying[to] == limit
		if p == nil || blocked {
			continue
		}

		node, transfer := k.self(), k.copyToLauncher
		if to == peer {
			node, transfer = s.pick(rank, hosts[p.site]), k.copyToPeer
		}
		source := *p
		ctx, cancel := context.WithCancel(ctx)
		s.busy, s.node, p.copying[to] = true, node, cancel
		k.copying[to]++

		k.running.Go(func() {
			defer cancel()
			began := time.Now()
			name, err := transfer(ctx, &source, node.ID)
			defer k.change()()
			k.copied(rank, u, p, to, name, time.Since(began), cmp.Or(ctx.Err(), err))
		})
	}
}

// copyToLauncher fetches a checkpoint from the pilot on which it was written, or else from the node that
// has its encrypted copy.
func (k *Tracker) copyToLauncher(ctx context.Context, p *point, _ wire.NodeID) (wire.FileVersion, error) {
	filter := snapshot.Filter{Allows: snapshot.InCheckpoint(k.Globs)}
	v, err := k.Node.Fetch(ctx, p.name, k.addresses(p.origin), filter)
	if err != nil && p.at(peer) && !errors.Is(err, snapshot.ErrStore) {
		v, err = k.Node.Decrypt(ctx, p.name, k.encryptedCopy(p), filter)
	}
	if err == nil {
		k.Node.HoldAs(p.name.Ticket, v)
	}
	return p.name, err
}

// copyToPeer asks the pilot on which a checkpoint was written, or else the launcher, to encrypt the
// checkpoint. It then asks the destination node to fetch the encrypted copy.
func (k *Tracker) copyToPeer(ctx context.Context, p *point, to wire.NodeID) (name wire.FileVersion, err error) {
	from := p.origin
	if from.ID.IsZero() || p.atLauncher() && p.failures[peer] > 0 {
		from = k.self()
	}
	rand.Read(name.Ticket[:])
	defer func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.dropAt(from.ID, name.Ticket)
	}()
	reply, err := k.request(ctx, from.ID, &wire.Replicate{Version: p.name, EncryptAs: name.Ticket, Key: k.key}, replica.TransferTimeout)
	if err == nil {
		name.Root, name.Times = reply.Version.Root, reply.Version.Times
		_, err = k.request(ctx, to, &wire.Replicate{Version: name, From: k.addresses(from)}, replica.TransferTimeout)
	}
	return name, err
}

func (k *Tracker) encryptedCopy(p *point) *wire.EncryptedCopy {
	if !p.at(peer) {
		return nil
	}
	return &wire.EncryptedCopy{Version: p.encrypted, At: k.addresses(p.copies[peer])[0], Key: k.key}
}

// copied records the result of copying a checkpoint to the launcher or to another node.
func (k *Tracker) copied(rank uint32, u *unit, p *point, to place, name wire.FileVersion, took time.Duration, err error) {
	s := &u.slots[to]
	s.busy, p.copying[to] = false, nil
	k.copying[to]--

	dropped := k.tickets[p.name.Ticket] != p
	if dropped || err != nil && to == peer {
		k.dropAt(s.node.ID, name.Ticket)
	}

	switch {
	case dropped, errors.Is(err, context.Canceled):
	case err != nil:
		p.failures[to]++
		s.notBefore = time.Now().Add(copyBackoff.Delay(s.failures))
		s.failures++
		if s.failures == maxTries {
			k.Warn(rank, fmt.Sprintf("cannot copy checkpoints to %s: %s", cmp.Or(s.node.Site, "this machine"), format.OneLine(err)))
		}
	default:
		p.copies[to], s.failures = s.node, 0
		if to == peer {
			p.encrypted = name
		} else {
			p.volatile = true
		}
		// The link is too slow for all checkpoints, so pause and leave most of its time to other
		// transfers.
		if to == launcher && p.at(peer) && u.order > p.order {
			s.notBefore = time.Now().Add(3 * took)
		}
	}
}

func (k *Tracker) request(ctx context.Context, node wire.NodeID, m *wire.Replicate, timeout time.Duration) (*wire.VersionReply, error) {
	if node == k.self().ID {
		reply, err := k.Node.Execute(ctx, m)
		return &reply, err
	}
	return k.Node.Request(ctx, node, m, timeout)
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
	k.dropAt(p.copies[peer].ID, p.encrypted.Ticket)
}

func (k *Tracker) dropAt(node wire.NodeID, t wire.Ticket) {
	if node == k.self().ID {
		k.Node.Drop(t)
	} else if !node.IsZero() && len(k.unwanted[node]) < maxUnwanted {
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
			_, err := k.request(ctx, node, m, dropTimeout)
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
	for hub := range k.depots {
		k.running.Go(func() {
			k.request(ctx, hub, &wire.Replicate{Depot: &wire.DepotOrder{Ticket: k.depotTicket}}, listTimeout) //nolint:errcheck // the depot expires with its lease anyway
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
		c.Time, c.AtLauncher, c.Site = p.announced, p.atLauncher() && !p.volatile, p.copies[peer].Site
		if p.step != wire.NoStep {
			c.Step = new(p.step)
		}
	}
	return c
}
