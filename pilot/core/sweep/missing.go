package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// missingResults are the tasks that have finished at a site, or may have, and whose results no node has reported to the
// launcher. They are a [Loss] as soon as one of them starts again.
type missingResults struct {
	site  string
	why   wire.Reason
	tasks pending
}

// Undelivered returns the tasks that have succeeded under this manager, and whose results the launcher does not have.
func (d *Dispatcher) Undelivered() (list []wire.Range) {
	for i := range d.tasks {
		if t := &d.tasks[i]; t.state == taskDone && t.holder != 0 && !t.failed() {
			list = appendIndex(list, uint32(i))
		}
	}
	return list
}

// ShareOf returns the unfinished tasks that may belong to a site. The index is that of the site in [Shares.Partitions],
// or -1.
func (d *Dispatcher) ShareOf(site string, index int) (list []wire.Range) {
	for i := range d.tasks {
		t := &d.tasks[i]
		isOwn := t.partition == noPartition || int(t.partition) == index+1
		if t.state == taskAssigned {
			isOwn = d.sites[d.pilots[t.pilot].id] == site
		}
		if isOwn && t.unfinished() {
			list = appendIndex(list, uint32(i))
		}
	}
	return list
}

// ExpectResults records that a site should report the results of tasks. If one of them starts again instead, they are
// reported as lost for the given reason. The call replaces an earlier one for the same site.
func (d *Dispatcher) ExpectResults(site string, tasks []wire.Range, why wire.Reason) {
	m := &missingResults{site: site, why: why, tasks: newPending(len(d.tasks))}
	for _, r := range tasks {
		d.each(r, func(i uint32) {
			if d.tasks[i].unfinished() {
				m.tasks.add(i)
			}
		})
	}

	d.missing = slices.DeleteFunc(d.missing, func(old *missingResults) bool { return old.site == site })
	d.missing = append(d.missing, m)
}

// accountFor records that a node has reported the end of task i.
func (d *Dispatcher) accountFor(i uint32) {
	for _, m := range d.missing {
		m.tasks.remove(i)
	}
}

// reportMissing reports the losses that the assignment of batch b reveals. Each includes the tasks that still wait, so that
// the user gets one message, and not one for each batch.
func (d *Dispatcher) reportMissing(b wire.Batch, fx *Effects) {
	for _, m := range d.missing {
		before := m.tasks.n
		for _, r := range b.Ranges {
			d.each(r, m.tasks.remove)
		}
		if m.tasks.n == before {
			continue
		}

		for i, ok := m.tasks.next(0); ok; i, ok = m.tasks.next(i + 1) {
			if d.tasks[i].state == taskWaiting && !d.withheld.has(i) {
				m.tasks.remove(i)
			}
		}
		fx.Losses = append(fx.Losses, Loss{m.site, before - m.tasks.n, m.why})
	}
}
