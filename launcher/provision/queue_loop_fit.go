package provision

import (
	"cmp"
	"fmt"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// fit sizes the next pilots for a job, now that the scheduler has described its queues and nodes.
func (l *queueLoop) fit(needs sites.Needs) {
	d := l.d
	l.needs = needs
	sizes := pilotSizes{reduction: d.sizes.Load().reduction, small: l.smallSize()}
	d.sizes.Store(&sizes)

	fitted, reduced := d.choice.fit(needs, d.waitsForWork(), sizes.oneWorker)
	pilots := fitted.Count()
	if d.fitted.Load() == nil && fitted.Note != "" {
		text := fitted.Note
		if reduced {
			text += fmt.Sprintf(", because the queue %s has room for only %d %s", d.choice.chosen.Name, pilots, format.Plural(pilots, "pilot"))
		}
		d.status.noteWithCode(record.NoteRequest, text)
	}

	if pilots != d.sized().Count() {
		d.status.change(func(c *record.SiteChanged) { c.Wanted = pilots })
	}
	l.leastMemory = min(cmp.Or(l.leastMemory, fitted.Memory), fitted.Memory)
	d.fitted.Store(&fitted)
	l.queue.Resize(pilots, fitted.RequestedCores())
}

// Resize sizes the next pilots of all queues for another job. Pilots with too little memory for one of its
// workers are replaced. No other job may be running.
func (p *Provisioner) Resize(needs sites.Needs) {
	p.resized.Store(&needs)
	for _, s := range p.Sites() {
		if d, ok := s.driver.(*queueDriver); ok {
			d.call(func(*queueLoop) {}) // wait for a step, so that [Site.MayGrow] is up to date
		}
	}
}

// resize carries out [Provisioner.Resize], as soon as no submission is in progress.
func (l *queueLoop) resize() {
	needs := l.d.owner.resized.Load()
	if needs == l.resized || l.submitting {
		return
	}
	l.fit(*needs)
	l.resized = needs
	clear(l.growth.scripts)

	if memory := l.d.sized().Memory; l.leastMemory < min(needs.Memory, memory) {
		l.leastMemory = memory
		tooSmall := l.queue.Useful()
		l.queue.Drop(tooSmall)
		l.withdraw(tooSmall)
		l.unwanted = append(l.unwanted, tooSmall...)
	}
}

// maxWaiting returns how many pilots may wait in a queue for a workload, or -1 if there is no limit. The last
// tasks of a sweep need fewer pilots than the first. A number that the user has set is not reduced while tasks wait.
func maxWaiting(r *sites.PilotRequest, load Workload) int {
	if !load.OnlySweep || (r.Site.Pilots > 0 && load.Waiting > 0) {
		return -1
	}
	return divideUp(load.Unplaced, max(1, r.WorkersEach))
}
