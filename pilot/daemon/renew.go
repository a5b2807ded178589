package daemon

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/ca"
)

// Timing of certificate renewal. A certificate issued by a hub expires with the hub's own signing
// certificate, after at most [ca.HubValidity]. A certificate issued by the CA lasts as long as the session.
const (
	maxRenewInterval     = 8 * time.Hour    // maximum interval between renewals of a certificate near expiry
	nearExpiry           = 24 * time.Hour   // remaining validity below which a certificate is near expiry
	expiredRetryInterval = 15 * time.Second // retry interval after expiry; short, because a returning launcher waits for our results
	clockCheckInterval   = 5 * time.Minute  // interval between checks of the clock, which advances during suspend
)

// renewBackoff paces the attempts to renew a certificate.
var renewBackoff = backoff.Policy{First: time.Minute, Max: 10 * time.Minute}

// A renewal keeps a node's certificate valid for as long as the node runs.
type renewal struct {
	log   *slog.Logger
	join  func(context.Context, *ca.Identity) (*ca.Identity, error) // joins again with the same key
	admit func(*ca.Identity) error                                  // installs the new identity in the endpoint
}

// run renews id repeatedly until ctx ends. Open links and streams are not affected by renewal or expiry.
// An expired certificate can still be renewed.
func (r *renewal) run(ctx context.Context, id *ca.Identity) {
	wait := renewIn(id.Expires().Sub(id.Now()))
	retry := renewBackoff.First

	for sleepUntil(ctx, id, id.Now().Add(jitter(wait))) {
		newer, err := r.join(ctx, id)
		if err == nil {
			err = r.admit(newer)
		}
		if ctx.Err() != nil {
			return
		}

		left := id.Expires().Sub(id.Now())
		if err != nil {
			r.log.Warn("cannot renew certificate", "left", left.Round(time.Second), "error", err)
			wait = retry
			retry = renewBackoff.Next(retry)
			if left <= 0 {
				wait = expiredRetryInterval
			}
			continue
		}

		id = newer
		retry = renewBackoff.First
		left = id.Expires().Sub(id.Now())
		r.log.Info("certificate renewed", "left", left.Round(time.Second))
		wait = renewIn(left)
	}
}

// renewIn returns the delay before renewing a certificate that is valid for left. It waits until the
// certificate is near expiry, and from then on for a third of the remaining time.
func renewIn(left time.Duration) time.Duration {
	return max(min(left/3, maxRenewInterval), left-nearExpiry, renewBackoff.First)
}

// sleepUntil waits until the CA's clock reaches at. It returns false if ctx ends first.
func sleepUntil(ctx context.Context, id *ca.Identity, at time.Time) bool {
	for {
		left := at.Sub(id.Now())
		if left <= 0 {
			return ctx.Err() == nil
		}
		if !backoff.Sleep(ctx, min(left, clockCheckInterval)) {
			return false
		}
	}
}

// jitter shortens d randomly by up to a quarter, so that the agents of a site do not all act at the same
// moment.
func jitter(d time.Duration) time.Duration {
	return d - time.Duration(rand.Int64N(int64(d)/4+1))
}
