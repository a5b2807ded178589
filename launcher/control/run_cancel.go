package control

import "context"

// A CancelRequest asks to cancel some tasks of a sweep.
type CancelRequest struct {
	Selector []string `json:"selector"`       // see package selector
	Drop     bool     `json:"drop,omitempty"` // also remove the tasks from the table and the report, even if they are done
}

// A CancelReply describes the effect of a [CancelRequest].
type CancelReply struct {
	Changed int    `json:"changed"`           // number of tasks that were cancelled or dropped
	Numbers string `json:"numbers,omitempty"` // their numbers as ranges, shortened for a message
	Done    int    `json:"done,omitempty"`    // number of selected tasks that were not cancelled because they are done

	// Unaware names the sites that have not confirmed the cancellation. They may run the tasks until the launcher reaches them.
	Unaware []string `json:"unaware,omitempty"`
}

// CancelTasks cancels tasks of a sweep. It returns when that is recorded, and the sites know it or have had a moment to
// answer. An error with [CodeBadRequest] means that the selector is wrong, and that nothing has changed.
func (c *RunClient) CancelTasks(ctx context.Context, request CancelRequest) (CancelReply, error) {
	reply, err := cancelTasksRoute.Call(ctx, c.client, request)
	return reply, c.explain(ctx, err)
}

func (h *runHandlers) cancelTasks(ctx context.Context, request CancelRequest) (CancelReply, error) {
	if h.actions.CancelTasks == nil {
		return CancelReply{}, &Error{Code: CodeBadRequest, Message: "it is not a sweep, so it has no tasks to select"}
	}
	ctx, cancel := context.WithTimeout(ctx, RunTimeout)
	defer cancel()
	return h.actions.CancelTasks(ctx, request)
}
