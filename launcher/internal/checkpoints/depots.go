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
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

const (
	listInterval = 10 * time.Second
	listTimeout  = 5 * time.Second
	depotTimeout = 20 * time.Second // how long a starting worker waits for an unresponsive hub of another site
)

// A depot is a hub that stores the checkpoints of its site's pilots, and serves them while the launcher is away.
type depot struct {
	hub     wire.Peer
	wake    chan struct{} // see query; has a buffer of one
	after   uint64        // sequence number of the last checkpoint that the hub has reported
	known   time.Time     // the hub has reported all checkpoints that it received before this time
	awaited time.Time     // when starting workers began to wait for the hub's answer; zero if none is waiting

	down        bool // the hub has ended, or its timeout has passed
	mayHaveLost bool // this hub or its predecessor has ended with checkpoints that no hub may ever report
	foundNone   bool // the hub began without any checkpoint of a predecessor

	withdrawn map[uint32]bool // the ranks and tasks whose checkpoints the hub has deleted, because they had finished

	order  *wire.DepotOrder // the last order that the hub has answered
	supply supply
}

func newDepot(hub wire.Peer) *depot {
	return &depot{
		hub:       hub,
		wake:      make(chan struct{}, 1),
		withdrawn: make(map[uint32]bool),
		supply:    supply{sending: make(map[uint32]bool)},
	}
}

// query makes watchDepot ask the hub at once.
func (d *depot) query() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// hasListed reports whether the hub has ever listed its checkpoints.
func (d *depot) hasListed() bool { return !d.known.IsZero() }

func (d *depot) hasListedSince(t time.Time) bool { return d.hasListed() && !d.known.Before(t) }

// isOpen reports whether the hub accepts checkpoints.
func (d *depot) isOpen() bool { return d.hasListed() && !d.down }

// isOutdated reports whether the hub has missed a query. Its pilots may then have sent it checkpoints.
func (d *depot) isOutdated() bool { return wallTime().Sub(d.known) > 2*listInterval+listTimeout }

// A runner is the site that is known to have run the latest attempt of a rank or task.
type runner struct {
	attempt uint32
	site    string
}

// wallTime returns the wall clock time, which advances even while this machine sleeps.
func wallTime() time.Time { return time.Now().Round(0) }

// isDone reports whether the result of a rank or task has been delivered.
func (tr *Tracker) isDone(rank uint32) bool { return tr.runners[rank].attempt == math.MaxUint32 }

func (tr *Tracker) recordRunner(pilot wire.Peer, of wire.Attempt) {
	if !tr.isDone(of.Rank) {
		tr.runners[of.Rank] = runner{of.Attempt, pilot.Site}
		tr.unit(of.Rank).pilot = pilot.ID
	}
}

// openDepots starts a watchDepot goroutine for each new hub.
func (tr *Tracker) openDepots(ctx context.Context) {
	for _, hub := range tr.hubs {
		if tr.depots[hub.ID] == nil {
			d := newDepot(hub)
			tr.depots[hub.ID] = d
			tr.running.Go(func() { tr.watchDepot(ctx, d) })
		}
	}
}

// AwaitDepot waits until a hub of the site accepts checkpoints, or ctx ends. It then waits until that hub has the
// checkpoints of the waiting tasks, or [Tracker.HubLacksCheckpoints] reports that it does not. It returns at once for a
// site that stores none.
func (tr *Tracker) AwaitDepot(ctx context.Context, site string) {
	if tr == nil || tr.Lease(site) == 0 || tr.isLocal(site) {
		return
	}

	for !tr.hasDepot(site, (*depot).isSettled) {
		if !backoff.Sleep(ctx, 5*roundPause) {
			return
		}
	}
}

// hasDepot reports whether a hub of the site satisfies ok.
func (tr *Tracker) hasDepot(site string, ok func(*depot) bool) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, d := range tr.depots {
		if d.hub.Site == site && ok(d) {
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
		case tr.Lease(site) == 0 || tr.hasDepot(site, (*depot).hasListed): // the site keeps no checkpoints, or its hub has listed them
		case time.Since(tr.began) < copyTimeout && tr.Earlier.Expected(site):
			tr.Warn(task, "waiting for the hub of site "+site+", which may have a checkpoint")
			return true
		default:
			tr.WarnLost(task, "starting without any checkpoint that is at site "+site+", whose hub does not answer")
		}
	}
	return false
}

