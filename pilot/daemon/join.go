package daemon

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

var errLauncherExited = errors.New("the launcher has exited")

// maxRefusedTime is how long a pilot in a batch job waits for a hub whose host refuses connections. That hub has died,
// and only a launcher starts another. Each queued pilot would otherwise idle for its lease. See TestLatePilotLeavesWithoutHub.
const maxRefusedTime = 2 * time.Minute

// passive reports whether the node knows no hub, and so waits for a launcher to connect to its socket.
func (d *daemon) passive() bool { return len(d.boot.Hubs) == 0 && d.boot.HubsFile == "" }

// join obtains the node's identity: from a launcher that connects to it if the node knows no hub, and from
// a hub otherwise. If ctx ends first, the error wraps its cause.
func (d *daemon) join(ctx context.Context, request ca.JoinRequest) (*ca.Identity, *ca.Signer, error) {
	if d.passive() {
		return d.agent.Await(ctx, d.ep)
	}

	retry := backoff.Policy{First: 3 * time.Millisecond, Max: 5 * time.Second, Factor: 1.5}
	wait := retry.First
	var last error
	refusedSince := time.Now()

	for {
		identity, err := d.joinAny(ctx, request)
		if err == nil {
			d.log.Info("joined the session", "id", identity.ID)
			return identity, nil, nil
		}

		d.log.Debug("cannot join the session yet", "error", err)
		if d.isLauncherExit(err) {
			return nil, nil, fmt.Errorf("%w: %w", errLauncherExited, err)
		}
		if !isRefused(err) {
			refusedSince = time.Now()
		}
		if d.allocation.inJob() && time.Since(refusedSince) >= maxRefusedTime {
			return nil, nil, boot.NotAdmitted(err)
		}

		if ctx.Err() == nil || last == nil {
			last = err // an error after ctx has ended only reports the timeout
		}

		if ctx.Err() != nil || !backoff.Sleep(ctx, jitter(wait)) {
			return nil, nil, fmt.Errorf("%w before the agent could join: %w", context.Cause(ctx), last)
		}
		d.reloadHubs()
		wait = retry.Next(wait)
	}
}

// reloadHubs reads the addresses of the hubs again, after none could be reached.
func (d *daemon) reloadHubs() {
	if err := d.hubs.reload(); err != nil {
		d.log.Debug("cannot reload hub addresses", "error", err)
	}
}

// joinAny joins through the first hub that admits this agent, and moves that hub to the front of the list.
func (d *daemon) joinAny(ctx context.Context, request ca.JoinRequest) (*ca.Identity, error) {
	hubs := slices.Clone(d.hubs.list())
	if len(hubs) == 0 {
		return nil, fmt.Errorf("no hub has published its address in %s yet", d.boot.HubsFile)
	}

	var errs []error
	for len(hubs) > 0 {
		c, err := dialFirst(ctx, hubs, d.dial)
		if err != nil {
			errs = append(errs, err)
			break
		}

		request.ByLauncher = strings.HasPrefix(c.address, boot.Public+":")
		identity, _, err := transport.Join(ctx, c.conn, c.kind, request)
		if err == nil {
			d.hubs.prefer(c.address)
			return identity, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", c.address, err))
		hubs = slices.DeleteFunc(hubs, func(h string) bool { return h == c.address })
	}
	return nil, errors.Join(errs...)
}

// renewCertificate renews this agent's certificate, at any of its hubs.
func (d *daemon) renewCertificate(ctx context.Context, request ca.JoinRequest, id *ca.Identity) {
	renewer := renewal{
		log: d.log,
		join: func(ctx context.Context, id *ca.Identity) (*ca.Identity, error) {
			request.Renew = id
			return d.joinAny(ctx, request)
		},
		admit: func(id *ca.Identity) error { return d.agent.Renew(d.ep, id) },
	}
	renewer.run(ctx, id)
}

// requestOf builds a join request from the credentials in the node's startup configuration.
func requestOf(b *boot.Record) (ca.JoinRequest, error) {
	pin, err := ca.ParsePin(b.Pin)
	if err != nil {
		return ca.JoinRequest{}, err
	}

	secret, err := hex.DecodeString(b.Secret)
	request := ca.JoinRequest{
		Pin:        pin,
		Token:      b.Token,
		Secret:     secret,
		WantSigner: b.Role == wire.RoleHub,
	}
	if b.Guest != nil {
		request.Guest = &b.Guest.Join
	}
	return request, err
}
