package main

import (
	"context"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// maxPlannedNumbers is the length in bytes up to which a list of task numbers fits into the requests for a cancellation.
const maxPlannedNumbers = 16 << 10

// planCancel returns which tasks "zorilla cancel" would cancel now. The plan selects them by their numbers if that list
// is not too long. Otherwise state=running would also cancel the tasks that start while the user reads the question.
func planCancel(ctx context.Context, sweep record.RunInfo, words []string) (web.CancelReply, error) {
	found, err := selectTasks(ctx, sweep, words)
	if err != nil || len(found.unfinished) == 0 {
		return web.CancelReply{}, err
	}

	n := len(found.unfinished)
	numbers := tasks.Ranges(found.unfinished)
	if len(numbers) <= maxPlannedNumbers {
		words = []string{numbers}
	}
	text := fmt.Sprintf("would cancel %s %s", format.Plural(n, "task"), numbers)
	return web.CancelReply{Count: n, Selector: words, Messages: hint.Failures{{Text: text}}}, nil
}

// cancelFromPage returns a function that does the same as "zorilla cancel RUN SELECTOR", and returns its messages.
func cancelFromPage(state *record.State) web.CancelFunc {
	return func(ctx context.Context, sweep record.RunInfo, words []string) (result web.CancelReply, err error) {
		say := func(message string) {
			text, hints := hint.Split(message)
			result.Messages = append(result.Messages, hint.Failure{Text: text, Hints: hints})
		}

		request := control.CancelRequest{Selector: words}
		reply, err := sendCancel(ctx, state, sweep, request, say)
		if err != nil {
			return result, err
		}
		describeCancelled(request, reply, say)
		result.Count = reply.Changed
		return result, nil
	}
}