// unheardSites returns the sites that may have stored checkpoints for an earlier launcher, and have not listed them.
func (tr *Tracker) unheardSites() (sites []string) {
	if tr.Earlier == nil {
		return nil
	}

	depots := slices.Collect(maps.Values(tr.depots))
	for _, site := range tr.Earlier.Hubs {
		hasListed := func(d *depot) bool { return d.hub.Site == site && d.hasListed() }
		if tr.Lease(site) > 0 && !tr.isLocal(site) && !slices.ContainsFunc(depots, hasListed) {
			sites = append(sites, site)
		}
	}
	return sites
}

// warnOfUnheardSites warns, at the end of a sweep with unfinished tasks, of checkpoints that a rerun will not find.
func (tr *Tracker) warnOfUnheardSites() {
	for _, site := range tr.unheardSites() {
		for task := range uint32(tr.Tasks) {
			if !tr.Earlier.Done(task) {
				text := "the hub of site " + site + " did not answer, so a rerun starts without any checkpoint that only this hub had"
				tr.Emit(record.Warned{Code: record.WarnCheckpointLost, Text: text})
				break
			}
		}
	}
}

// checkpointedTasks returns the value of [wire.DepotOrder.Saved].
func (tr *Tracker) checkpointedTasks() wire.TaskSet {
	return replica.Cover(slices.AppendSeq(slices.Collect(maps.Keys(tr.units)), maps.Keys(tr.earlier)))
}

// newerTasks returns the value of [wire.DepotOrder.Newer]. It lists the tasks whose newest checkpoint the hub lacks. It
// also lists those that run at another site, which may save a checkpoint after the launcher has left. See TestNewerTasks.
func (tr *Tracker) newerTasks(d *depot) wire.TaskSet {
	if tr.Tasks == 0 {
		return nil // no worker starts from a checkpoint that a hub has chosen
	}

	var tasks []uint32
	for rank, u := range tr.units {
		runsElsewhere := u.isRunning() && tr.runners[rank].site != d.hub.Site
		if runsElsewhere || d.lacks(u) {
			tasks = append(tasks, rank)
		}
	}
	for rank := range tr.earlier {
		if tr.units[rank] == nil {
			tasks = append(tasks, rank)
		}
	}
	return replica.Cover(tasks)
}

// lacks reports whether the hub lacks the checkpoint that a task would start from.
func (d *depot) lacks(u *unit) bool {
	p := u.newest((*point).safe)
	return p != nil && !p.isAt(d.hub.ID)
}

// nextOrder returns the order that tells a hub what the launcher knows now.
func (tr *Tracker) nextOrder(d *depot) *wire.DepotOrder {
	order := &wire.DepotOrder{Job: tr.Job, Site: d.hub.Site, Lease: tr.Lease(d.hub.Site)}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	order.After = d.after
	order.Saved = tr.checkpointedTasks()
	order.Newer = tr.newerTasks(d)
	return order
}

// reviewDepots queries the hubs whose last order is out of date, and chooses the checkpoints that the hubs should get.
func (tr *Tracker) reviewDepots() {
	tr.saved = tr.checkpointedTasks()
	tr.chooseSpares()
	for _, d := range tr.depots {
		if !d.isOpen() {
			continue
		}

		tr.noteLack(d)
		isOverdue := wallTime().Sub(d.known) > listInterval // this machine may have slept, and may not stay awake for long
		newer := tr.newerTasks(d)
		coversMore := len(newer) > 0 && d.after > d.order.After
		if isOverdue || coversMore || !slices.Equal(newer, d.order.Newer) {
			d.query()
		}
	}
}

