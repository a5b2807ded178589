package control

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// An Update lists changes to a running run or session.
type Update struct {
	Jobs *int `json:"jobs,omitempty"` // the number of tasks that may run at once; 0 removes the limit

	Pilots  map[string]int `json:"pilots,omitempty"` // the new number of pilots, by site
	Drop    []string       `json:"drop,omitempty"`   // names of sites
	Add     []*sites.Site  `json:"-"`
	Version string         `json:"version,omitempty"` // of the program that has read Add; if it is set, the launcher must have the same
}

// ChangesSites reports whether the update concerns the sites.
func (u *Update) ChangesSites() bool { return len(u.Add)+len(u.Drop)+len(u.Pilots) > 0 }

// An updateRequest is an [Update] in the form that is sent.
type updateRequest struct {
	Update
	Sites []byte `json:"sites,omitempty"` // Add in the encoding of package gob, because JSON would drop the user name of a URL
}

// BadRequest returns err as an [Error] with [CodeBadRequest].
func BadRequest(err error) error {
	return &Error{Code: CodeBadRequest, Message: err.Error(), Parts: hint.Of(err)}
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
//
// Update also waits for the logins to added sites. The follower gets their events and prompts.
func (c *RunClient) Update(ctx context.Context, u Update, f Follower) (UpdateReply, error) {
	var added bytes.Buffer
	if len(u.Add) > 0 {
		if err := gob.NewEncoder(&added).Encode(u.Add); err != nil {
			return UpdateReply{}, fmt.Errorf("encode the sites: %w", err)
		}
	}

	reply, err := updateRoute.Follow(ctx, c.client, updateRequest{u, added.Bytes()}, f)
	if HasCode(err, CodeFailed) { // the message names the site
		return reply, err
	}
	return reply, c.explain(ctx, err)
}

func (h *runHandlers) update(ctx context.Context, request updateRequest, s *Stream) (UpdateReply, error) {
	u := request.Update
	if len(request.Sites) > 0 {
		if err := gob.NewDecoder(bytes.NewReader(request.Sites)).Decode(&u.Add); err != nil {
			return UpdateReply{}, BadRequest(fmt.Errorf("cannot decode the sites, probably because another version of zorilla has started it: %w", err))
		}
	}

	s.LimitWrites(RunTimeout) // a suspended client must not block the run's events
	return h.actions.Update(ctx, u, s)
}
