package main

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const outdatedQuestion = "Keep the outdated results? Type y to keep them, or n to compute them again. [y/n]"

// runOrAsk runs the submission of request r. If that is a rerun which is refused because of outdated results, it asks the
// user about them, and submits r again with the answer. It returns the last submission, and its result.
//
// The question is not a part of the job, because a background session may run that, and has no terminal.
func runOrAsk(ctx context.Context, s *frontend.Submission, r workload.Request, d display, hooks frontend.Hooks) (*frontend.Submission, frontend.Result) {
	if r.Spec.Earlier == nil || !d.isInteractive() {
		return s, s.Run(ctx, hooks)
	}

	var needsChoice atomic.Bool
	watched := hooks
	watched.Events = func(e record.Event) {
		if w, ok := e.Data.(record.Warned); ok && w.Code == record.WarnOutdated {
			needsChoice.Store(true)
		}
		hooks.Events(e)
	}
	result := s.Run(ctx, watched)
	if !needsChoice.Load() || result.Outcome != record.OutcomeUsage {
		return s, result
	}

	earlier := *r.Spec.Earlier
	answer, _ := d.ask(ctx, "", outdatedQuestion, false) // without an answer, the refusal stands
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		earlier.KeepOutdated = true
	case "n", "no":
		earlier.Repeat = workload.RepeatOutdated
	default:
		return s, result
	}

	r.Spec.Earlier = &earlier
	chosen, _, err := prepare(ctx, r, d.ask)
	if err != nil {
		return s, resultOf(err)
	}
	return chosen, chosen.Run(ctx, hooks)
}
