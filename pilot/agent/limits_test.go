//go:build unix

package agent

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// watchLimits returns a function that waits a minute, and checks the limits that the launcher has shown since its last
// call.
func (w *world) watchLimits() (check func(want ...wire.Limit)) {
	var got []wire.Limit
	w.onLauncher(func(mono.Instant, *core.Node) {
		w.onEvent = func(e core.Event) {
			if e, ok := e.(LimitReached); ok {
				got = append(got, e.Limit)
			}
		}
	})
	return func(want ...wire.Limit) {
		w.t.Helper()
		<-time.After(time.Minute)
		w.onLauncher(func(mono.Instant, *core.Node) {
			if !slices.Equal(got, want) {
				w.t.Errorf("the launcher has shown the limits %v, want %v", got, want)
			}
			got = nil
		})
	}
}

// A pilot that has used up its quota at a hub can still deliver results, and does not affect other pilots.
func TestStreamQuota(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const quota = 3
		w.maxStreams = quota
		hub := w.startHub("das")
		greedy := w.startPilot(hub, func(*testNode) {})
		modest := w.startPilot(hub, func(*testNode) {})
		check := w.watchLimits()
		check()

		open := func(p *testNode, kind wire.StreamKind) (*transport.Stream, error) {
			return p.endpoint.OpenStream(t.Context(), w.launcher.endpoint.ID(), kind)
		}
		var last *transport.Stream
		for range quota {
			last = must(open(greedy, wire.StreamSwarm))
		}
		for range 2 {
			if _, err := open(greedy, wire.StreamSwarm); !errors.Is(err, transport.ErrRefused) {
				t.Errorf("a stream beyond the quota: got %v, want a refusal", err)
			}
		}
		must(open(greedy, wire.StreamOutput))
		must(open(modest, wire.StreamSwarm))

		last.Reset()
		<-time.After(time.Second)
		must(open(greedy, wire.StreamSwarm))
		check(wire.LimitStreams)
	})
}

func TestFullLinkQueueIsReported(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		hub := w.startHub("das")
		pilot := w.startPilot(hub, func(*testNode) {})
		check := w.watchLimits()
		check()

		// The pilot reads no messages while its loop is blocked.
		large := &wire.RunningTasks{Tasks: slices.Repeat([]wire.RunningTask{{Attempt: 1, Elapsed: time.Hour}}, wire.MaxSlots)}
		blocked := make(chan struct{})
		pilot.Do(func(mono.Instant, *core.Node) { <-blocked })
		for !errors.Is(hub.endpoint.Send(pilot.endpoint.ID(), large), transport.ErrOverflow) {
		}
		close(blocked)
		check(wire.LimitLinkQueue)
	})
}

// A report waits for the launcher, and is not repeated after it has arrived.
func TestLimitWhileLauncherIsAway(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		hub := w.startHub("das")
		check := w.watchLimits()
		check()

		w.launcher.host.Break(hub.host.Addr())
		<-time.After(time.Second)
		hub.ReportLimit(wire.LimitReached{Limit: wire.LimitHeldWorkers, Max: 1})
		check()
		w.connectLauncher(hub)
		check(wire.LimitHeldWorkers)

		<-time.After(limitInterval)
		w.launcher.host.Break(hub.host.Addr())
		<-time.After(time.Second)
		w.connectLauncher(hub)
		check()
	})
}
