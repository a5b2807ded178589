package checkpoints

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

const (
	maxRemoteDepots = 2 // number of hubs at other sites to which a pilot may send checkpoints; more than one, because it may not reach all
	listInterval    = 10 * time.Second
	listTimeout     = 5 * time.Second
	depotTimeout    = 20 * time.Second // how long a starting worker waits for an unresponsive hub
)

// A depot is a hub that stores the checkpoints of pilots while the launcher is disconnected.
type depot struct {
	hub     wire.Peer
	wake    chan struct{} // makes watchDepot query the hub at once; has a buffer of one
	after   uint64        // sequence number of the last checkpoint that the hub has reported
	known   time.Time     // the hub has reported all checkpoints that it received before this time
	awaited time.Time     // when starting workers began to wait for the hub's answer; zero if none is waiting
}

// A runner is the node that is known to have run the newest attempt of a rank or task.
type runner struct {
	attempt uint32
	node    wire.NodeID
}

// wallTime returns the wall clock time, which advances even while this machine sleeps.
func wallTime() time.Time { return time.Now().Round(0) }

// derive computes a separate key for each purpose from a secret, with HMAC-SHA256.
func derive(secret wire.Secret, purpose string) wire.Secret {
	mac := hmac.New(sha256.New, secret[:])
	mac.Write([]byte(purpose))
	return wire.Secret(mac.Sum(nil))
}

// noteKey returns the key with which one pilot protects the notes that describe the checkpoints that it
// stores at hubs. No other pilot knows the key. It depends on the pilot's site, so a note proves where its
// checkpoint was written, even to a Tracker that has never seen the pilot.
func (k *Tracker) noteKey(pilot wire.NodeID, site string) wire.Secret {
	return derive(k.notesKey, string(pilot[:])+site)
}

// openNote verifies and decodes the description that a pilot attached to a checkpoint stored at a hub. It
// also returns that pilot's site.
func (k *Tracker) openNote(x wire.Deposited) (note replica.Note, site string, ok bool) {
	for _, site := range sites.Names(k.Sites()) {
		if note, err := replica.OpenNote(k.noteKey(x.From, site), x.Note); err == nil {
			return note, site, true
		}
	}
	return note, "", false
}

// findDepots adds the hubs at which pilots may have stored checkpoints under the previous launcher.
func (k *Tracker) findDepots() {
	if !k.takenOver() {
		return
	}
	for _, p := range k.peers {
		if p.Role == wire.RoleHub && k.Lease(p.Site) > 0 && k.depots[p.ID] == nil {
			k.depots[p.ID] = &depot{hub: p}
		}
	}
}

// Depots returns the hubs to which the pilot of an attempt sends its checkpoints while the launcher is
// disconnected. Hubs of other sites come first. The pilot's own hub, which outlives the jobs of a queue,
// is the fallback. A guest gets none, because it could fill their disks.
func (k *Tracker) Depots(from wire.Peer, of wire.Attempt) *wire.Depots {
	if k.isLocal(from.Site) || wire.IsGuest(from.Site) {
		return nil
	}
	defer k.change()()
	k.recordRunner(from, of)

	var far, own []wire.Peer
	for _, p := range k.peers {
		switch {
		case p.Role != wire.RoleHub || k.Lease(p.Site) == 0:
		case p.Site == from.Site:
			own = []wire.Peer{p}
		case len(far) < maxRemoteDepots && !k.forbidsCopies(from.Site):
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

func (k *Tracker) recordRunner(pilot wire.Peer, of wire.Attempt) {
	if of.Attempt > k.runners[of.Rank].attempt {
		k.runners[of.Rank] = runner{of.Attempt, pilot.ID}
	}
}

// openDepots starts a watchDepot goroutine for each hub that was newly chosen to store checkpoints.
func (k *Tracker) openDepots(ctx context.Context) {
	for _, d := range k.depots {
		if d.wake == nil {
			d.wake = make(chan struct{}, 1)
			k.running.Go(func() { k.watchDepot(ctx, d) })
		}
	}
}

// watchDepot periodically renews the lease under which a hub stores checkpoints, and adds the checkpoints
// that the hub has received to the catalog.
func (k *Tracker) watchDepot(ctx context.Context, d *depot) {
	for backoff.Sleep(ctx, roundPause) {
		asked := wallTime()
		order := &wire.DepotOrder{Ticket: k.depotTicket, Lease: k.Lease(d.hub.Site), After: d.after}
		reply, err := k.request(ctx, d.hub.ID, &wire.Replicate{Depot: order}, listTimeout)
		more := err == nil && len(reply.Deposits) == wire.MaxDeposited

		done := k.change()
		if err == nil {
			for _, x := range reply.Deposits {
				d.after = x.Seq
				if !k.acceptDeposit(d.hub, x) {
					k.dropAt(d.hub.ID, x.Ticket)
				}
			}
			if !more {
				d.known, d.awaited = asked, time.Time{}
			}
		}
		done()

		if more || err != nil && !backoff.Sleep(ctx, pollInterval) {
			continue
		}
		select {
		case <-d.wake:
		case <-time.After(listInterval):
		case <-ctx.Done():
		}
	}
}

// acceptDeposit adds a checkpoint that a pilot stored at a hub to the catalog, and reports whether it is
// useful. Tasks can start while the launcher is disconnected, so a task's checkpoint is accepted from any
// pilot of the job, unless it conflicts with a known attempt.
func (k *Tracker) acceptDeposit(hub wire.Peer, x wire.Deposited) bool {
	note, site, ok := k.openNote(x)
	m := &note.Checkpoint
	last := k.runners[m.Of.Rank]
	isCurrent := last == runner{m.Of.Attempt, x.From}
	isNewer := int(m.Of.Rank) < k.Tasks && m.Of.Attempt > last.attempt
	counts := isCurrent || isNewer
	if !ok || !counts {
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
		p = &point{name: m.Version, order: orderOf(m.Of.Attempt, m.Checkpoint), step: m.Step, site: site, announced: time.Now()}
		k.tickets[p.name.Ticket] = p
		k.add(m.Of.Rank, p)
	case p.at(peer) && p.copies[peer].Role == wire.RoleHub && hub.Site == p.site:
		return false
	default: // use the hub's copy from now on, because the node with the previous copy may have left
		p.cancel()
		k.dropAt(p.copies[peer].ID, p.encrypted.Ticket)
	}

	p.copies[peer], p.encrypted = hub, note.Encrypted
	p.encrypted.Ticket = x.Ticket
	return true
}

// awaitDepots waits, for at most depotTimeout, until the hubs have reported all checkpoints that they
// received up to a second before the call.
func (k *Tracker) awaitDepots(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, depotTimeout)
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
			if time.Since(d.awaited) < depotTimeout {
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
