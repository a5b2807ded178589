package control

import (
	"context"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// An Update lists changes to a running run or session.
type Update struct {
	Jobs *int `json:"jobs,omitempty"` // the number of tasks that may run at once; 0 removes the limit
}

// An UpdateReply describes the effect of an [Update].
type UpdateReply struct {
	Changes []record.RunUpdated `json:"changes"`

	// Unaware names the sites that have not confirmed the changes. They follow the old limits until the launcher reaches them.
	Unaware []string `json:"unaware,omitempty"`
}

// Update changes a run or a session. It returns when that is recorded, and the sites know it or have had a moment to
// answer. After an error with [CodeBadRequest] or [CodeBusy], nothing has changed. The latter means that the run is
// starting or ending.
func (c *RunClient) Update(ctx context.Context, u Update, f Follower) (UpdateReply, error) {
	reply, err := updateRoute.Follow(ctx, c.client, u, f)
	return reply, c.explain(ctx, err)
}

func (h *runHandlers) update(ctx context.Context, u Update, s *Stream) (UpdateReply, error) {
	s.LimitWrites(RunTimeout) // a suspended client must not block the run's events
	return h.actions.Update(ctx, u, s)
}
