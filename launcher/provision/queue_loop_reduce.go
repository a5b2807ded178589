package provision

import (
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Zorilla asks for more cores and time than one worker needs, but that is only a preference. If the scheduler rejects or
// holds such a request, the launcher steps down towards the user's own numbers. That needs no knowledge of the site's limits.

// A reduction says how far a site's request has been stepped down. The zero value is the preferred request.
type reduction struct {
	oneWorker bool // a pilot has room for only one worker
	time      timeLevel
}

// A timeLevel says how much wall time a pilot asks for.
type timeLevel int

const (
	severalTasks timeLevel = iota // the time for several tasks, one after another
	oneTask                       // the time for one task or worker, and the allowance for starting and stopping
	ownTime                       // exactly the user's own time
)

// next returns the reductions to try, in order, after the scheduler has objected to the site's key. An empty key means
// that the scheduler has given no known reason.
func (r reduction) next(key string) []reduction {
	shorter := max(r.time, oneTask)
	switch key {
	case "walltime":
		return []reduction{{r.oneWorker, shorter}, {r.oneWorker, ownTime}, {true, ownTime}} // a limit may be on cores times time
	case "cores", "memory", "gpus":
		return []reduction{{true, r.time}}
	case "":
		return []reduction{{true, shorter}, {true, ownTime}}
	}
	return nil
}

// pilotSizes holds the requests for a site's next pilots. It does not change.
type pilotSizes struct {
	reduction
	small *sites.PilotRequest // the size of small pilots; nil if the site gets none
}

// sameAmounts reports whether two requests ask for the same cores and memory.
func sameAmounts(a, b gat.Resources) bool { return a.Cores == b.Cores && a.Memory == b.Memory }

// sameSize is like sameAmounts, and also compares the wall time.
func sameSize(a, b gat.Resources) bool { return sameAmounts(a, b) && a.Walltime == b.Walltime }

// stepDown reduces the site's request after the scheduler has objected to the site's key, and replaces the waiting
// jobs. It reports false if the request cannot be reduced.
func (l *queueLoop) stepDown(key, objection string) bool {
	d := l.d
	_, refused := d.nextPilots(false)
	for _, r := range d.sizes.Load().next(key) {
		if l.reduceTo(r) {
			_, reduced := d.nextPilots(false)
			d.status.note(fmt.Sprintf("the scheduler does not run pilots with %s, so they now ask for %s: %s", sizeText(refused), sizeText(reduced), objection))
			return true
		}
	}

	// The site may demand a minimum size.
	return key == "cores" && l.requireLarge("the scheduler does not run smaller ones: "+objection)
}

// reduceTo applies a reduction and replaces the waiting jobs. It reports false, and does nothing, if the request would stay
// the same.
func (l *queueLoop) reduceTo(r reduction) bool {
	d := l.d
	_, current := d.nextPilots(false)
	size, _ := d.choice.fit(l.needs, d.waitsForWork(), l.shape(r))
	if sameSize(d.resources(&size, r.time, false), current) {
		return false
	}

	d.sizes.Store(&pilotSizes{reduction: r})
	l.replaceWaiting()
	return true
}

// shortPilot is the wall time below which the allowance for starting is more than a tenth of a pilot's request.
const shortPilot = 10 * startAllowance

// fitRunningTime shortens pilots that could not all run under the queue's known limit on the time of all running jobs.
func (l *queueLoop) fitRunningTime() {
	d := l.d
	limit := d.choice.chosen.MaxRunningTime
	exceeds := func(level timeLevel) bool {
		r := d.resources(d.sized(), level, false)
		cores := d.sized().Count() * max(1, r.Cores)
		return limit > 0 && r.Walltime > limit/time.Duration(max(1, cores))
	}

	switch {
	case exceeds(oneTask):
		l.shorten(ownTime)
	case exceeds(severalTasks):
		l.shorten(oneTask)
	}
}

// shorten reduces the time of a sweep's pilots, at most to the given level, at a site that limits the time of all running jobs
// together. Fewer pilots than tasks of a job array would run there, because each asks for more time.
// See TestRunningTimeLimitShortensPilots.
func (l *queueLoop) shorten(level timeLevel) {
	d := l.d
	if !l.needs.Elastic || d.waitsForWork() {
		return
	}

	// The allowance costs a long pilot little. One that must fetch large files or save its tasks' state needs it.
	isLong := d.resources(d.sized(), oneTask, false).Walltime >= shortPilot
	needsAllowance := l.needs.StartBytes >= largeStart || d.request.StopBefore > 0
	if isLong || needsAllowance {
		level = oneTask
	}

	r := d.sizes.Load().reduction
	r.time = max(r.time, level)
	if l.reduceTo(r) {
		_, next := d.nextPilots(false)
		d.status.note(fmt.Sprintf("pilots now ask for %s, because the scheduler limits the time of all running jobs", sizeText(next)))
	}
}

// sizeText describes the amounts of a request that a step down may change.
func sizeText(r gat.Resources) string {
	cores := max(1, r.Cores)
	text := fmt.Sprint(cores, " ", format.Plural(cores, "core"))
	if r.Walltime > 0 {
		text += " for " + format.FormatDuration(r.Walltime)
	}
	return text
}

// handleOversized handles a job that the scheduler holds or delays because of its size.
func (l *queueLoop) handleOversized(now time.Time, st gat.JobStatus) {
	if st.State == gat.Queued {
		l.shorten(ownTime)
		return
	}

	isSmall := l.queue.Sizes.IsSmall(st.ID)
	if isSmall && st.Key != "walltime" { // the site may demand a minimum size
		l.queue.Sizes.RefuseSmall(now, nil, true)
		return
	}
	l.stepDown(st.Key, st.Reason)
}

// refusalOf returns the scheduler's answer in the error of a submission. It reports false if an earlier step has failed.
func refusalOf(err error) (*gat.Error, bool) {
	refusal, ok := errors.AsType[*gat.Error](err)
	return refusal, ok && refusal.Op == gat.OpSubmit
}

// classOfRefusal returns the class of a submission's error. An array that is too large is no reason to give up.
func classOfRefusal(err error, b batch) gat.Class {
	if errors.Is(err, gat.ErrJobLimit) && b.pilots > 1 {
		return gat.Transient
	}
	return gat.ClassOf(err)
}

// handleRefusal handles the error of a submission of ordinary pilots.
func (l *queueLoop) handleRefusal(now time.Time, b batch, err error) {
	class := classOfRefusal(err, b)
	key := gat.KeyOf(err)
	refusal, isByScheduler := refusalOf(err)

	// Without a known reason, only an earlier success suggests that a refusal is temporary. A grid's errors may also come
	// from its middleware.
	hasNoKnownReason := isByScheduler && class == gat.Permanent
	mayBeTemporary := l.accepted || !l.d.traits.Shell
	isUnexplained := hasNoKnownReason && !mayBeTemporary
	isOversized := isByScheduler && class == gat.Invalid && key != ""
	if (isUnexplained || isOversized) && l.stepDown(key, format.OneLine(refusal.Err)) {
		return
	}

	isFinal := class == gat.Invalid || class == gat.Denied || class == gat.NotFound
	l.queue.Refused(now, l.d.explainRefusal(err, b), isFinal || (isUnexplained && b.pilots == 1))
	if isUnexplained {
		l.queue.RetryOne() // the site may limit the jobs of each submission
	}
}
