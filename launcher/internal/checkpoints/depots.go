package checkpoints

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	listInterval = 10 * time.Second
	listTimeout  = 5 * time.Second
	depotTimeout = 20 * time.Second // how long a starting worker waits for an unresponsive hub
)

// A depot is a hub that stores the checkpoints of its site's pilots while the launcher is disconnected.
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
	site    string
}

// wallTime returns the wall clock time, which advances even while this machine sleeps.
func wallTime() time.Time { return time.Now().Round(0) }

// depotTicket returns the ticket with which pilots store checkpoints at the hub of a site. Each site has its own, so
// a checkpoint at a hub was written at that hub's site.
func (tr *Tracker) depotTicket(site string) (ticket wire.Ticket) {
	mac := hmac.New(sha256.New, tr.Secret[:])
	mac.Write([]byte(site))
	copy(ticket[:], mac.Sum(nil))
	return ticket
}

// findDepots adds the hubs at which pilots may have stored checkpoints under the previous launcher.
func (tr *Tracker) findDepots() {
	if !tr.takenOver() {
		return
	}
	for _, p := range tr.hubs {
		tr.addDepot(p)
	}
}

func (tr *Tracker) addDepot(hub wire.Peer) {
	if tr.depots[hub.ID] == nil {
		tr.depots[hub.ID] = &depot{hub: hub}
	}
}

// Depot returns the hub to which the pilot of an attempt sends its checkpoints while the launcher is
// disconnected. That is the hub of the pilot's own site, which outlives the jobs of a queue. Depot returns nil if the
// site has none, as is always true of a guest.
func (tr *Tracker) Depot(from wire.Peer, of wire.Attempt) *wire.Depot {
	defer tr.change()()
	tr.recordRunner(from, of)

	i := slices.IndexFunc(tr.hubs, func(p wire.Peer) bool { return p.Site == from.Site })
	if i < 0 {
		return nil
	}
	hub := tr.hubs[i]
	tr.addDepot(hub)
	return &wire.Depot{Hub: tr.addresses(hub)[0], Ticket: tr.depotTicket(hub.Site), Relays: tr.Node.Endpoint.HubsOf(from.ID)}
}

func (tr *Tracker) recordRunner(pilot wire.Peer, of wire.Attempt) {
	if of.Attempt > tr.runners[of.Rank].attempt {
		tr.runners[of.Rank] = runner{of.Attempt, pilot.ID, pilot.Site}
	}
}

// openDepots starts a watchDepot goroutine for each hub that was newly chosen to store checkpoints.
func (tr *Tracker) openDepots(ctx context.Context) {
	for _, d := range tr.depots {
		if d.wake == nil {
			d.wake = make(chan struct{}, 1)
			tr.running.Go(func() { tr.watchDepot(ctx, d) })
		}
	}
}

// watchDepot periodically renews the lease under which a hub stores checkpoints, and adds the checkpoints
// that the hub has received to the catalog.
func (tr *Tracker) watchDepot(ctx context.Context, d *depot) {
	for backoff.Sleep(ctx, roundPause) {
		asked := wallTime()
		order := &wire.DepotOrder{Ticket: tr.depotTicket(d.hub.Site), Lease: tr.Lease(d.hub.Site), After: d.after}
		reply, err := tr.Node.Request(ctx, d.hub.ID, &wire.Replicate{Depot: order}, listTimeout)
		more := err == nil && len(reply.Deposits) == wire.MaxDeposited

		done := tr.change()
		if err == nil {
			for _, x := range reply.Deposits {
				d.after = x.Seq
				if !tr.acceptDeposit(d.hub, x) {
					tr.dropAt(d.hub.ID, x.Checkpoint.Version.Ticket)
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
// hub, unless it conflicts with a known attempt.
func (tr *Tracker) acceptDeposit(hub wire.Peer, x wire.Deposited) bool {
	m := x.Checkpoint
	last := tr.runners[m.Of.Rank]
	isCurrent := last == runner{m.Of.Attempt, x.From, hub.Site}
	isNewer := int(m.Of.Rank) < tr.Tasks && m.Of.Attempt > last.attempt
	if !isCurrent && !isNewer {
		return false
	}
	if tr.Earlier != nil && tr.Earlier.Done(m.Of.Rank) {
		return false
	}

	u, p := tr.unit(m.Of.Rank), tr.tickets[m.Version.Ticket]
	switch {
	case u.start.decided && u.start.attempt > m.Of.Attempt, p == nil && len(u.points) >= maxPoints:
		return false
	case p == nil:
		p = &point{name: m.Version, order: orderOf(m.Of.Attempt, m.Number), step: m.Step, site: hub.Site, announced: time.Now()}
		tr.tickets[p.name.Ticket] = p
		tr.add(m.Of.Rank, p)
	case p.atHub():
		return false
	}
	p.hub = hub
	return true
}

// awaitDepots waits, for at most depotTimeout, until the hubs have reported all checkpoints that they
// received up to a second before the call.
func (tr *Tracker) awaitDepots(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, depotTimeout)
	defer cancel()

	since := wallTime().Add(-time.Second)
	for waits := true; waits; waits = waits && backoff.Sleep(ctx, 5*roundPause) {
		waits = false
		tr.mu.Lock()
		for _, d := range tr.depots {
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
		tr.mu.Unlock()
	}
}
