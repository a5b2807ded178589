package checkpoints

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	listInterval = 10 * time.Second
	listTimeout  = 5 * time.Second
	depotTimeout = 20 * time.Second // how long a starting worker waits for an unresponsive hub of another site

	maxSavedRanges = wire.MaxTaskSet / 6 // a range takes at most six bytes
)

// A depot is a hub that stores the checkpoints of its site's pilots while the launcher is disconnected.
type depot struct {
	hub     wire.Peer
	wake    chan struct{} // see query; has a buffer of one
	after   uint64        // sequence number of the last checkpoint that the hub has reported
	known   time.Time     // the hub has reported all checkpoints that it received before this time
	awaited time.Time     // when starting workers began to wait for the hub's answer; zero if none is waiting

	down        bool // the hub has ended, or its timeout has passed
	mayHaveLost bool // this hub or its predecessor has ended with checkpoints that it may not have reported

	withdrawn map[uint32]bool // the ranks and tasks whose checkpoints the hub has deleted, because they had finished
}

// query makes watchDepot ask the hub at once.
func (d *depot) query() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// isOutdated reports whether the hub has missed a query. Its pilots may then have sent it checkpoints.
func (d *depot) isOutdated() bool { return wallTime().Sub(d.known) > 2*listInterval+listTimeout }

// A runner is the site that is known to have run the latest attempt of a rank or task.
type runner struct {
	attempt uint32
	site    string
}

// wallTime returns the wall clock time, which advances even while this machine sleeps.
func wallTime() time.Time { return time.Now().Round(0) }

func (tr *Tracker) recordRunner(pilot wire.Peer, of wire.Attempt) {
	if done := tr.runners[of.Rank].attempt == math.MaxUint32; !done {
		tr.runners[of.Rank] = runner{of.Attempt, pilot.Site}
	}
}

// openDepots starts a watchDepot goroutine for each new hub.
func (tr *Tracker) openDepots(ctx context.Context) {
	for _, hub := range tr.hubs {
		if tr.depots[hub.ID] == nil {
			d := &depot{hub: hub, wake: make(chan struct{}, 1), withdrawn: make(map[uint32]bool)}
			tr.depots[hub.ID] = d
			tr.running.Go(func() { tr.watchDepot(ctx, d) })
		}
	}
}

// AwaitDepot waits until a hub of the site accepts checkpoints, or ctx ends. It returns at once for a site that
// stores none.
func (tr *Tracker) AwaitDepot(ctx context.Context, site string) {
	if tr == nil || tr.Lease(site) == 0 || tr.isLocal(site) {
		return
	}

	for !tr.hasListed(site) {
		if !backoff.Sleep(ctx, 5*roundPause) {
			return
		}
	}
}

// hasListed reports whether a hub of the site has listed its checkpoints.
func (tr *Tracker) hasListed(site string) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, d := range tr.depots {
		if d.hub.Site == site && !d.known.IsZero() {
			return true
		}
	}
	return false
}

// awaitsEarlierHub reports whether a starting task must wait, because this launcher has not yet reached a hub that has
// worked for its predecessor. It warns of such hubs for which it no longer waits.
func (tr *Tracker) awaitsEarlierHub(task uint32) bool {
	if tr.Earlier == nil {
		return false
	}

	for _, site := range tr.Earlier.Hubs {
		switch {
		case tr.Lease(site) == 0 || tr.hasListed(site):
		case time.Since(tr.began) < copyTimeout && tr.Earlier.Expected(site):
			tr.Warn(task, "waiting for the hub of site "+site+", which may have a checkpoint")
			return true
		default:
			tr.WarnLost(task, "starting without any checkpoint that is at site "+site+", whose hub does not answer")
		}
	}
	return false
}

// savedTasks returns the value of [wire.DepotOrder.Saved].
func (tr *Tracker) savedTasks() wire.TaskSet {
	tr.mu.Lock()
	tasks := slices.AppendSeq(slices.Collect(maps.Keys(tr.units)), maps.Keys(tr.earlier))
	tr.mu.Unlock()
	slices.Sort(tasks)

	var list []wire.Range
	end := uint32(0)
	for _, i := range tasks {
		// If the list is full, its last range also covers tasks without a checkpoint. They only wait needlessly.
		if len(list) == 0 || i > end && len(list) < maxSavedRanges {
			list = append(list, wire.Range{First: i})
		}
		end = i + 1
		last := &list[len(list)-1]
		last.Count = end - last.First
	}
	return wire.TaskSetOf(list)
}

// watchDepot periodically renews the lease under which a hub stores checkpoints, and adds the checkpoints
// that the hub has received to the catalog.
func (tr *Tracker) watchDepot(ctx context.Context, d *depot) {
	for backoff.Sleep(ctx, roundPause) {
		asked := wallTime()
		order := &wire.DepotOrder{Job: tr.Job, Site: d.hub.Site, Lease: tr.Lease(d.hub.Site), After: d.after, Saved: tr.savedTasks()}
		reply, err := tr.Node.Request(ctx, d.hub.ID, &wire.Replicate{Depot: order}, listTimeout)
		more := err == nil && len(reply.Deposits) == wire.MaxDeposited
		if ctx.Err() != nil {
			return
		}

		done := tr.change()
		if err == nil {
			tr.takeListing(d, reply)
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
		case <-timing.After(ctx, listInterval):
		case <-ctx.Done():
		}
	}
}

