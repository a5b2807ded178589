package sweep

import (
	"math"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A waiting task is withheld while it may be running on a node that is silent. No pilot gets it, but the node may
// claim it when it returns.
//
//   - A launcher withholds the partition of a site that it cannot reach, because the site's manager runs those tasks.
//   - A manager withholds the tasks that the launcher had assigned, until the silent pilots have returned or ended.
//   - A launcher that returns does the same with the tasks that a manager has assigned.
//   - A new launcher that has not reached all sites withholds the tasks that were in no reached site's partition.
//   - All withhold the tasks of a pilot that returns from another primary, until it has reported their results.
//   - A launcher withholds the tasks of a lost pilot while it searches that pilot's host.

// noPartition is the group of the tasks that are withheld for silent pilots, and not for a whole site.
const noPartition = 0

// anySite is the group of the tasks that a new launcher withholds for the sites that it has not reached.
const anySite = math.MaxUint16

// groupOf returns the group of a withheld task: its partition, noPartition or anySite. A group's tasks are restored together.
func (sh *Shares) groupOf(i uint32) uint16 {
	if sh.forPilots.has(i) {
		return noPartition
	}
	if sh.unplaced.has(i) {
		return anySite
	}
	return sh.tasks[i].partition
}

// reportBeats is how long, in heartbeat intervals, tasks are still withheld after the end of a silence. Nodes report
// their tasks when they hear the next heartbeat.
const reportBeats = 2

// SiteSilent records that the launcher cannot reach the site with the given index in [Shares.Partitions]. The caller
// repeats the call at least once per heartbeat interval.
func (sh *Shares) SiteSilent(now mono.Instant, index int) {
	partition := uint16(index + 1)
	until := now.Add(reportBeats * sh.spec.Beat)
	if sh.withheldUntil[partition] >= until {
		return
	}

	sh.withheldUntil[partition] = until.Add(sh.spec.Beat) // so that the tasks are examined only once per heartbeat
	for i := range sh.tasks {
		if sh.tasks[i].partition == partition {
			sh.withhold(uint32(i))
		}
	}
}

// SiteAwaitsHub is like [Shares.SiteSilent] for a site whose hub has died, but only prolongs a silence. Without it, other
// sites would repeat the tasks whose results the next hub delivers. See TestSweepAwaitsNextHub.
func (sh *Shares) SiteAwaitsHub(now mono.Instant, index int) {
	if _, wasSilent := sh.withheldUntil[uint16(index+1)]; wasSilent {
		sh.SiteSilent(now, index)
	}
}

// Place records the partition that a site had from the previous launcher. No other site has run those tasks, unless it
// has borrowed them.
func (sh *Shares) Place(now mono.Instant, share []wire.Range) {
	for _, r := range share {
		sh.each(r, func(i uint32) {
			sh.placed.add(i)
			if sh.withheld.has(i) && sh.unplaced.has(i) {
				sh.unplaced.remove(i)
				sh.withholdForPilots(now, i) // the site has yet to report its results
			}
		})
	}
}

// Unshared reports whether the site with the given index in [Shares.Partitions] has no waiting task in its partition, while
// tasks are withheld for the sites that a new launcher has not reached. It would become idle if the launcher left now.
func (sh *Shares) Unshared(index int) (unshared bool) {
	if _, withholds := sh.withheldUntil[anySite]; !withholds {
		return false
	}

	for i, t := range sh.tasks {
		if t.state == taskWaiting && t.partition == uint16(index+1) {
			return false
		}
		unshared = unshared || (sh.withheld.has(uint32(i)) && sh.groupOf(uint32(i)) == anySite)
	}
	return unshared
}

// withholdUnplaced withholds the tasks that are in no known partition, at least until the given time.
func (sh *Shares) withholdUnplaced(until mono.Instant) {
	if sh.withheldUntil[anySite] >= until {
		return
	}

	sh.withheldUntil[anySite] = until.Add(sh.spec.Beat) // as in SiteSilent
	for i := range uint32(len(sh.tasks)) {
		if sh.tasks[i].partition == noPartition && !sh.placed.has(i) {
			sh.withhold(i)
			sh.unplaced.add(i)
		}
	}
}

// withholdRequeued withholds the tasks of silent sites that were requeued since the last call of [Shares.SiteSilent].
func (sh *Shares) withholdRequeued() {
	for i := range sh.tasks {
		partition := sh.tasks[i].partition
		if partition != noPartition && sh.withheldUntil[partition] != 0 {
			sh.withhold(uint32(i))
		}
	}
}

// withholdBriefly withholds the listed tasks until a time, if they wait.
func (sh *Shares) withholdBriefly(list []uint32, until mono.Instant) {
	for _, i := range list {
		sh.withhold(i)
		group := sh.groupOf(i)
		sh.withheldUntil[group] = max(sh.withheldUntil[group], until)
	}
}

// WithholdUntil withholds those of the listed tasks that wait, and no others of their partitions.
func (sh *Shares) WithholdUntil(list []uint32, until mono.Instant) {
	for _, i := range list {
		if sh.tasks[i].state == taskWaiting {
			sh.withhold(i)
			sh.forPilots.add(i)
			sh.withheldUntil[noPartition] = max(sh.withheldUntil[noPartition], until)
		}
	}
}

// AssignedTo returns the unanswered tasks of a pilot.
func (d *Dispatcher) AssignedTo(id wire.NodeID) []uint32 {
	p := d.index[id]
	if p == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.order), func(i uint32) bool { return !d.has(p, i) })
}

