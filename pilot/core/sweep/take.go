package sweep

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file decides which attempt of a task counts. The first one that ends with a result does, if this dispatcher has
// started it, or has adopted it from an earlier primary.

// A source describes where a bundle comes from.
type source struct {
	holder *pilot // the node that stores the bundle and has reported it: a pilot, or its hub
	ran    *pilot // the pilot that has run the tasks

	// isReplayed is set if the bundle is older than the holder's Rejoin. The numbers of its attempts are then those of
	// an earlier primary, and may equal the numbers of other attempts that this dispatcher has started.
	isReplayed bool
}

// take records the ended tasks of a bundle, and requests the results that count.
func (d *Dispatcher) take(now mono.Instant, holder *pilot, b *wire.Bundle, fx *Effects) {
	from := source{holder: holder, ran: d.ranBy(holder, b), isReplayed: b.Seq <= holder.replay}
	if from.ran == nil {
		return
	}
	if d.unstored[d.keyOf(from.ran, b)] {
		holder.noteUnstored(b.Seq)
	}
	d.addSpare(holder, from.ran, b, fx)

	var results, retried, reserved []wire.TaskEnd
	for _, e := range b.Ended {
		if int(e.Index) >= len(d.tasks) {
			continue
		}
		if d.spec.Manager {
			d.noteOnManager(from, &e)
		}
		d.reopenCancelled(from.ran, &e)
		if !d.acceptAttempt(from, &e) {
			continue
		}

		d.answered(from.ran, e.Index)
		d.accountFor(e.Index)
		d.noteCancelled(from.ran, &e)
		if e.Exit.Reason == wire.ExitDrained {
			if !d.tasks[e.Index].cancelled {
				d.interrupted(now, from.ran, &e, fx)
			}
			continue
		}
		if e.Exit.Stopped() && !d.collectsStopped() {
			continue // the task waits
		}

		switch d.judgeEnd(now, from.ran, &e, fx) {
		case wire.ReasonFailedAtGuest:
			reserved = append(reserved, e)
		case wire.ReasonRetry:
			retried = append(retried, e)
		default:
			d.markCollecting(now, holder, &e)
			results = append(results, e)
		}
	}

	if len(retried) > 0 {
		fx.Requeues = append(fx.Requeues, Requeue{from.ran.id, retried, wire.Reason{Code: wire.ReasonRetry}})
	}
	if len(reserved) > 0 {
		fx.Requeues = append(fx.Requeues, Requeue{from.ran.id, reserved, wire.Reason{Code: wire.ReasonFailedAtGuest}})
	}
	if len(results) > 0 {
		d.collectResults(now, from, b, results, fx)
	}
}

// noteOnManager applies the rules that only a manager has for the end of an attempt. A manager downloads nothing, so it
// must know where each result is.
func (d *Dispatcher) noteOnManager(from source, e *wire.TaskEnd) {
	t := &d.tasks[e.Index]

	// The hub outlives the pilot, so its copy of a result is preferred.
	isHubsCopy := from.holder != from.ran && t.isCurrent(from.ran, e)
	isHeld := t.state == taskDone && t.holder != 0
	if isHeld && isHubsCopy {
		t.setHolder(from.holder)
	}

	// If an earlier manager has borrowed the task, its lender must not run it again.
	wasBorrowed := t.state == taskExcluded && from.holder.rejoined
	if wasBorrowed && e.Exit.OK() {
		d.include(e.Index)
	}
}

// isCurrent reports whether e, which has run on p, is the end of the attempt that counts for t now.
func (t *task) isCurrent(p *pilot, e *wire.TaskEnd) bool {
	return t.pilot == p.index && t.attempt == e.Attempt
}

// acceptAttempt reports whether an ended attempt decides the fate of its task. If so, it is now the task's current attempt.
func (d *Dispatcher) acceptAttempt(from source, e *wire.TaskEnd) bool {
	t := &d.tasks[e.Index]
	if !t.unfinished() || d.Guests.ignores(from.ran, t, e) {
		return false
	}

	// Both the pilot and its hub may report a failure.
	awaitsRetry := t.state == taskWaiting && t.attempt == e.Attempt && t.retried&attemptBit(e.Attempt) != 0
	if awaitsRetry && !e.Exit.OK() {
		return false
	}

	t.saved = t.saved || e.Saved
	if !from.isReplayed {
		// A lost pilot may return with its result before the next attempt has one.
		isLostAttempt := t.earlier == e.Attempt && t.owner == from.ran.index
		if isLostAttempt && e.Exit.Reason == wire.ExitProgram {
			d.release(e.Index, nil)
			t.pilot = from.ran.index
			t.attempt = e.Attempt
		}
		if t.isCurrent(from.ran, e) {
			return true
		}
	}

	// Only a node that has worked for an earlier primary may report an attempt that this dispatcher has not started.
	return from.holder.rejoined && d.Takeover.adopt(from.ran, *e)
}

// markCollecting records that an attempt is the result of its task, and that its files are on holder.
func (d *Dispatcher) markCollecting(now mono.Instant, holder *pilot, e *wire.TaskEnd) {
	d.queueOf(e.Index).remove(e.Index)

	t := &d.tasks[e.Index]
	t.state = taskCollecting
	t.reason = e.Exit.Reason
	t.status = statusOf(e.Exit)
	t.since = seconds(now.Elapsed())
	if d.spec.Manager {
		t.setHolder(holder)
	}
}

// collectResults starts the download of some results in a bundle. They are complete at once if the bundle has no files,
// and on a manager, which leaves the files where they are.
func (d *Dispatcher) collectResults(now mono.Instant, from source, b *wire.Bundle, results []wire.TaskEnd, fx *Effects) {
	tr := &transfer{key: d.keyOf(from.ran, b), ran: from.ran, ended: results}
	d.transfers[tr.key] = tr
	if !d.spec.Manager && !b.Root.IsZero() {
		d.download(tr, from.holder, *b, fx)
		return
	}

	g := gather{transfer: tr, bundle: *b}
	g.bundle.Ended = results
	tr.steps++
	d.gathered(now, from.holder, g, "", fx)
}
