package job

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// isEarly reports whether t is in the first half of the span. Work that starts later would have more time on another pilot.
func (s Span) isEarly(t mono.Instant) bool { return t.Sub(s.Start) <= s.End.Sub(s.Start)/2 }

// HasEarlyWork reports whether a task or worker still runs that the pilot received in the first half of its time.
func (p *Pilot) HasEarlyWork() bool {
	if p.Workers.Running() == 0 {
		return false
	}
	if p.Tasks.queue != nil {
		since, ok := p.Tasks.queue.HeldSince()
		return ok && p.span.isEarly(since)
	}
	return slices.ContainsFunc(p.Workers.all, func(w *worker) bool { return w.running() && p.span.isEarly(w.granted) })
}

// NeedsEarlyStop reports whether the job's workers must be stopped before the end of the wall time, so that they can save
// their state. Terminates says that the scheduler sends SIGTERM at that end, and kills the pilot only later.
func (p *Pilot) NeedsEarlyStop(terminates bool) bool {
	if p.Workers.Running() == 0 {
		return false
	}

	script := p.program.Script
	wantsSignal := script != nil && script.Warning.Signal != ""
	if wantsSignal || len(p.program.Checkpoint) > 0 {
		return true
	}
	if p.Tasks.queue != nil { // the files of a stopped task are discarded
		return false
	}
	return slices.ContainsFunc(p.Workers.all, func(w *worker) bool { return w.running() && w.mayResume(terminates) })
}

// mayResume reports whether the files of a gang's worker are worth an early stop. The next attempt gets them, and the
// program may continue from them although it has declared no checkpoint.
//
// An attempt that has started without such files is not stopped early if the scheduler's SIGTERM leaves time to save them.
// Neither is it if an earlier attempt has had the chance to save some.
func (w *worker) mayResume(terminates bool) bool {
	hasResumed := !w.origin.From.Root.IsZero()
	isFirst := w.Attempt.Attempt == 1
	return hasResumed || (isFirst && !terminates)
}
