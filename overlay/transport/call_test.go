package transport_test

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A server is a hub in memory, to which a test connects callers.
type server struct {
	*testNode
	authority *ca.Authority
	dial      func() net.Conn
}

func newServer(t *testing.T, handlers map[wire.StreamKind]transport.Handler) *server {
	t.Helper()
	s := &server{authority: authority(t)}
	s.testNode = start(t, transport.Config{Identity: identity(t, s.authority, wire.RoleHub, "lab"), Handlers: handlers})
	s.dial = listenInMemory(t, s.testNode, transport.TCP)
	return s
}

// caller returns a new node with the given role that is connected to the server.
func (s *server) caller(t *testing.T, role wire.Role) *testNode {
	t.Helper()
	n := start(t, transport.Config{Identity: identity(t, s.authority, role, "lab")})
	connect(t, n, s.dial(), transport.TCP, transport.Options{})
	return n
}

// TestRolesThatMayOpenStreams opens every kind of stream with every role, and records which streams reach
// the handler.
func TestRolesThatMayOpenStreams(t *testing.T) {
	const all = "pilot hub launcher"
	want := map[wire.StreamKind]string{
		wire.StreamLog:          "launcher",
		wire.StreamDial:         "launcher",
		wire.StreamListen:       "launcher",
		wire.StreamGrow:         "launcher",
		wire.StreamExport:       "launcher",
		wire.StreamPlatform:     "launcher",
		wire.StreamListHeld:     "launcher",
		wire.StreamDeleteHeld:   "launcher",
		wire.StreamTraffic:      "launcher",
		wire.StreamTail:         "launcher",
		wire.StreamOutDir:       "launcher",
		wire.StreamReader:       "launcher",
		wire.StreamManagerFiles: "hub",
		wire.StreamDeliver:      all,
		wire.StreamHandover:     all,
		wire.StreamSiteCopy:     all,
		wire.StreamSiteFile:     all,
		wire.StreamPackages:     all,
		wire.StreamInventory:    all,
		wire.StreamFetch:        all,
		wire.StreamSwarm:        all,
		wire.StreamReplica:      all,
		wire.StreamVersions:     all,
		wire.StreamRoster:       all,
		wire.StreamOutput:       all,
		wire.StreamNetwork:      all,
		wire.StreamChannel:      all,
		wire.StreamStdin:        all,
		wire.StreamInputs:       all,
		wire.StreamAccess:       all,
	}
	bubble(t, func(t *testing.T) {
		greet := func(_ context.Context, s *transport.Stream) { s.Write([]byte{1}) }
		handlers := make(map[wire.StreamKind]transport.Handler)
		for kind := range wire.StreamKind(64) {
			// New rejects the kinds that have no rule.
			if e, err := transport.New(transport.Config{Handlers: handle(kind, greet)}); err == nil {
				e.Close()
				handlers[kind] = greet
			}
		}
		delete(handlers, wire.StreamReach) // only the endpoint itself opens it
		hub := newServer(t, handlers)
		got := make(map[wire.StreamKind]string)
		for kind := range handlers {
			got[kind] = ""
		}
		for _, role := range []wire.Role{wire.RolePilot, wire.RoleHub, wire.RoleLauncher} {
			caller := hub.caller(t, role)
			for kind := range handlers {
				s, err := caller.OpenStream(t.Context(), hub.ID(), kind)
				if err != nil {
					continue
				}
				if n, _ := s.Read(make([]byte, 1)); n > 0 {
					got[kind] = strings.TrimSpace(got[kind] + " " + role.String())
				}
				s.Close()
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("roles that reach the handler, by kind of stream (-want +got):\n%s", diff)
		}
	})
}

func TestLargestListIsAccepted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := wire.StoredWorker{Job: wire.JobID{1}, Attempt: wire.Attempt{Rank: math.MaxUint32, Attempt: math.MaxUint32}, Root: wire.Digest{1}}
		b := wire.HeldBundle{Name: "name", Job: w.Job, Worker: &w, Tasks: []uint32{math.MaxUint32}, Incomplete: true}
		want := &wire.HeldList{Bundles: slices.Repeat([]wire.HeldBundle{b}, wire.MaxHeldBytes/b.Size()), Next: strings.Repeat("n", wire.MaxPath)}
		list := func(context.Context, transport.Peer, *wire.ListHeld) *wire.HeldList { return want }
		hub := newServer(t, handle(wire.StreamListHeld, transport.Handle(list)))

		request := &wire.ListHeld{After: want.Next, Offer: w.Job, HasEnded: true}
		got, err := transport.Call[wire.HeldList](t.Context(), hub.caller(t, wire.RoleLauncher), hub.ID(), wire.StreamListHeld, request)
		if err != nil || len(got.Bundles) != len(want.Bundles) {
			t.Errorf("got the error %v, want %d bundles", err, len(want.Bundles))
		}
	})
}

