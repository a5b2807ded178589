package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The first size of pilots follows from the scheduler's description of its queues; see [queueChoice.workersEach]. The
// functions in this file change it when the site turns out to behave differently.

// reviewBackoff paces the questions about free nodes while pilots are hindered.
var reviewBackoff = backoff.Policy{First: time.Minute, Max: 30 * time.Minute}

// A sizeReview is the part of a [queueLoop] that decides when to ask the scheduler about its nodes again.
type sizeReview struct {
	asking bool
	asked  int       // number of answers so far
	next   time.Time // the earliest time of the next question
}

// adapts reports whether the launcher may change the number and size of the site's pilots. It may not if the user or a
// session has fixed them.
func (l *queueLoop) adapts() bool {
	d := l.d
	hasSessionSize := d.waitsForWork() && !l.isEnlarged()
	countIsFixed := d.config.Pilots > 0 || hasSessionSize || d.config.Shape == gat.Multi
	return d.traits.Shell && !countIsFixed && l.count.Pilots == 0
}

// maySplit reports whether the site's pilots may have room for fewer workers than a node does.
func (l *queueLoop) maySplit() bool { return l.adapts() && l.d.choice.maySplit(l.needs) }

// checkHindered asks the scheduler about its nodes again if another size of pilot may get the job more workers. It returns
// when to check again, or zero.
func (l *queueLoop) checkHindered(now time.Time) (again time.Time) {
	d := l.d
	r := &l.review
	mayChange := l.maySplit() && !d.sizes.Load().oneWorker && l.queue.Err() == nil
	if !mayChange || r.asking {
		return time.Time{}
	}

	atLimit := l.queue.Sizes.AtJobLimit()
	couldUsePlaces := atLimit && l.hasUndersized()
	mayNotFit := l.queue.Sizes.OrdinaryWait() && d.sized().WorkersEach > 1 && d.choice.chosen.Free != nil
	if !couldUsePlaces && !mayNotFit {
		return time.Time{}
	}

	isNewLimit := couldUsePlaces && l.rules.maxJobs == 0
	if now.Before(r.next) && !isNewLimit {
		return r.next
	}

	r.asking = true
	d.owner.spawn(func(ctx context.Context) {
		info := d.scheduler.describe(ctx)
		d.call(func(l *queueLoop) { l.reviewSize(info, atLimit) })
	})
	return time.Time{}
}

// hasUndersized reports whether the site's running or next pilots could have room for more workers.
func (l *queueLoop) hasUndersized() bool {
	largest, _ := l.d.choice.fit(l.needs, false, pilotShape{})
	canGrow := 2*l.d.sized().WorkersEach <= largest.WorkersEach
	return canGrow || slices.ContainsFunc(l.queue.Useful(), l.queue.Sizes.IsUndersized)
}

// reviewSize acts on a new description of the queues. It was requested because of a limit on jobs if atLimit is set.
func (l *queueLoop) reviewSize(info gat.QueueInfo, atLimit bool) {
	d := l.d
	l.review.asking = false
	l.review.asked++
	l.review.next = time.Now().Add(reviewBackoff.Delay(l.review.asked))

	var q gat.QueueState
	if i := slices.IndexFunc(info.Queues, func(q gat.QueueState) bool { return q.Name == d.choice.chosen.Name }); i >= 0 {
		q = info.Queues[i]
	}
	if atLimit {
		counts := l.queue.Counts()
		l.rules.maxJobs = max(1, counts.Up+counts.Starting) // the user's other jobs may have the other places
	}
	if d.sizes.Load().oneWorker || l.queue.Err() != nil {
		return
	}

	free := freeNodes(q.Free)
	current := d.sized().WorkersEach
	each := d.choice.workersEach(l.needs, l.rules, free)

	// The user's keys or the site's grants may fix the size. The same request would then replace the waiting pilots after
	// each review. See TestReviewKeepsPilotsOfFixedSize.
	shape := l.shape(reduction{})
	shape.mostWorkers = each
	next, _ := d.choice.fit(l.needs, d.waitsForWork(), shape)

	switch {
	case atLimit && next.WorkersEach >= 2*current:
		l.changeSize(each, "the scheduler limits the number of jobs")
	case next.WorkersEach < current && free.roomFor(l.needs, current) == 0:
		l.changeSize(each, "no node has room for larger ones")
	}

	// A pilot that gave up its place without room for its successor would leave the job with fewer workers than an array.
	if atLimit {
		if free == nil {
			free = freeNodes{{Cores: q.FreeSlots}}
		}
		l.queue.Sizes.Yield(free.roomFor(l.needs, d.sized().WorkersEach))
	}
}

// changeSize replaces the waiting pilots by ones for the given number of workers, and tells the user the reason.
func (l *queueLoop) changeSize(workers int, reason string) {
	l.workersEach = workers
	l.replaceWaiting()
	_, next := l.d.nextPilots(false)
	l.d.status.note(fmt.Sprintf("pilots now ask for %s, because %s", sizeText(next), reason))
}

// requireLarge makes the site's pilots as large as possible from now on, for the given reason. The running ones leave
// after their tasks. It reports false if the pilots cannot be larger, or if that has been tried.
func (l *queueLoop) requireLarge(reason string) bool {
	d := l.d
	if !l.maySplit() || l.rules.onlyLarge || d.sizes.Load().oneWorker {
		return false
	}

	l.rules.onlyLarge = true
	each := d.choice.workersEach(l.needs, l.rules, nil)
	if each <= d.sized().WorkersEach {
		l.fit() // submit no more small pilots
		return false
	}

	l.changeSize(each, reason)
	l.queue.Sizes.Yield(sites.MaxPilots)
	return true
}

// checkGrant changes the size of the next pilots if one has got more cores than it has asked for.
func (l *queueLoop) checkGrant(p wire.Peer) {
	d := l.d
	id := gat.JobID(p.Job)
	asked := l.queue.Cores(id)
	granted := int(p.Offer.Cores)
	hasRoomForMore := asked > 0 && granted >= asked+max(1, l.needs.Cores)
	userHasSized := d.config.Cores+d.config.Slots > 0
	if !l.adapts() || userHasSized || !hasRoomForMore {
		return
	}

	// An odd number of threads is rounded up to whole cores. That says nothing about pilots of other sizes.
	// See TestRoundedGrantKeepsSmallPilots.
	isRounded := asked > 1 && granted-asked < threadsPerCore
	if isRounded {
		return
	}

	if usesAllCores(l.needs) {
		// The waiting jobs keep their places, because they will get as many cores. See TestLargerGrantReducesPilots.
		if l.rules.granted == 0 || granted < l.rules.granted {
			l.rules.granted = granted
			l.workersEach = max(l.workersEach, d.choice.workersEach(l.needs, l.rules, nil))
			l.fit()
		}
		return
	}

	// The pilot lacks the memory for more workers. Twice the cores are the threads of one core, which an array gets too.
	if granted > threadsPerCore*asked {
		l.requireLarge("the scheduler grants more cores than a pilot asks for")
	}
}

// threadsPerCore is the usual number of hardware threads that a scheduler counts for one physical core.
const threadsPerCore = 2

// usesAllCores reports whether additional cores give a pilot room for more of a job's workers.
func usesAllCores(needs sites.Needs) bool {
	return cmp.Or(needs.Memory, needs.Disk) == 0 && needs.GPUs == 0 && needs.Script == nil
}