// Given returns the tasks that a manager's pilots have, or may have.
func (sh *Shares) Given() (list []wire.Range) {
	for i := range uint32(len(sh.tasks)) {
		if sh.tasks[i].state > taskWaiting || sh.withheld.has(i) {
			list = appendIndex(list, i)
		}
	}
	return list
}

// WithholdGiven withholds the tasks that the manager of a site has listed with [Shares.Given].
func (sh *Shares) WithholdGiven(now mono.Instant, tasks []wire.Range) {
	for _, r := range tasks {
		sh.each(r, func(i uint32) { sh.withholdForPilots(now, i) })
	}
}

// WithholdAt is like [Shares.WithholdGiven] for a launcher. The tasks remain in the share of that site, so that its
// manager runs them if the silent pilots never return.
func (sh *Shares) WithholdAt(now mono.Instant, site string, tasks []wire.Range) {
	sh.WithholdGiven(now, tasks)
	sh.givenAt[site] = tasks
}

// withholdIfGiven withholds those of the listed tasks that a manager has given to its pilots. They did not wait when its list
// arrived, because the launcher had assigned them as it woke, to a pilot of any site. See TestSilentPilotKeepsTaskAfterWake
// and TestGivenTaskReturnsFromOtherSite.
func (sh *Shares) withholdIfGiven(now mono.Instant, list []uint32) {
	for _, i := range list {
		has := func(r wire.Range) bool { return i >= r.First && i-r.First < r.Count }
		for _, given := range sh.givenAt {
			if slices.ContainsFunc(given, has) {
				sh.withholdForPilots(now, i)
			}
		}
	}
}

// keepGiven adds the tasks that are withheld for the silent pilots of a site to its partition, if they have none.
func (sh *Shares) keepGiven(site string, partition uint16) {
	for _, r := range sh.givenAt[site] {
		sh.each(r, func(i uint32) {
			if sh.forPilots.has(i) && sh.tasks[i].partition == noPartition {
				sh.tasks[i].partition = partition
			}
		})
	}
}

func (sh *Shares) withholdForPilots(now mono.Instant, i uint32) {
	if sh.tasks[i].state == taskWaiting {
		sh.withhold(i)
		sh.forPilots.add(i)
		sh.awaitNewUntil = now.Add((reportBeats + 1) * sh.spec.Beat)
		sh.withheldUntil[noPartition] = sh.awaitNewUntil
	}
}

// CheckPilots keeps tasks withheld for as long as any pilot remains silent that was so at the start. Since a silence
// takes time to notice, the start lasts several heartbeat intervals. The function returns the silent pilots. The caller
// repeats the call at least once per heartbeat interval.
func (sh *Shares) CheckPilots(now mono.Instant, silent func() []wire.NodeID) {
	until, withholds := sh.withheldUntil[noPartition]
	starting := now <= sh.awaitNewUntil
	if !withholds || until >= now.Add(reportBeats*sh.spec.Beat) || (!starting && len(sh.awaited) == 0) {
		return
	}

	still := make(map[wire.NodeID]bool)
	for _, id := range silent() {
		if starting || sh.awaited[id] {
			still[id] = true
		}
	}
	sh.awaited = still
	if len(still) > 0 {
		sh.withheldUntil[noPartition] = now.Add((reportBeats + 1) * sh.spec.Beat)
	}
}

func (sh *Shares) withhold(i uint32) {
	if sh.tasks[i].state == taskWaiting && !sh.withheld.has(i) {
		sh.forPilots.remove(i)
		sh.unplaced.remove(i)
		sh.queueOf(i).remove(i)
		sh.withheld.add(i)
	}
}

// restore queues the withheld tasks that no node has claimed in time. It returns the time of the next call, or 0.
func (sh *Shares) restore(now mono.Instant) (next mono.Instant) {
	for group, until := range sh.withheldUntil {
		if now < until {
			if next == 0 || until < next {
				next = until
			}
			continue
		}

		delete(sh.withheldUntil, group)
		for i, ok := sh.withheld.next(0); ok; i, ok = sh.withheld.next(i + 1) {
			if sh.groupOf(i) != group {
				continue
			}

			sh.forPilots.remove(i)
			if _, siteIsSilent := sh.withheldUntil[sh.groupOf(i)]; !siteIsSilent {
				sh.withheld.remove(i)
				sh.queue(i)
			}
		}
	}
	return next
}
