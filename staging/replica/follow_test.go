package replica

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// connectedFollower returns the Follower of a pilot that is connected to a launcher, which answers with answer.
func connectedFollower(t *testing.T, answer AnswerFunc) *Follower {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	authority, err := ca.NewAuthority("abcdefgh", 0)
	check(err)

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	start := func(role wire.Role) *Node {
		n := New(filepath.Join(t.TempDir(), "chunks"))
		c := transport.Config{Handlers: make(map[wire.StreamKind]transport.Handler), Logger: slog.New(slog.DiscardHandler)}
		n.Handle(c.Handlers, answer)
		c.Identity, err = authority.Identity(role, "lab")
		check(err)
		n.Endpoint, err = transport.New(c)
		check(err)
		t.Cleanup(func() { n.Endpoint.Close() })
		return n
	}
	launcher := start(wire.RoleLauncher).Endpoint
	pilot := start(wire.RolePilot)

	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	running.Go(func() {
		if err := launcher.Serve(t.Context(), l, transport.TCP); err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	conn, err := net.Dial("tcp", l.Addr().String())
	check(err)
	_, err = pilot.Endpoint.Connect(t.Context(), conn, transport.TCP, transport.Options{})
	check(err)

	f := &Follower{node: pilot}
	f.Launcher = func() (wire.NodeID, bool) { return launcher.ID(), false }
	return f
}

// A launcher that has taken over a sweep does not know a task until its pilot has rejoined. The task keeps its checkpoint
// and announces it again. The refusal is final for a worker, and for a call that must not wait.
func TestTaskRepeatsAnnouncementToNewLauncher(t *testing.T) {
	for name, c := range map[string]struct {
		task bool
		mode retryMode
		kept bool
	}{
		"a running task":   {true, untilAnswered, true},
		"an ended task":    {true, bestEffort, false},
		"a running worker": {false, untilAnswered, false},
	} {
		var calls atomic.Int32
		f := connectedFollower(t, func(context.Context, transport.Peer, wire.Message) (wire.VersionReply, error) {
			if calls.Add(1) == 1 {
				return wire.VersionReply{}, ErrUnknownAttempt
			}
			return wire.VersionReply{}, nil
		})
		f.Task = c.task

		v := snapshot.New(f.node.Store)
		if err := v.Seal(); err != nil {
			t.Fatal(err)
		}
		m := &wire.NewVersion{Job: wire.JobID{1}, Of: wire.Attempt{Attempt: 1}, Checkpoint: 1, Version: f.node.Hold(v)}
		ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
		answered := f.announce(ctx, m, callTimeout, c.mode) != nil
		cancel()
		if kept := f.node.Held(m.Version.Ticket) != nil; !answered || kept != c.kept {
			t.Errorf("%s: answered: %t, checkpoint kept: %t; want true and %t", name, answered, kept, c.kept)
		}
	}
}
