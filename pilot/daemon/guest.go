package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/guest"
)

// Timing of a guest's pilot.
const (
	activityInterval = 500 * time.Millisecond  // between reports to the owner
	guestJoinTimeout = 8 * time.Second         // for all addresses of the token together
	guestGrace       = 500 * time.Millisecond  // from the signal that stops the workers to their kill
	guestDelivery    = 1500 * time.Millisecond // how long a leaving guest waits for the launcher to fetch results
)

// An owner is the "zorilla join" process that has started this pilot. It reads the pilot's events.
type owner struct {
	guest.Recorder
	left wire.Reason // set when the node has left

	mu      sync.Mutex
	encoder *json.Encoder
}

func (o *owner) send(e guest.Event) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_ = o.encoder.Encode(e) // if the owner's process has died, this pilot gets a signal
}

func (o *owner) sendActivity() {
	if a := o.Take(); a != nil {
		o.send(guest.Event{Activity: a})
	}
}

// reportToOwner calls run, and writes the events of the guest's pilot to out. The last event has the
// error of run.
func reportToOwner(ctx context.Context, out io.Writer, run func(*owner) error) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	o := &owner{encoder: json.NewEncoder(out)}

	ctx, stop := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	reporting.Go(func() {
		for backoff.Sleep(ctx, activityInterval) {
			o.sendActivity()
		}
	})

	err := run(o)
	stop()
	reporting.Wait()
	o.sendActivity()

	if err == nil {
		o.send(guest.Event{Left: &o.left})
		return
	}
	failure, ok := errors.AsType[*guest.Failure](err)
	if !ok {
		failure = &guest.Failure{Detail: err.Error()}
	}
	o.send(guest.Event{Failed: failure})
}

// joinAsGuest tests the host's sandbox, and then tries once to join. The owner's process decides whether to
// try again.
func (n *node) joinAsGuest(ctx context.Context) (*ca.Identity, error) {
	sandbox, err := n.workers.executor.ProbeSandbox()
	if err := guest.CheckSandbox(sandbox, err, n.boot.Guest.Trust); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, guestJoinTimeout)
	defer cancel()
	identity, err := n.joinAny(ctx, n.request)
	if err != nil {
		return nil, joinFailure(err)
	}

	n.boot.Site = identity.Site
	n.workers.executor.SetSite(identity.Site)
	n.owner.send(guest.Event{Joined: &guest.Joined{
		Inviter: identity.Inviter,
		Site:    identity.Site,
		Sandbox: sandbox,
		Offer:   n.workers.offer,
	}})
	return identity, nil
}

// joinFailure classifies an error of joinAny.
func joinFailure(err error) *guest.Failure {
	if refusal, ok := errors.AsType[*ca.GuestError](err); ok {
		return &guest.Failure{Kind: guest.Refused, Refusal: refusal, Detail: refusal.Error()}
	}
	if isClosed(err) {
		return &guest.Failure{Kind: guest.Closed, Detail: err.Error()}
	}
	return &guest.Failure{Kind: guest.Unreachable, Detail: err.Error()}
}

// isClosed reports whether every error in err means that the session no longer has its port.
func isClosed(err error) bool {
	joined, ok := err.(interface{ Unwrap() []error }) // only the outermost list has one error for each address
	if !ok {
		return isRefused(err) || errors.Is(err, ca.ErrUntrusted)
	}
	for _, err := range joined.Unwrap() {
		if !isClosed(err) {
			return false
		}
	}
	return true
}

// leaveAsGuest stops the workers at once, because the owner wants the machine back.
func (d *daemon) leaveAsGuest(reason wire.Reason) {
	d.agent.Do(func(now mono.Instant, n *core.Node) { n.DrainBy(now, reason, guestGrace, guestDelivery) })
}
