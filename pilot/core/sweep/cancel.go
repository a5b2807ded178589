package sweep

import "github.com/zorilla-grid/zorilla/overlay/wire"

// A cancelled task is never assigned again, and is no failure. While it waits, it is in a set from which no pilot gets
// tasks. A pilot that has it still answers it, so the output of a stopped attempt reaches the launcher. Package core tells
// the pilots and the managers.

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

	s.queueOf(i).remove(i)
	t.cancelled = true
	if t.state == taskWaiting {
		s.queue(i)
	}
	s.hasCancelled = true
}

// noteCancelled cancels a task on a manager whose pilot has returned it as cancelled. The manager has then missed the
// launcher's message, and would assign the task again and again. See TestManagerLearnsOfCancellationFromPilot.
func (s *state) noteCancelled(p *pilot, e *wire.TaskEnd) {
	if s.spec.Manager && !p.guest && e.Exit.Cancelled() {
		s.cancel(e.Index)
	}
}

// forgetCancelled stops waiting for the cancelled tasks of a silent pilot. Otherwise a host that hangs would delay the
// end of the sweep until it is given up. See TestCancelledTaskOfSilentPilot.
func (s *state) forgetCancelled(p *pilot) {
	if !s.hasCancelled || !p.silent {
		return
	}
	for _, i := range p.order {
		if s.has(p, i) && s.tasks[i].cancelled {
			s.release(i, nil)
			s.queue(i)
		}
	}
}

// Cancel makes the executor stop the given tasks, and refuse them from now on.
func (q *Queue) Cancel(tasks []wire.Range, fx *Effects) {
	fx.TaskBatches = append(fx.TaskBatches, TaskBatch{Job: q.job, Batch: wire.Batch{Ranges: tasks}, Cancel: true})
}
