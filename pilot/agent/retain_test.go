package agent

import (
	"context"
	"errors"
	"net/netip"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A request to retain results waits for a link that is down, but only for a limited time.
func TestRetentionRequestWaitsForLink(t *testing.T) {
	// The multiplexer pools its timers. Empty the pool so that no timer crosses the boundary of the
	// synctest bubble.
	emptyPools := func() { runtime.GC(); runtime.GC() }
	emptyPools()
	defer emptyPools()
	synctest.Test(t, func(t *testing.T) {
		authority, err := ca.NewAuthority("abcdefgh", 0)
		if err != nil {
			t.Fatal(err)
		}
		node := func(role wire.Role) *Agent {
			id, err := authority.Identity(role, "lab")
			if err != nil {
				t.Fatal(err)
			}
			a := New(system.Real{}, nil, nil)
			handlers := a.Handlers()
			handlers[wire.StreamRetain] = a.RetainHandler(func(context.Context, wire.NodeID, *wire.Retain) (wire.Retained, error) {
				return wire.Retained{Dir: "/tmp/results"}, nil
			})
			if a.ep, err = transport.New(transport.Config{Identity: id, Handlers: handlers}); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { a.ep.Close() })
			return a
		}
		launcher := node(wire.RoleLauncher)
		hub := node(wire.RoleHub)
		request := &wire.Retain{Bundle: wire.BundleID{Job: wire.JobID{1}, Seq: 1}, Primary: launcher.ep.ID(), Lease: time.Hour, Tasks: []wire.TaskNumber{{Number: 7}}}

		began := time.Now()
		if _, err := launcher.RequestRetention(t.Context(), hub.ep.ID(), request); !errors.Is(err, transport.ErrNoRoute) || time.Since(began) != retainRedial {
			t.Errorf("without a link: got %v after %v, want ErrNoRoute after the redial timeout", err, time.Since(began))
		}

		lan := memnet.New(time.Millisecond)
		at := netip.MustParseAddrPort("198.51.100.1:4000")
		l, err := lan.Host(at.Addr(), memnet.Rules{}).Listen(at.Port())
		if err != nil {
			t.Fatal(err)
		}
		go hub.ep.Serve(t.Context(), l, transport.TCP)
		time.AfterFunc(retainRedial/2, func() {
			conn, err := lan.Host(at.Addr().Next(), memnet.Rules{}).Dial(t.Context(), 0, at)
			if err == nil {
				_, err = launcher.ep.Connect(t.Context(), conn, transport.TCP, transport.Options{})
			}
			if err != nil {
				t.Error(err)
			}
		})
		if answer, err := launcher.RequestRetention(t.Context(), hub.ep.ID(), request); err != nil || answer.Dir != "/tmp/results" {
			t.Errorf("with a link that comes up late: got %+v, %v; want the location of the results", answer, err)
		}
	})
}