func TestCall(t *testing.T) {
	const kind = wire.StreamListen // requests of 1 KiB within 10 seconds, replies within 2 minutes
	bubble(t, func(t *testing.T) {
		hub := newServer(t, handle(kind, transport.Handle(func(ctx context.Context, _ transport.Peer, l *wire.Listen) *wire.Listening {
			switch l.Host {
			case "192.0.2.2":
				return nil
			case "192.0.2.3":
				<-ctx.Done()
			}
			return &wire.Listening{Address: l.Host + ":22"}
		})))
		caller := hub.caller(t, wire.RoleLauncher)
		answered := &wire.Listen{Host: "192.0.2.1"}
		dropped := &wire.Listen{Host: "192.0.2.2"}
		ignored := &wire.Listen{Host: "192.0.2.3"}

		reply, err := transport.Call[wire.Listening](t.Context(), caller, hub.ID(), kind, answered)
		if err != nil || reply.Address != "192.0.2.1:22" {
			t.Errorf("Call = %+v, %v", reply, err)
		}
		if _, err := transport.Call[wire.Accepted](t.Context(), caller, hub.ID(), kind, answered); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("reply of another type: got %v, want wire.ErrInvalid", err)
		}

		errGaveUp := errors.New("the caller gave up")
		for _, c := range []struct {
			name    string
			request any
			limit   time.Duration // timeout of the caller's context
			want    error
			after   time.Duration
		}{
			{"no reply", dropped, time.Hour, transport.ErrReset, 0},
			{"request of another type", &wire.Dial{Address: "node:22"}, time.Hour, transport.ErrReset, 0},
			{"request too large", make([]byte, 2<<10), time.Hour, transport.ErrReset, 0},
			{"silent handler", ignored, time.Hour, os.ErrDeadlineExceeded, 2 * time.Minute},
			{"context ends", ignored, time.Second, errGaveUp, time.Second},
		} {
			began := time.Now()
			ctx, cancel := context.WithTimeoutCause(t.Context(), c.limit, errGaveUp)
			_, err := transport.Call[wire.Listening](ctx, caller, hub.ID(), kind, c.request)
			cancel()
			if took := time.Since(began).Truncate(time.Second); !errors.Is(err, c.want) || took != c.after {
				t.Errorf("%s: got %v after %v, want %v after %v", c.name, err, took, c.want, c.after)
			}
		}

		began := time.Now()
		_, err = open(t, caller, hub.ID(), kind).Read(make([]byte, 1))
		if took := time.Since(began).Truncate(time.Second); !errors.Is(err, transport.ErrReset) || took != 10*time.Second {
			t.Errorf("silent caller: got %v after %v, want a reset after 10s", err, took)
		}
	})
}

// After its first exchange, a stream has no timeout and does not depend on the caller's context.
func TestStreamOutlivesExchange(t *testing.T) {
	const kind = wire.StreamDial
	bubble(t, func(t *testing.T) {
		hub := newServer(t, handle(kind, transport.HandleStream(func(ctx context.Context, s *transport.Stream, _ *wire.Dial) {
			transport.Reply(s, new(wire.Accepted))
			echo(ctx, s)
		})))
		s := open(t, hub.caller(t, wire.RoleLauncher), hub.ID(), kind)
		defer s.Close()
		ctx, cancel := context.WithCancel(t.Context())
		_, err := transport.Exchange[wire.Accepted](ctx, s, kind, &wire.Dial{Address: "node:22"})
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		sleep(3 * time.Minute)
		io.WriteString(s, "raw")
		s.CloseWrite()
		if got, err := io.ReadAll(s); err != nil || string(got) != "raw" {
			t.Errorf("read %q, %v; want %q", got, err, "raw")
		}
	})
}

// A guest cannot make a hub store its results.
func TestStreamsClosedToGuests(t *testing.T) {
	bubble(t, func(t *testing.T) {
		greet := func(_ context.Context, s *transport.Stream) { s.Write([]byte{1}) }
		hub := newServer(t, map[wire.StreamKind]transport.Handler{wire.StreamHandover: greet, wire.StreamFetch: greet})
		guest := start(t, transport.Config{Identity: identity(t, hub.authority, wire.RolePilot, wire.GuestSite(1))})
		connect(t, guest, hub.dial(), transport.TCP, transport.Options{})
		for kind, want := range map[wire.StreamKind]int{wire.StreamHandover: 0, wire.StreamFetch: 1} {
			n := 0
			if s, err := guest.OpenStream(t.Context(), hub.ID(), kind); err == nil {
				n, _ = s.Read(make([]byte, 1))
				s.Close()
			}
			if n != want {
				t.Errorf("the guest read %d bytes from a stream of kind %d, want %d", n, kind, want)
			}
		}
	})
}
