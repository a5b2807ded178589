package checkpoints

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// A pilot sends its own checkpoints to its hub. The launcher supplies a hub with the others that the site's tasks may
// need while it is away: those of another site, of an earlier run or of a hub that has ended. Without them, a task whose
// hub is replaced in the evening would wait for the launcher all night. See TestCheckpointReachesNewHub.
//
// A task that starts gets its checkpoint through its hub. A task that waits may start at any site, so every hub gets a
// spare copy. See TestWaitingCheckpointReachesOtherHub.

const (
	// Spare copies use this machine's uplink, and take room on a hub that results may need.
	maxSpares        = 1024
	maxSpareBytes    = 1 << 30 // exceeded by at most one checkpoint
	maxSendingSpares = 4       // a hub gets a further spare copy only while it has fewer transfers

	spareDelay = 3 * time.Second  // how long a stopped task may take to start again before it gets spare copies
	lackDelay  = 10 * time.Second // how long a hub may lack a checkpoint before the user is told
)

// supplyBackoff delays the next transfer to a hub after a failure. The usual cause is a full disk.
var supplyBackoff = backoff.Policy{First: time.Second, Max: 30 * time.Minute}

// supply is the state of the transfers to one hub.
type supply struct {
	sending   map[uint32]bool // the tasks whose checkpoints are being sent
	failures  int             // consecutive failures
	notBefore time.Time       // earliest time of the next transfer after a failure
	lacking   time.Time       // since when the hub lacks the checkpoint of a waiting task; zero if it has all
}

// hasLackedLong reports whether the hub has lacked the checkpoint of a waiting task for lackDelay.
func (s *supply) hasLackedLong() bool {
	return !s.lacking.IsZero() && time.Since(s.lacking) >= lackDelay
}

// isSettled reports whether the hub has listed its checkpoints, and either has all that it needs or has lacked one for
// lackDelay. Before that, the run cannot tell the user whether all tasks can start without this machine.
// See TestHubLacksCheckpoints.
func (d *depot) isSettled() bool {
	if !d.hasListed() {
		return false
	}
	hasAll := d.supply.lacking.IsZero()
	return hasAll || d.supply.hasLackedLong()
}

// HubLacksCheckpoints reports whether a waiting task may be unable to start while this machine is away, because a hub
// lacks its checkpoint.
func (tr *Tracker) HubLacksCheckpoints() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, d := range tr.depots {
		if d.isOpen() && d.supply.hasLackedLong() {
			return true
		}
	}
	return false
}

// noteLack records in d.supply.lacking since when the hub lacks the checkpoint of a waiting task.
func (tr *Tracker) noteLack(d *depot) {
	isLacking := func(rank uint32) bool {
		u := tr.units[rank]
		isUnread := u == nil // see waitingTasks
		return isUnread || d.lacks(u)
	}

	if !slices.ContainsFunc(tr.waitingTasks(), isLacking) {
		d.supply.lacking = time.Time{}
	} else if d.supply.lacking.IsZero() {
		d.supply.lacking = time.Now()
	}
}

// waitingTasks returns the tasks that have a checkpoint and are not running. A task whose checkpoint of an earlier run has
// not been read has no unit.
func (tr *Tracker) waitingTasks() (tasks []uint32) {
	if tr.Tasks == 0 {
		return nil
	}

	for rank, u := range tr.units {
		if !u.isRunning() && time.Since(u.stopped) >= spareDelay {
			tasks = append(tasks, rank)
		}
	}
	for rank, e := range tr.earlier {
		isUnread := !e.read && tr.units[rank] == nil
		if isUnread && !tr.isDone(rank) {
			tasks = append(tasks, rank)
		}
	}
	return tasks
}

// chooseSpares sets tr.spares to the waiting tasks whose checkpoints every hub should get, which are those that start
// first. It requests the next checkpoints of an earlier run, while there is room for them. See TestChooseSpares.
func (tr *Tracker) chooseSpares() {
	tr.spares = nil
	if !tr.maySendSpares() {
		return
	}

	tasks := tr.waitingTasks()
	slices.Sort(tasks)
	var bytes int64
	unread := 0
	for _, rank := range tasks[:min(len(tasks), maxSpares)] {
		if bytes >= maxSpareBytes || unread == maxCopying {
			return
		}

		u := tr.units[rank]
		if u == nil {
			tr.earlier[rank].wanted = true
			unread++
			continue
		}

		p := u.newest((*point).safe)
		if p != nil && p.atLauncher() {
			tr.spares = append(tr.spares, rank)
			bytes += snapshot.Stored(tr.Node.Held(p.name.Ticket).Files...)
		}
	}
}

