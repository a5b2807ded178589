package provision

import (
	"cmp"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// chooseSize sizes the next pilots for a job, now that the scheduler has described its queues and nodes.
func (l *queueLoop) chooseSize(needs sites.Needs) {
	d := l.d
	l.needs = needs
	l.workersEach = 0
	if l.maySplit() {
		l.rules.maxJobs = cmp.Or(l.rules.maxJobs, jobLimitOf(d.choice.chosen))
		l.rules.onlyLarge = l.rules.onlyLarge || d.head.limitsPilots()
		l.workersEach = d.choice.workersEach(needs, l.rules, d.choice.chosen.Free)
	}
	l.review.next = time.Now().Add(reviewBackoff.First)
	l.fit()
	l.fitRunningTime()
}

// shape returns the shape of the next ordinary pilots, with the given reduction.
func (l *queueLoop) shape(r reduction) pilotShape {
	shape := pilotShape{mostWorkers: l.workersEach}
	if r.oneWorker {
		shape.mostWorkers = 1
	}
	if usesAllCores(l.needs) {
		shape.grantedCores = l.rules.granted
	}
	return shape
}

// smallSize returns the size of small pilots, or nil if the site gets none.
func (l *queueLoop) smallSize() *sites.PilotRequest {
	getsWholeNodes := l.rules.granted > threadsPerCore*max(1, l.needs.Cores)
	sharesGPUs := l.needs.PerGPU > 1 || l.d.config.GPUs > max(1, l.needs.GPUs) // a small pilot would ask for all of them
	needsLarge := l.rules.onlyLarge || getsWholeNodes || sharesGPUs
	if !l.maySplit() || needsLarge {
		return nil
	}

	small, _ := l.d.choice.fit(l.needs, false, pilotShape{mostWorkers: 1})
	if small.WorkersEach > 1 { // the user has set the cores
		return nil
	}
	return &small
}

// fit computes the requests for the next pilots from the loop's state.
func (l *queueLoop) fit() {
	d := l.d
	sizes := pilotSizes{reduction: d.sizes.Load().reduction, small: l.smallSize()}
	d.sizes.Store(&sizes)
	l.smallDiffers = false
	clear(l.growth.scripts)

	fitted, reduced := d.choice.fit(l.needs, d.waitsForWork(), l.shape(sizes.reduction))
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

	advised := fitted
	if fitted.UsefulPilots > maxAdvisedPilots {
		advised, _ = d.choice.fit(l.needs, d.waitsForWork(), pilotShape{})
	}
	d.advised.Store(&advised)
	l.updateTerms()
}

// updateTerms tells the queue how many workers its pilots have room for, and whether it may submit small ones.
func (l *queueLoop) updateTerms() {
	d := l.d
	if !l.adapts() {
		l.queue.Sizes.Set(queue.Terms{})
		return
	}

	// The last tasks of a sweep need no time for several rounds, but the waiting ordinary pilots have asked for it.
	size, ordinary := d.nextPilots(false)
	_, small := d.nextPilots(true)
	if small.Cores < l.rules.granted {
		small.Cores = min(l.rules.granted, ordinary.Cores) // asking for fewer makes no difference
	}
	l.smallDiffers = l.smallDiffers || !sameSize(small, ordinary)

	// The other workers of a parallel job may be waiting for a missing one, so its pilots are replaced without a pause.
	var pause time.Duration
	if l.needs.Elastic {
		pause = cmp.Or(d.cfg.Poll, time.Minute) / pausesPerPoll
	}

	each := max(1, size.WorkersEach)
	l.queue.Sizes.Set(queue.Terms{
		Workers:      min(size.Count()*each, max(1, l.needs.Workers)),
		Each:         each,
		Cores:        max(1, l.needs.Cores),
		UsesAllCores: size.OffersAllCores && usesAllCores(l.needs),
		Small:        l.smallDiffers,
		MaxJobs:      d.choice.maxSubmitted(l.needs),
		Pause:        pause,
	})
}

// pausesPerPoll is the number of submissions of one size that may follow each other in the time between two polls.
const pausesPerPoll = 12

// noteSmall tells the user, once, that small pilots are added.
func (l *queueLoop) noteSmall() {
	if l.notedSmall {
		return
	}
	l.notedSmall = true
	_, ordinary := l.d.nextPilots(false)
	_, small := l.d.nextPilots(true)
	l.d.status.note(fmt.Sprintf("pilots with %s are waiting, so ones with %s are submitted beside them", sizeText(ordinary), sizeText(small)))
}

// replaceWaiting sizes the next pilots again, and cancels the waiting ones.
func (l *queueLoop) replaceWaiting() {
	l.fit()
	l.queue.Replace()
}

// Resize sizes the next pilots of all queues for another job. Pilots with too little memory for one of its
// workers are replaced. No other job may be running.
func (p *Provisioner) Resize(needs sites.Needs) {
	p.resized.Store(&needs)
	p.awaitSteps()
}

// awaitSteps returns when each queue has acted on the present demand, so that [Site.MayGrow] is up to date.
func (p *Provisioner) awaitSteps() {
	for _, s := range p.Sites() {
		if d, ok := s.driver.(*queueDriver); ok {
			d.call(func(*queueLoop) {})
		}
	}
}

// resize carries out [Provisioner.Resize], as soon as no submission is in progress.
func (l *queueLoop) resize() {
	needs := l.d.owner.resized.Load()
	if needs == l.resized || l.submitting {
		return
	}
	l.chooseSize(*needs)
	l.resized = needs

	if memory := l.d.sized().Memory; l.leastMemory < min(needs.Memory, memory) {
		l.leastMemory = memory
		tooSmall := l.queue.Useful()
		l.queue.Drop(tooSmall)
		l.withdraw(tooSmall)
		l.cancelJobs(tooSmall)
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
