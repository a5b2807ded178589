package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const session = wire.SessionID("abcdefgh")

func TestRenewIn(t *testing.T) {
	t.Parallel()
	for left, want := range map[time.Duration]time.Duration{
		24 * time.Hour:      8 * time.Hour,
		12 * time.Hour:      4 * time.Hour,
		time.Hour:           20 * time.Minute,
		time.Minute:         time.Minute,
		0:                   time.Minute,
		-time.Hour:          time.Minute,
		30 * 24 * time.Hour: 29 * 24 * time.Hour,
		28 * time.Hour:      8 * time.Hour,
	} {
		if got := renewIn(left); got != want {
			t.Errorf("a certificate with %v left is renewed in %v, want %v", left, got, want)
		}
	}
}

// A pilot renews its certificate for four weeks. For nine days the hub is unreachable, so the certificate
// expires. The hub's own certificate is renewed every 12 hours.
func TestRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secret := []byte("0123456789abcdef")
		authority, err := ca.NewAuthority(session, 0)
		if err != nil {
			t.Fatal(err)
		}
		launcher, err := authority.Identity(wire.RoleLauncher, "home")
		if err != nil {
			t.Fatal(err)
		}
		root := authority.Signer(launcher)
		join := func(ctx context.Context, s *ca.Signer, r ca.JoinRequest) (*ca.Identity, *ca.Signer, error) {
			ours, theirs := net.Pipe()
			go s.ServeJoin(ctx, theirs)
			r.Pin = authority.Pin()
			r.Secret = secret
			return transport.Join(ctx, ours, transport.TCP, r)
		}
		token := ca.Token{Secret: secret, Site: "das5", Joins: 1}
		newHub := func() *ca.Signer { // equivalent to a hub with a renewed certificate
			hub := token
			hub.Name = fmt.Sprint("hub", time.Now().Unix())
			hub.Role = wire.RoleHub
			if err := root.AddToken(hub); err != nil {
				t.Fatal(err)
			}
			_, s, err := join(t.Context(), root, ca.JoinRequest{Token: hub.Name, WantSigner: true})
			if err != nil {
				t.Fatal(err)
			}
			pilot := token
			pilot.Name = "pilot"
			pilot.Role = wire.RolePilot
			if err := s.AddToken(pilot); err != nil {
				t.Fatal(err)
			}
			return s
		}
		hub := newHub()
		first, _, err := join(t.Context(), hub, ca.JoinRequest{Token: "pilot"})
		if err != nil {
			t.Fatal(err)
		}

		var mu sync.Mutex // only for the race detector: the fake clock already orders all accesses
		current := first
		away := false
		renewals := 0
		tries := 0
		var lastTry time.Time
		r := &renewal{
			log: slog.New(slog.DiscardHandler),
			join: func(ctx context.Context, id *ca.Identity) (*ca.Identity, error) {
				mu.Lock()
				defer mu.Unlock()
				if id != current {
					t.Errorf("join got the identity %p, want the current one, %p", id, current)
				}
				if lastTry = time.Now(); id.Now().Before(id.Expires()) {
					tries++
				}
				if away {
					return nil, errors.New("the hub is unreachable")
				}
				again, _, err := join(ctx, hub, ca.JoinRequest{Token: "pilot", Renew: id})
				return again, err
			},
			admit: func(id *ca.Identity) error {
				mu.Lock()
				defer mu.Unlock()
				renewals++
				current = id
				return nil
			},
		}
		ctx, cancel := context.WithCancel(t.Context())
		over := make(chan struct{})
		go func() { defer close(over); r.run(ctx, first) }()
		const leaves, returns = 15 * 24, 24 * 24 // hours
		for hour := 1; hour <= 28*24; hour++ {
			time.Sleep(time.Hour) //nolint:forbidigo // it advances the fake clock
			synctest.Wait()
			mu.Lock()
			away = hour >= leaves && hour < returns
			if hour%12 == 0 {
				hub = newHub()
			}
			left := current.Expires().Sub(current.Now())
			if !away && hour != returns && left < 4*time.Hour {
				t.Errorf("after %d hours the certificate is valid for only %v", hour, left)
			}
			if hour == leaves {
				if renewals < 2 || renewals > 3 {
					t.Errorf("%d renewals in 15 days, want one in five to seven days", renewals)
				}
				tries = 0
			}
			if hour == returns && (left > 0 || time.Since(lastTry) > 2*expiredRetryInterval) {
				t.Errorf("with %v left the last try was %v ago", left, time.Since(lastTry))
			}
			if hour == returns && (tries < 24*60/15 || tries > 3*24*60/7) {
				t.Errorf("%d tries before the expiry, want one in about ten minutes for one to three days", tries)
			}
			mu.Unlock()
		}
		if current.ID != first.ID {
			t.Errorf("the node ID changed from %v to %v", first.ID, current.ID)
		}
		cancel()
		<-over
	})
}

func TestStopTime(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ walltime, before, after, left time.Duration }{
		{time.Hour, 0, 59 * time.Minute, time.Minute},
		{4 * time.Minute, 0, 210 * time.Second, 30 * time.Second},
		{time.Minute, 0, 30 * time.Second, 30 * time.Second},
		{30 * time.Second, 0, 15 * time.Second, 15 * time.Second},
		{time.Hour, 5 * time.Minute, 55 * time.Minute, 5 * time.Minute},
		{4 * time.Minute, 5 * time.Minute, 2 * time.Minute, 2 * time.Minute},
		{0, 0, 0, 0},
	} {
		after, left := stopTime(c.walltime, c.before)
		if after != c.after || left != c.left {
			t.Errorf("stopTime(%v, %v) = %v, %v; want %v, %v", c.walltime, c.before, after, left, c.after, c.left)
		}
	}
	if drain, _ := stopTime(-time.Minute, 0); drain > 0 {
		t.Errorf("stopTime for an expired wall time = %v, want no delay", drain)
	}
}