// takeListing handles a hub's answer to a [wire.DepotOrder].
func (tr *Tracker) takeListing(d *depot, reply *wire.VersionReply) {
	if d.down {
		d.down, d.mayHaveLost = false, false
	}
	if reply.Opened && tr.takenOver() {
		d.mayHaveLost = true // the previous launcher's depot is gone
	}

	for _, x := range reply.Deposits {
		d.after = x.Seq
		if c := x.Checkpoint; c.Version.Root.IsZero() && c.Of.Rank < wire.MaxTasks {
			d.withdrawn[c.Of.Rank] = true
		} else if !tr.acceptDeposit(d.hub, x) {
			tr.dropAt(d.hub.ID, x.Checkpoint.Version.Ticket)
		}
	}
	for _, task := range reply.Setbacks {
		if int(task) < tr.Tasks {
			tr.WarnLost(task, "started again without its newest checkpoint, which the hub of site "+d.hub.Site+" did not have")
		}
	}
}

// acceptDeposit adds a checkpoint that a pilot stored at a hub to the catalog, and reports whether it is
// useful. Programs can start while the launcher is disconnected, so an unknown attempt is accepted,
// unless it conflicts with a known one. That happens if the managers of two sites use the same attempt number.
func (tr *Tracker) acceptDeposit(hub wire.Peer, x wire.Deposited) bool {
	m := x.Checkpoint
	last := tr.runners[m.Of.Rank]
	isCurrent := last == runner{m.Of.Attempt, hub.Site}
	isNewer := int(m.Of.Rank) < max(tr.Tasks, tr.Ranks) && m.Of.Attempt > last.attempt
	if !isCurrent && !isNewer {
		return false
	}
	if tr.Earlier != nil && tr.Earlier.Done(m.Of.Rank) {
		return false
	}

	u, p := tr.unit(m.Of.Rank), tr.tickets[m.Version.Ticket]
	switch {
	case p == nil && len(u.points) >= maxPoints:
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
	ctx, cancel := timing.WithTimeout(ctx, depotTimeout)
	defer cancel()

	since := wallTime().Add(-time.Second)
	for waits := true; waits; waits = waits && backoff.Sleep(ctx, 5*roundPause) {
		waits = false
		tr.mu.Lock()
		for _, d := range tr.depots {
			if d.down || !d.known.Before(since) {
				continue
			}
			d.awaited = cmp.Or(d.awaited, time.Now())
			if time.Since(d.awaited) < depotTimeout {
				waits = true
				d.query()
			}
		}
		tr.mu.Unlock()
	}
}

// awaitsSilentDepot reports whether a hub that probably has a checkpoint of a rank or task has not answered
// [Tracker.awaitDepots]. The wait ends when the hub answers or is declared dead.
func (tr *Tracker) awaitsSilentDepot(rank uint32) bool {
	site := tr.runners[rank].site // if it is unknown, a sweep's dispatcher withholds the tasks of silent sites
	for _, d := range tr.depots {
		silent := !d.down && !d.awaited.IsZero() && time.Since(d.awaited) > listTimeout
		if silent && (d.hub.Site == site || site == "" && tr.Ranks > 0) {
			return true
		}
	}
	return false
}

// warnOfLostDepots warns if the newest checkpoint of a starting rank or task may have been lost at a hub.
func (tr *Tracker) warnOfLostDepots(rank uint32) {
	site := tr.runners[rank].site
	for _, d := range tr.depots {
		if d.withdrawn[rank] {
			tr.WarnLost(rank, "its result and its newest checkpoint were lost at site "+d.hub.Site+" while this machine was away")
		}
		if d.mayHaveLost && (d.hub.Site == site || site == "") {
			tr.WarnLost(rank, "a checkpoint may have been lost with the hub of site "+d.hub.Site+" while this machine was away")
		}
	}
}

// mayHaveUsedDepots reports whether a hub has received a checkpoint, or may have received one that it has not reported.
func (tr *Tracker) mayHaveUsedDepots() bool {
	for _, d := range tr.depots {
		if d.after > 0 || d.mayHaveLost || !d.down && d.isOutdated() {
			return true
		}
	}
	return false
}

// SitesWithOnlyCopies returns the sites from whose hubs the newest checkpoint of a rank or task is still being copied.
func (tr *Tracker) SitesWithOnlyCopies() (sites []string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, u := range tr.units {
		p := u.newest((*point).safe)
		pending := p != nil && !p.atLauncher() && p.failures < maxTries
		if pending && !slices.Contains(sites, p.hub.Site) {
			sites = append(sites, p.hub.Site)
		}
	}
	return sites
}