// maySendSpares reports whether a hub is open, and all hubs of an earlier launcher have listed their checkpoints. One
// that has not may have newer checkpoints than this machine. See TestNoSparesBeforeEarlierHubsAnswer.
func (tr *Tracker) maySendSpares() bool {
	if len(tr.unheardSites()) > 0 {
		return false
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(tr.depots)), (*depot).isOpen)
}

// supplyDepots starts to send the hubs the checkpoints that they lack, first those of tasks that have started.
func (tr *Tracker) supplyDepots(ctx context.Context) {
	if tr.Tasks == 0 {
		return // no worker starts from a checkpoint that a hub has chosen
	}

	for _, d := range tr.depots {
		isBackingOff := time.Now().Before(d.supply.notBefore)
		if !d.isOpen() || isBackingOff {
			continue
		}

		for rank, u := range tr.units {
			if len(d.supply.sending) < maxCopying && tr.hasResumedAt(d, rank, u) {
				tr.send(ctx, d, rank, u)
			}
		}
		for _, rank := range tr.spares {
			u := tr.units[rank]
			isWaiting := u != nil && !u.isRunning()
			if isWaiting && len(d.supply.sending) < maxSendingSpares {
				tr.send(ctx, d, rank, u)
			}
		}
	}
}

// hasResumedAt reports whether a task runs at a hub's site, and its newest checkpoint is the one that it started from.
func (tr *Tracker) hasResumedAt(d *depot, rank uint32, u *unit) bool {
	runsHere := u.isRunning() && tr.runners[rank].site == d.hub.Site
	if !runsHere || u.start.point == nil {
		return false
	}
	return u.start.point == u.newest((*point).safe)
}

// deliverable returns the newest checkpoint of a task, if a hub lacks it and the launcher can and may send it. The
// checkpoint of a guest, or of a site whose data must stay there, goes to no other site. See TestDeliverable.
func (tr *Tracker) deliverable(d *depot, u *unit) *point {
	if !d.lacks(u) {
		return nil
	}

	p := u.newest((*point).safe)
	mustStay := p.site != d.hub.Site && tr.staysAtSite(p.site)
	if mustStay || !p.atLauncher() {
		return nil
	}
	return p
}

// send starts to send a hub the newest checkpoint of a task, if there is one to send.
func (tr *Tracker) send(ctx context.Context, d *depot, rank uint32, u *unit) {
	p := tr.deliverable(d, u)
	if p == nil || d.supply.sending[rank] {
		return
	}

	m := tr.depositOf(d, rank, p)
	d.supply.sending[rank] = true

	tr.running.Go(func() {
		_, err := tr.Node.Request(ctx, d.hub.ID, m, replica.TransferTimeout)
		defer tr.change()()
		delete(d.supply.sending, rank)

		wasDropped := tr.tickets[p.name.Ticket] != p
		switch {
		case wasDropped || d.down:
			// Nothing to record. If the hub has the checkpoint, it lists it, and is then ordered to drop it.
		case err != nil:
			d.supply.notBefore = time.Now().Add(supplyBackoff.Delay(d.supply.failures))
			d.supply.failures++
		default:
			p.addHub(d.hub)
			d.supply.failures = 0
		}
	})
}

// depositOf returns the request that makes a hub fetch the checkpoint p of a task from the launcher.
func (tr *Tracker) depositOf(d *depot, rank uint32, p *point) *wire.Deposit {
	of := wire.Attempt{Rank: rank, Attempt: uint32(p.order >> 32)} // see orderOf
	return &wire.Deposit{
		Job:        tr.Job,
		Checkpoint: wire.Checkpoint{Of: of, Version: p.name, Number: uint32(p.order), Step: p.step},
		After:      d.after,
		Foreign:    p.site != d.hub.Site,
	}
}

// awaitsSupply reports whether a task that starts at a site should wait until the site's hub has its checkpoint. The
// checkpoint then crosses this machine's link only once. The task does not wait for a hub that is silent or full, or for
// longer than copyTimeout, because the launcher can serve it directly. See TestAwaitsSupply.
func (tr *Tracker) awaitsSupply(u *unit, site string) bool {
	if tr.Tasks == 0 || time.Since(u.start.asked) > copyTimeout {
		return false
	}

	for _, d := range tr.depots {
		if d.hub.Site != site {
			continue
		}

		answers := d.isOpen() && !d.isOutdated()
		isReceiving := answers && d.supply.failures == 0
		if isReceiving && tr.deliverable(d, u) == u.start.point {
			return true
		}
	}
	return false
}
