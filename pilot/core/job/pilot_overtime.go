package job

import "github.com/zorilla-grid/zorilla/gat/x/mono"

// isEarly reports whether t is in the first half of the span. Work that starts later would have more time on another pilot.
func (s Span) isEarly(t mono.Instant) bool { return t.Sub(s.Start) <= s.End.Sub(s.Start)/2 }

// HasEarlyWork reports whether a task still runs that the pilot received in the first half of its time.
func (p *Pilot) HasEarlyWork() bool {
	if p.Workers.Running() == 0 || p.Tasks.queue == nil {
		return false
	}
	since, ok := p.Tasks.queue.HeldSince()
	return ok && p.span.isEarly(since)
}

// NeedsEarlyStop reports whether the job's workers must be stopped before the end of the wall time, so that they can save
// their state. The next attempt of a gang's worker gets all its files, and that of a task only its checkpoint.
func (p *Pilot) NeedsEarlyStop() bool {
	if p.Workers.Running() == 0 {
		return false
	}

	script := p.program.Script
	wantsSignal := script != nil && script.Warning.Signal != ""
	isGang := p.Tasks.queue == nil
	return isGang || wantsSignal || len(p.program.Checkpoint) > 0
}
