package session

import (
	"errors"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A lobby is a world whose session listens on a port in memory.
type lobby struct {
	*world
	dial func() net.Conn
}

// inLobby runs a test, which must not be parallel. Yamux stores timers in a pool that all tests share, and a
// bubble's timer must not be used outside the bubble. Two garbage collections empty that pool.
func inLobby(t *testing.T, test func(t *testing.T, l *lobby)) {
	defer runtime.GC()
	defer runtime.GC()
	runWorld(t, func(t *testing.T, w *world) {
		address := netip.MustParseAddrPort("198.51.100.1:4000")
		lan := memnet.New(time.Millisecond)
		server := lan.Host(address.Addr(), memnet.Rules{})
		client := lan.Host(address.Addr().Next(), memnet.Rules{})
		w.cfg.Listen = address.String()
		w.cfg.OpenPort = func(string, string) (net.Listener, error) { return server.Listen(address.Port()) }
		test(t, &lobby{w, func() net.Conn {
			conn, err := client.Dial(t.Context(), 0, address)
			must(t, err)
			return conn
		}})
	})
}

func (l *lobby) invite(count int) ca.Invitation {
	l.t.Helper()
	token, err := l.session.Guests.Invite(l.t.Context(), count, time.Minute)
	must(l.t, err)
	invitation, err := ca.ParseInvitation(token.Text)
	must(l.t, err)
	return invitation
}

// admit returns a new certificate for the guest with the given key.
func (l *lobby) admit(i ca.Invitation, key int) (*ca.Identity, error) {
	id, _, err := transport.Join(l.t.Context(), l.dial(), transport.TCP, ca.JoinRequest{
		Pin:        i.Pin,
		Token:      i.Secret.ID(),
		Secret:     i.Secret[:],
		ByLauncher: true,
		Guest:      &wire.GuestJoin{Protocol: wire.Protocol, Key: wire.GuestKey{byte(key), byte(key >> 8)}, Name: "eve@\x1b[2J"},
	})
	return id, err
}

// A rogue is a guest that offers slots, and never leaves.
type rogue struct {
	id   *ca.Identity
	told chan wire.ReasonCode // receives the first reason for which it is asked to leave
	cut  chan struct{}        // receives a value when its link closes
}

func (l *lobby) connect(id *ca.Identity) (*rogue, error) {
	ep, err := transport.New(transport.Config{Identity: id})
	must(l.t, err)
	l.t.Cleanup(func() { ep.Close() })
	r := &rogue{id: id, told: make(chan wire.ReasonCode, 1), cut: make(chan struct{}, 1)}
	go func() {
		for e := range ep.Events() {
			switch e := e.(type) {
			case transport.LinkDown:
				r.cut <- struct{}{}
			case transport.Received:
				if m, ok := e.Message.(*wire.Retire); ok && len(r.told) == 0 {
					r.told <- m.Reason.Code
				}
			}
		}
	}()
	launcher, err := ep.Connect(l.t.Context(), l.dial(), transport.TCP, transport.Options{})
	if err != nil {
		return nil, err
	}
	must(l.t, ep.Send(launcher.ID, &wire.Hello{Version: wire.ProtocolVersion, Offer: wire.Offer{Slots: 2, Cores: 2}}))
	<-time.After(100 * time.Millisecond)
	return r, nil
}

func (l *lobby) enter(i ca.Invitation, key int) *rogue {
	l.t.Helper()
	id, err := l.admit(i, key)
	must(l.t, err)
	r, err := l.connect(id)
	must(l.t, err)
	return r
}

// wantOut checks that a node was told to leave for a reason, was cut off, and cannot connect again.
func (l *lobby) wantOut(r *rogue, reason wire.ReasonCode) {
	l.t.Helper()
	if !l.session.Supply.Peer(r.id.ID).ID.IsZero() {
		l.t.Error("the node still counts as a pilot")
	}
	<-time.After(2 * time.Second)
	if len(r.told) == 0 || <-r.told != reason || len(r.cut) == 0 {
		l.t.Errorf("the node was not told %q and then cut off", reason)
	}
	if _, err := l.connect(r.id); err == nil {
		l.t.Error("the node has connected again with its old certificate")
	}
}

func (l *lobby) wantStates(want ...record.SiteState) {
	l.t.Helper()
	var got []record.SiteState
	for _, g := range l.session.Guests.List().Guests {
		got = append(got, g.State)
	}
	if !slices.Equal(got, want) {
		l.t.Errorf("the guests are %q, want %q", got, want)
	}
}

func TestRevokedGuestStaysOut(t *testing.T) {
	inLobby(t, func(t *testing.T, l *lobby) {
		s := l.open(t.Context())
		invitation := l.invite(2)
		first := l.enter(invitation, 1)
		_ = l.enter(invitation, 2)
		if name := s.Guests.List().Guests[0].Name; name != `eve@\x1b[2J` {
			t.Errorf("the name %q is not escaped", name)
		}
		_, err := s.Guests.Revoke(t.Context(), "guest-1")
		must(t, err)
		synctest.Wait()
		l.wantOut(first, wire.ReasonRevoked)
		l.wantStates(record.SiteRevoked, record.SiteUp)
	})
}

func TestGuestHasOneNode(t *testing.T) {
	inLobby(t, func(t *testing.T, l *lobby) {
		s := l.open(t.Context())
		invitation := l.invite(1)
		first := l.enter(invitation, 1)
		second := l.enter(invitation, 1)
		l.wantOut(first, wire.ReasonReplaced)
		l.wantStates(record.SiteUp)
		if pilots := s.Supply.Pilots(); len(pilots) != 1 || pilots[0].ID != second.id.ID {
			t.Errorf("the pilots are %v, want only the second node", pilots)
		}
	})
}

func TestGuestCannotDelayTheEnd(t *testing.T) {
	inLobby(t, func(t *testing.T, l *lobby) {
		s := l.open(t.Context())
		r := l.enter(l.invite(1), 1)
		began := time.Now()
		s.Close()
		if took := time.Since(began); took > 2*farewellTimeout {
			t.Errorf("Close took %v", took)
		}
		if len(r.told) == 0 || <-r.told != wire.ReasonRunOver {
			t.Error("the guest was not told that the session has ended")
		}
		l.wantStates(record.SiteLeft)
	})
}

func TestNextLauncherKeepsTheGuests(t *testing.T) {
	inLobby(t, func(t *testing.T, l *lobby) {
		l.cfg.Keys = &record.Keys{Jobs: map[string]record.SavedJob{"sweep": {}}}
		s := l.open(t.Context())
		invitation := l.invite(2)
		revoked := l.enter(invitation, 1)
		kept := l.enter(invitation, 2)
		_, err := s.Guests.Revoke(t.Context(), "guest-1")
		must(t, err)
		s.Leave()

		l.cfg.Resumed = "sweep"
		l.cfg.Keys, err = record.ReadKeys(l.cfg.Record.Path)
		must(t, err)
		l.open(t.Context())
		if _, err := l.connect(revoked.id); err == nil {
			t.Error("the revoked guest has connected")
		}
		for key, want := range map[int]wire.Refusal{1: wire.RefusedRevoked, 3: wire.RefusedUsed} {
			_, err := l.admit(invitation, key)
			if refused, ok := errors.AsType[*ca.GuestError](err); !ok || refused.Refusal != want {
				t.Errorf("guest with key %d: got %v, want refusal %d", key, err, want)
			}
		}
		_, err = l.connect(kept.id)
		must(t, err)
		l.wantStates(record.SiteRevoked, record.SiteUp)
	})
}

// submitForGuests submits a job with 3 workers that may run at guests. The session has no sites.
func (l *lobby) submitForGuests() *Demand {
	l.nextID++
	spec := job.Spec{ID: wire.JobID{l.nextID}, Want: 3, Min: 3, Needs: wire.Requirements{Guests: true}}
	spec.Program.Argv = []string{"true"}
	d := l.session.Supply.Demand(spec.ID, sites.Needs{Workers: 3, Min: 3}, spec.Needs)
	var err error
	must(l.t, l.session.Agent.Call(l.t.Context(), func(now mono.Instant, n *core.Node) { err = n.Submit(now, spec) }))
	must(l.t, err)
	d.Open()
	return d
}

func TestJobWaitsWhileGuestsMayCome(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*lobby)
		wait    time.Duration
	}{
		"first invitation": {func(*lobby) {}, firstInvitationTimeout},
		"open invitation":  {func(l *lobby) { l.invite(1) }, time.Minute},
		"admitted guest": {func(l *lobby) {
			_, err := l.admit(l.invite(1), 1)
			must(l.t, err)
		}, arrivalTimeout},
		"lost guest": {func(l *lobby) {
			id := l.enter(l.invite(1), 1).id.ID
			l.session.Agent.Do(func(now mono.Instant, n *core.Node) { n.Gone(now, id, wire.Reason{Code: wire.ReasonSilent}) })
			synctest.Wait()
		}, 3 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inLobby(t, func(t *testing.T, l *lobby) {
				l.cfg.Leases = NewLeases(3*time.Minute, 0, 0)
				l.open(t.Context())
				c.prepare(l)
				l.wantOutcome(l.submit(1), job.Sites) // a job that may not run at guests does not wait
				d := l.submitForGuests()
				<-time.After(c.wait - 5*time.Second)
				l.wantOutcome(d, "")
				if d.AwaitsGuests() == nil {
					t.Error("the job does not report that it waits")
				}
				<-time.After(10 * time.Second)
				l.wantOutcome(d, job.Sites)
			})
		})
	}
}

func TestMoreGuestsThanSites(t *testing.T) {
	inLobby(t, func(t *testing.T, l *lobby) {
		const guests = sites.MaxSites + 1
		s := l.open(t.Context())
		invitation := l.invite(guests)
		for key := range guests {
			id, err := l.admit(invitation, key)
			must(t, err)
			receiver{s}.Event(core.PeerUp{Peer: wire.Peer{ID: id.ID, Role: id.Role, Site: id.Site, Offer: wire.Offer{Slots: 1}}})
			<-time.After(20 * time.Millisecond) // the rate at which a public port accepts connections
		}
		l.wantStates(slices.Repeat([]record.SiteState{record.SiteUp}, guests)...)
		l.addSite("lab")
	})
}
