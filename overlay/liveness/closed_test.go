package liveness_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// newUnhealthyHub returns a hub whose timers have fired late until its health score is the worst possible.
// It also returns the current time.
func newUnhealthyHub() (*liveness.Detector, time.Duration) {
	d := newHub(2)
	var now time.Duration
	for d.Health() < wire.MaxHealth {
		now = d.Next() + 300*time.Millisecond
		d.Tick(now)
		for _, n := range []int{2, 10, 11} {
			d.NoteContact(now, id(n))
		}
	}
	d.Ready()
	return d, now
}

// TestUnhealthyHubDetectsClosedLink checks a hub whose timers are always late and whose health score is the
// worst possible. It must declare a pilot dead within 10 seconds after the connection closes, but not
// before a starving pilot would have reconnected.
func TestUnhealthyHubDetectsClosedLink(t *testing.T) {
	t.Parallel()
	for _, late := range []time.Duration{100 * time.Millisecond, 300 * time.Millisecond, 700 * time.Millisecond} {
		d, now := newUnhealthyHub()
		d.LinkDown(now, id(10))
		from := now
		for {
			now = d.Next() + late
			d.Tick(now)
			d.NoteContact(now, id(2))
			d.NoteContact(now, id(11))
			if fx := d.Ready(); len(fx.Deaths) > 0 || now-from > time.Minute {
				break
			}
		}
		if took := now - from; took < 8*time.Second || took > 10*time.Second {
			t.Errorf("with timers %v late, the pilot was declared dead after %v, want 8s to 10s", late, took)
		}
	}
}

// TestStalledHubWaitsForReconnect checks that a hub which stalled after a connection closed gives the pilot
// time to reconnect.
func TestStalledHubWaitsForReconnect(t *testing.T) {
	t.Parallel()
	d, now := newUnhealthyHub()
	d.LinkDown(now, id(10))
	now += 12 * time.Second
	d.Tick(now)
	if fx := d.Ready(); len(fx.Deaths) > 0 {
		t.Fatal("the hub declared the pilot dead immediately after its own stall")
	}
	for end := now + 3*time.Second; now < end; {
		now = d.Next()
		d.Tick(now)
		d.NoteContact(now, id(2))
		d.NoteContact(now, id(11))
	}
	d.LinkUp(now, id(10), wire.RolePilot)
	if fx := drive(d, &now, now+30*time.Second, id(2), id(10), id(11)); len(fx.Deaths) > 0 || len(d.Ready().Deaths) > 0 {
		t.Errorf("the hub declared a reconnected pilot dead: %v", fx.Deaths)
	}
}
