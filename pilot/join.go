package pilot

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// join gets an identity. An agent that is called waits for a launcher to come, others ask
// their hubs. The error has the cause of ctx when that ends first.
func (r *daemon) join(ctx context.Context, request ca.JoinRequest, called bool) (*ca.Identity, *ca.Signer, error) {
	if called {
		return r.agent.Await(ctx, r.ep)
	}
	retry := backoff.Policy{First: 3 * time.Millisecond, Max: 5 * time.Second, Factor: 1.5}
	wait := retry.First
	var last error
	for {
		identity, err := r.joinAny(ctx, request)
		if err == nil {
			r.log.Info("joined", "id", identity.ID)
			return identity, nil, nil
		}
		r.log.Debug("not admitted yet", "error", err)
		if r.isHangUp(err) {
			return nil, nil, fmt.Errorf("the launcher is gone: %w", err)
		}
		if ctx.Err() == nil || last == nil {
			last = err // others only say that time is up
		}
		if ctx.Err() != nil || !backoff.Sleep(ctx, jitter(wait)) {
			return nil, nil, fmt.Errorf("%w before that: %w", context.Cause(ctx), last)
		}
		r.look()
		wait = retry.Next(wait)
	}
}

// look reads the addresses of the hubs again, after none could be reached.
func (r *daemon) look() {
	if err := r.hubs.look(); err != nil {
		r.log.Debug("hubs not known", "error", err)
	}
}

// joinAny joins by the first hub that admits this agent, and calls that hub first from then
// on.
func (r *daemon) joinAny(ctx context.Context, request ca.JoinRequest) (*ca.Identity, error) {
	hubs := slices.Clone(r.hubs.list())
	if len(hubs) == 0 {
		return nil, fmt.Errorf("no hub is known yet: %s", r.boot.HubsFile)
	}
	var errs []error
	for len(hubs) > 0 {
		c, err := race(ctx, hubs, dialAddress)
		if err != nil {
			errs = append(errs, err)
			break
		}
		request.ByLauncher = strings.HasPrefix(c.address, boot.Public+":")
		identity, _, err := transport.Join(ctx, c.conn, c.kind, request)
		if err == nil {
			r.hubs.prefer(c.address)
			return identity, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", c.address, err))
		hubs = slices.DeleteFunc(hubs, func(h string) bool { return h == c.address })
	}
	return nil, errors.Join(errs...)
}

// stayAdmitted renews this agent's certificate, at any of its hubs.
func (r *daemon) stayAdmitted(ctx context.Context, request ca.JoinRequest, id *ca.Identity) {
	again := renewal{
		log: r.log,
		join: func(ctx context.Context, id *ca.Identity) (*ca.Identity, error) {
			request.Renew = id
			return r.joinAny(ctx, request)
		},
		admit: func(id *ca.Identity) error { return r.agent.Renew(r.ep, id) },
	}
	again.run(ctx, id)
}

// requestOf is what a boot record has to show to be admitted.
func requestOf(b *boot.Record) (ca.JoinRequest, error) {
	pin, err := ca.ParsePin(b.Pin)
	if err != nil {
		return ca.JoinRequest{}, err
	}
	secret, err := hex.DecodeString(b.Secret)
	return ca.JoinRequest{
		Pin:        pin,
		Token:      b.Token,
		Secret:     secret,
		WantSigner: b.Role == wire.RoleHub,
	}, err
}