// watchDepot periodically renews the lease under which a hub stores checkpoints, and adds the checkpoints
// that the hub has received to the catalog.
func (tr *Tracker) watchDepot(ctx context.Context, d *depot) {
	for backoff.Sleep(ctx, roundPause) {
		asked := wallTime()
		order := tr.nextOrder(d)
		reply, err := tr.Node.Request(ctx, d.hub.ID, &wire.Replicate{Depot: order}, listTimeout)
		more := err == nil && len(reply.Deposits) == wire.MaxDeposited
		if ctx.Err() != nil {
			return
		}

		done := tr.change()
		if err == nil {
			tr.takeListing(d, reply)
			d.order = order
			if !more {
				d.known = asked
				d.awaited = time.Time{}
				tr.noteLack(d)
			}
		}
		done()

		if more || (err != nil && !backoff.Sleep(ctx, pollInterval)) {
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
		d.down = false
		d.mayHaveLost = false
	}
	if reply.Opened && tr.takenOver() {
		d.mayHaveLost = true // the previous launcher's depot is gone
	}
	if d.order == nil {
		d.foundNone = reply.Opened
		for _, earlier := range tr.depots {
			tr.settleLoss(earlier, d)
		}
	}

	for _, x := range reply.Deposits {
		d.after = x.Seq
		if c := x.Checkpoint; c.Version.Root.IsZero() && c.Of.Rank < wire.MaxTasks {
			tr.takeWithdrawal(d, c.Of.Rank)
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

// noteDown records that a hub has ended. Its checkpoints count as lost until a successor has found them.
func (tr *Tracker) noteDown(d *depot) {
	if d.down {
		return
	}
	d.down = true
	d.mayHaveLost = d.mayHaveLost || d.isOutdated()

	for _, successor := range tr.depots {
		if successor.isOpen() {
			tr.settleLoss(d, successor)
		}
	}
}

// settleLoss decides by the first listing of a successor whether the checkpoints of an ended hub are lost. If so, it
// warns at once, because a launcher that takes over would find a working hub. See TestLostHubIsReportedAtOnce.
func (tr *Tracker) settleLoss(ended, successor *depot) {
	isInDoubt := ended.down && ended.mayHaveLost
	if !isInDoubt || ended.hub.Site != successor.hub.Site {
		return
	}

	ended.mayHaveLost = successor.foundNone
	if ended.mayHaveLost && !tr.stopped.Load() {
		text := "the hub of site " + ended.hub.Site + " may have received newer checkpoints while this machine was away; those are lost unless their pilots are still running"
		tr.Emit(record.Warned{Code: record.WarnCheckpointLost, Text: text})
	}
}

// takeWithdrawal records that a hub no longer serves the checkpoints of a rank or task that has finished.
func (tr *Tracker) takeWithdrawal(d *depot, rank uint32) {
	d.withdrawn[rank] = true
	u := tr.units[rank]
	if u == nil {
		return
	}

	for _, p := range u.points {
		if p.isAt(d.hub.ID) {
			p.removeHub(d.hub.ID)
			tr.dropAt(d.hub.ID, p.name.Ticket)
		}
	}
}

// acceptDeposit adds a checkpoint that a hub has listed to the catalog, and reports whether it is useful.
func (tr *Tracker) acceptDeposit(hub wire.Peer, x wire.Deposited) bool {
	p := tr.pointOf(hub.Site, x)
	if p != nil {
		p.addHub(hub)
	}
	return p != nil
}

// pointOf returns the catalog's entry for a checkpoint that a node of a site has listed, and adds it if necessary. It returns
// nil if the checkpoint is of no use.
func (tr *Tracker) pointOf(site string, x wire.Deposited) *point {
	m := x.Checkpoint
	if p := tr.tickets[m.Version.Ticket]; p != nil {
		return p
	}
	if !tr.isUsable(site, x) || len(tr.unit(m.Of.Rank).points) >= maxPoints {
		return nil
	}

	p := &point{name: m.Version, order: orderOf(m.Of.Attempt, m.Number), step: m.Step, site: site, announced: time.Now()}
	tr.tickets[p.name.Ticket] = p
	tr.add(m.Of.Rank, p)
	return p
}

// isUsable reports whether a checkpoint that only the hub of a site has reported may be restored. Programs can start
// while the launcher is disconnected, so an unknown attempt is accepted, unless it conflicts with a known one. That
// happens if the managers of two sites use the same attempt number. See TestAcceptsOnlyAuthorizedDeposits.
func (tr *Tracker) isUsable(site string, x wire.Deposited) bool {
	of := x.Checkpoint.Of
	switch {
	case int(of.Rank) >= max(tr.Tasks, tr.Ranks), tr.Earlier != nil && tr.Earlier.Done(of.Rank):
		return false
	case x.Supplied: // it may have been written at another site, and the earlier launcher had a copy
		return false
	case x.Outdated && tr.earlier[of.Rank] != nil: // the earlier launcher has left a newer one
		return false
	}

	last := tr.runners[of.Rank]
	if last == (runner{of.Attempt, site}) || of.Attempt > last.attempt {
		return true
	}

	// A manager may use the number of an attempt that has ended without a checkpoint.
	u := tr.units[of.Rank]
	isWaitingTask := tr.Tasks > 0 && u != nil && !u.isRunning()
	return isWaitingTask && orderOf(of.Attempt, x.Checkpoint.Number) > u.order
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
		if silent && (d.hub.Site == site || (site == "" && tr.Ranks > 0)) {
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
		if d.after > 0 || d.mayHaveLost || (!d.down && d.isOutdated()) {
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
		if pending && !slices.Contains(sites, p.hubSite()) {
			sites = append(sites, p.hubSite())
		}
	}
	return sites
}
