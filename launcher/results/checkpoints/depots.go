package checkpoints

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

const (
	farDepots     = 2 // of other sites, for one pilot: it may not reach all
	listEvery     = 10 * time.Second
	listTimeout   = 5 * time.Second
	depotPatience = 20 * time.Second // of a start, for a hub that does not answer
)

// A depot is a hub that takes checkpoints while this machine is away.
type depot struct {
	hub     wire.Peer
	wake    chan struct{} // holds one
	after   uint64        // the last deposit that is in the book
	known   time.Time     // all deposits from before are
	awaited time.Time     // since when starts wait for its answer; zero: none does
}

// A runner is the node that is known to have run the newest attempt of a unit.
type runner struct {
	attempt uint32
	node    wire.NodeID
}

// wallTime goes on while this machine sleeps.
func wallTime() time.Time { return time.Now().Round(0) }

// derive returns the key for a purpose.
func derive(secret wire.Secret, purpose string) wire.Secret {
	mac := hmac.New(sha256.New, secret[:])
	mac.Write([]byte(purpose))
	return wire.Secret(mac.Sum(nil))
}

// noteKey is known to one pilot only. It depends on the pilot's site, so a note proves where
// its checkpoint was written, also to a keeper that has never met the pilot.
func (k *Tracker) noteKey(pilot wire.NodeID, site string) wire.Secret {
	return derive(k.notesKey, string(pilot[:])+site)
}

// openNote returns the note of a deposit, and the site of its author.
func (k *Tracker) openNote(x wire.Deposited) (note replica.Note, site string, ok bool) {
	for _, site := range sites.Names(k.Sites()) {
		if note, err := replica.OpenNote(k.noteKey(x.From, site), x.Note); err == nil {
			return note, site, true
		}
	}
	return note, "", false
}

// findDepots adds the hubs that the launcher before this one may have used.
func (k *Tracker) findDepots() {
	for _, p := range k.peers {
		if k.takenOver() && p.Role == wire.RoleHub && k.Lease(p.Site) > 0 && k.depots[p.ID] == nil {
			k.depots[p.ID] = &depot{hub: p}
		}
	}
}

// Depots tells the pilot that runs an attempt where its checkpoints go while this machine is away: to a hub
// of another site, or else to its own, which outlives the jobs of a queue.
func (k *Tracker) Depots(from wire.Peer, of wire.Attempt) *wire.Depots {
	if k.isLocal(from.Site) {
		return nil
	}
	defer k.change()()
	k.runs(from, of)
	var far, own []wire.Peer
	for _, p := range k.peers {
		switch {
		case p.Role != wire.RoleHub || k.Lease(p.Site) == 0:
		case p.Site == from.Site:
			own = []wire.Peer{p}
		case len(far) < farDepots && !k.keepsData(from.Site):
			far = append(far, p)
		}
	}
	hubs := append(far, own...)
	for _, p := range hubs {
		if k.depots[p.ID] == nil {
			k.depots[p.ID] = &depot{hub: p}
		}
	}
	return &wire.Depots{Ticket: k.depotTicket, Key: k.key, NoteKey: k.noteKey(from.ID, from.Site), Hubs: k.addresses(hubs...), Own: k.Node.Endpoint.HubsOf(from.ID)}
}

func (k *Tracker) runs(pilot wire.Peer, of wire.Attempt) {
	if of.Attempt > k.runners[of.Rank].attempt {
		k.runners[of.Rank] = runner{of.Attempt, pilot.ID}
	}
}

// openDepots begins to watch the new ones.
func (k *Tracker) openDepots(ctx context.Context) {
	for _, d := range k.depots {
		if d.wake == nil {
			d.wake = make(chan struct{}, 1)
			k.running.Go(func() { k.watchDepot(ctx, d) })
		}
	}
}

// watchDepot renews a depot's lease, and takes its deposits into the book.
func (k *Tracker) watchDepot(ctx context.Context, d *depot) {
	for backoff.Sleep(ctx, roundPause) {
		asked := wallTime()
		order := &wire.DepotOrder{Ticket: k.depotTicket, Lease: k.Lease(d.hub.Site), After: d.after}
		reply, err := k.order(ctx, d.hub.ID, &wire.Replicate{Depot: order}, listTimeout)
		more := err == nil && len(reply.Deposits) == wire.MaxDeposited
		done := k.change()
		if err == nil {
			for _, x := range reply.Deposits {
				d.after = x.Seq
				if !k.takeDeposit(d.hub, x) {
					k.dropAt(d.hub.ID, x.Ticket)
				}
			}
			if !more {
				d.known, d.awaited = asked, time.Time{}
			}
		}
		done()
		if more || err != nil && !backoff.Sleep(ctx, lookEvery) {
			continue
		}
		select {
		case <-d.wake:
		case <-time.After(listEvery):
		case <-ctx.Done():
		}
	}
}

// takeDeposit reports whether a deposit is of use. Tasks start while this machine is away, so of them it
// believes a pilot of the job unless it knows better.
func (k *Tracker) takeDeposit(hub wire.Peer, x wire.Deposited) bool {
	note, site, ok := k.openNote(x)
	m := &note.Checkpoint
	last := k.runners[m.Of.Rank]
	if !ok || last != (runner{m.Of.Attempt, x.From}) && (int(m.Of.Rank) >= k.Tasks || m.Of.Attempt <= last.attempt) {
		return false
	}
	if k.Earlier != nil && k.Earlier.Done(m.Of.Rank) {
		return false
	}
	u, p := k.unit(m.Of.Rank), k.tickets[m.Version.Ticket]
	switch {
	case u.start.decided && u.start.attempt > m.Of.Attempt, p == nil && len(u.points) >= maxPoints:
		return false
	case p == nil:
		p = &point{name: m.Version, order: orderOf(m.Of.Attempt, m.Checkpoint), step: m.Step, site: site, heard: time.Now()}
		k.tickets[p.name.Ticket] = p
		k.add(m.Of.Rank, p)
	case p.at(peer) && p.copies[peer].Role == wire.RoleHub && hub.Site == p.site:
		return false
	default: // its holder may have left meanwhile
		p.cancel()
		k.dropAt(p.copies[peer].ID, p.encrypted.Ticket)
	}
	p.copies[peer], p.encrypted = hub, note.Encrypted
	p.encrypted.Ticket = x.Ticket
	return true
}

// awaitDepots waits until the book has all that was deposited until a moment ago.
func (k *Tracker) awaitDepots(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, depotPatience)
	defer cancel()
	since := wallTime().Add(-time.Second)
	for waits := true; waits; waits = waits && backoff.Sleep(ctx, 5*roundPause) {
		waits = false
		k.mu.Lock()
		for _, d := range k.depots {
			if !d.known.Before(since) {
				continue
			}
			d.awaited = cmp.Or(d.awaited, time.Now())
			if time.Since(d.awaited) < depotPatience {
				waits = true
				select {
				case d.wake <- struct{}{}:
				default:
				}
			}
		}
		k.mu.Unlock()
	}
}
