package web

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
)

// The actions on selected tasks have routes of their own, so that a request without a selector cannot act on the whole run.

// A CancelFunc acts on the tasks that a selector matches, given the newest run of their sweep.
type CancelFunc func(ctx context.Context, sweep record.RunInfo, selector []string) (CancelReply, error)

// A CancelReply is the result of cancelling tasks, or of its plan.
type CancelReply struct {
	Count    int           `json:"count"`              // number of tasks that were cancelled, or would be
	Messages hint.Failures `json:"messages,omitempty"` // which tasks, and warnings

	// Selector is set in a plan. It is the selector with which to confirm that plan.
	Selector []string `json:"selector,omitempty"`
}

// cancelTasksHandler returns a handler that calls act for the selected tasks.
func (s *Server) cancelTasksHandler(act CancelFunc) jsonHandler {
	return func(r *http.Request) (any, error) {
		sweep, words, err := s.selectionOf(r)
		if err != nil {
			return nil, err
		}
		reply, err := act(r.Context(), sweep, words)
		reply.Messages = format.ShortenedFailures(reply.Messages, maxLine)
		return reply, err
	}
}

// rerunTasksHandler returns a handler that calls act for the selected tasks. It leaves the refusals to act.
func (s *Server) rerunTasksHandler(act RerunFunc) jsonHandler {
	return func(r *http.Request) (any, error) {
		sweep, words, err := s.selectionOf(r)
		if err != nil {
			return nil, err
		}
		reply, err := act(r.Context(), sweep, RerunRequest{Selector: words})
		return reply.shortened(), err
	}
}

// selectionOf returns the newest run of the sweep that a request names, and its selector, which is not empty.
func (s *Server) selectionOf(r *http.Request) (sweep record.RunInfo, words []string, err error) {
	words = r.URL.Query()["selector"]
	if _, err := selector.Parse(words); err != nil {
		return sweep, nil, err
	}
	for _, word := range words {
		if strings.HasPrefix(word, "-") { // a command would take it for a flag, such as --max-cost=5
			return sweep, nil, fmt.Errorf("%w %q", selector.ErrSyntax, word)
		}
	}

	err = s.withRun(r.Context(), r.PathValue("run"), 0, func(run *view.Run) error {
		sweep = run.Info()
		if o := run.Overview(0); !o.Sweep || o.OutGone {
			return fmt.Errorf("%w: run %s is not a sweep, or has lost its output directory", errConflict, sweep.Run)
		}
		return run.CheckSelector(words)
	})
	return sweep, words, err
}
