package control

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// The routes for the guests of a run's session.
const (
	guestsRoute Route[None, record.Guests]         = "GET /v1/run/guests"
	inviteRoute Route[inviteRequest, record.Token] = "POST /v1/run/invite"
	revokeRoute Route[revokeRequest, []string]     = "POST /v1/run/revoke"
)

// An Inviter manages the guests of a session. Its methods are called concurrently.
type Inviter interface {
	// Invite returns a token that admits count guests within the given time.
	Invite(ctx context.Context, count int, valid time.Duration) (record.Token, error)
	// List returns all invitations and guests.
	List() record.Guests
	// Revoke revokes a guest, or an invitation and its guests. It returns the site names of those guests.
	Revoke(ctx context.Context, name string) ([]string, error)
}

type inviteRequest struct {
	Count   int     `json:"count"`
	Seconds float64 `json:"valid_s"`
}

type revokeRequest struct {
	Name string `json:"name"` // the ID of an invitation, or the site name of a guest
}

func (h *runHandlers) guests(context.Context, None) (record.Guests, error) {
	return h.actions.Guests.List(), nil
}

func (h *runHandlers) invite(ctx context.Context, request inviteRequest) (record.Token, error) {
	return h.actions.Guests.Invite(ctx, request.Count, time.Duration(request.Seconds*float64(time.Second)))
}

func (h *runHandlers) revoke(ctx context.Context, request revokeRequest) ([]string, error) {
	return h.actions.Guests.Revoke(ctx, request.Name)
}

// Guests calls [Inviter.List] in the run's launcher.
func (c *RunClient) Guests(ctx context.Context) (record.Guests, error) {
	list, err := guestsRoute.Call(ctx, c.client, None{})
	return list, c.explain(ctx, err)
}

// Invite calls [Inviter.Invite] in the run's launcher.
func (c *RunClient) Invite(ctx context.Context, count int, valid time.Duration) (record.Token, error) {
	token, err := inviteRoute.Call(ctx, c.client, inviteRequest{Count: count, Seconds: valid.Seconds()})
	return token, c.explain(ctx, err)
}

// Revoke calls [Inviter.Revoke] in the run's launcher.
func (c *RunClient) Revoke(ctx context.Context, name string) ([]string, error) {
	sites, err := revokeRoute.Call(ctx, c.client, revokeRequest{Name: name})
	return sites, c.explain(ctx, err)
}
