package sweep

import "time"

// A waiting task is withheld while it may be running on a node that is silent. No pilot gets it, but the node may
// claim it when it returns.
//
//   - A launcher withholds the partition of a site that it cannot reach, because the site's manager runs those tasks.
//   - A manager withholds the tasks that the launcher had assigned, until the site has no silent pilot.
//   - Both withhold the tasks of a pilot that returns from another primary, until it has reported their results.

// ownSite is the partition number by which a manager refers to its own site.
const ownSite = 0

// reportBeats is how long, in heartbeat intervals, tasks are still withheld after the end of a silence. Nodes report
// their tasks when they hear the next heartbeat.
const reportBeats = 2

// SiteSilent records that the launcher cannot reach the site with the given index in [Shares.Partitions]. The caller
// repeats the call at least once per heartbeat interval.
func (sh *Shares) SiteSilent(now time.Duration, index int) {
	partition := uint16(index + 1)
	until := now + reportBeats*sh.spec.Beat
	if sh.withheldUntil[partition] >= until {
		return
	}

	sh.withheldUntil[partition] = until + sh.spec.Beat // so that the tasks are examined only once per heartbeat
	for i := range sh.tasks {
		if sh.tasks[i].partition == partition {
			sh.withhold(uint32(i))
		}
	}
}

// withholdBriefly withholds the listed tasks until a time, if they wait.
func (sh *Shares) withholdBriefly(list []uint32, until time.Duration) {
	for _, i := range list {
		partition := sh.tasks[i].partition
		sh.withhold(i)
		sh.withheldUntil[partition] = max(sh.withheldUntil[partition], until)
	}
}

// withholdAssigned is called when a manager takes over.
func (sh *Shares) withholdAssigned(now time.Duration) {
	for _, r := range sh.spec.Assigned {
		sh.each(r, sh.withhold)
	}
	if sh.withheld.n > 0 {
		sh.withheldUntil[ownSite] = now + reportBeats*sh.spec.Beat
	}
}

// PilotsSilent records that some pilots of a manager's site are silent. The caller repeats the call at least once per
// heartbeat interval.
func (sh *Shares) PilotsSilent(now time.Duration) {
	if _, known := sh.withheldUntil[ownSite]; known {
		sh.withheldUntil[ownSite] = now + reportBeats*sh.spec.Beat
	}
}

func (sh *Shares) withhold(i uint32) {
	if sh.tasks[i].state == taskWaiting {
		sh.queueOf(i).remove(i)
		sh.withheld.add(i)
	}
}

// restore queues the withheld tasks that no node has claimed in time. It returns the time of the next call, or 0.
func (sh *Shares) restore(now time.Duration) (next time.Duration) {
	for partition, until := range sh.withheldUntil {
		if now < until {
			if next == 0 || until < next {
				next = until
			}
			continue
		}

		delete(sh.withheldUntil, partition)
		for i, ok := sh.withheld.next(0); ok; i, ok = sh.withheld.next(i + 1) {
			if sh.tasks[i].partition == partition {
				sh.withheld.remove(i)
				sh.queue(i)
			}
		}
	}
	return next
}
