package sweep

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A cancelled task is never assigned again, and is no failure. While it waits, it is in a set from which no pilot gets
// tasks. A pilot that has it still answers it, so the output of a stopped attempt reaches the launcher. Package core tells
// the pilots and the managers.
//
// A node may have finished the task before it learned of the cancellation. The sweep therefore waits for a silent pilot or
// site that may have it, as for any other task. Without this, a cancellation just after a night would end the sweep, and
// discard that night's results. See TestCancelAfterNight.

// Cancel cancels tasks for the rest of the job, whatever their state.
func (d *Dispatcher) Cancel(tasks []wire.Range) {
	for _, r := range tasks {
		d.each(r, d.cancel)
	}
}

func (s *state) cancel(i uint32) {
	t := &s.tasks[i]
	isLeftToLauncher := s.spec.Manager && t.state == taskGivenUp
	if !isLeftToLauncher {
		s.uncountFailure(i)
	}
	s.judge.Drop(i)

	if s.withheld.has(i) {
		t.cancelled = true
		return
	}
	s.queueOf(i).remove(i)
	t.cancelled = true
	if t.state == taskWaiting {
		s.queue(i)
	}
}

// noteCancelled cancels a task on a manager whose pilot has returned it as cancelled. The manager has then missed the
// launcher's message, and would assign the task again and again. See TestManagerLearnsOfCancellationFromPilot.
func (s *state) noteCancelled(p *pilot, e *wire.TaskEnd) {
	if s.spec.Manager && !p.guest && e.Exit.Cancelled() {
		s.cancel(e.Index)
	}
}

// withholdCancelled makes the sweep wait a moment for the cancelled tasks among those of a lost pilot. A hub may report
// the pilot's end before the results that it holds for that pilot. See TestCancelledTaskOfSilentPilot.
func (d *Dispatcher) withholdCancelled(now mono.Instant, list []uint32) {
	for _, i := range list {
		if d.tasks[i].cancelled && !d.spec.Manager {
			d.Shares.withholdForPilots(now, i)
		}
	}
}

// reopenCancelled lets the success e replace the unsuccessful attempt that has ended a cancelled task. Nodes report their
// attempts in any order. See TestSuccessReplacesOtherAttemptOfCancelledTask.
func (s *state) reopenCancelled(p *pilot, e *wire.TaskEnd) {
	t := &s.tasks[e.Index]
	canReplace := e.Exit.OK() && !p.guest && !s.spec.Manager
	if !canReplace || !t.cancelled || !t.isUnsuccessful() {
		return
	}
	if t.state != taskCollecting {
		s.left++
	}
	s.queue(e.Index)
}

// Cancel makes the executor stop the given tasks, and refuse them from now on.
func (q *Queue) Cancel(tasks []wire.Range, fx *Effects) {
	fx.TaskBatches = append(fx.TaskBatches, TaskBatch{Job: q.job, Batch: wire.Batch{Ranges: tasks}, Cancel: true})
}
