package sleep_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/internal/sleep"
)

// A machine has a clock that includes its suspensions. The timers of a test stand still during those.
type machine struct {
	booted    time.Time
	suspended atomic.Int64
}

func (m *machine) now() mono.Instant {
	return mono.At(time.Since(m.booted) + time.Duration(m.suspended.Load()))
}
func (m *machine) suspend(d time.Duration) { m.suspended.Add(int64(d)) }

func wantSlept(t *testing.T, w *sleep.Watcher, want time.Duration) {
	t.Helper()
	if got := w.Slept(); got != want {
		t.Errorf("Slept() = %v, want %v", got, want)
	}
}

func TestSuspensionIsSeenBeforeAnyTimerFires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{booted: time.Now()}
		d := sleep.NewDetector(t.Context(), m.now)
		first := d.Watch()
		second := d.Watch()

		m.suspend(time.Hour)
		wantSlept(t, first, time.Hour)
		wantSlept(t, first, 0)

		late := d.Watch()
		m.suspend(10 * time.Second)
		wantSlept(t, second, time.Hour+10*time.Second)
		wantSlept(t, late, 10*time.Second)
	})
}

func TestBlockedLoopAndBriefStopAreNoSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{booted: time.Now()}
		w := sleep.NewDetector(t.Context(), m.now).Watch()

		<-time.After(time.Hour)
		wantSlept(t, w, 0)

		m.suspend(5 * time.Second)
		wantSlept(t, w, 0)
	})
}

// In a paused virtual machine no goroutine runs, and only the wall clock advances.
func TestPausedVirtualMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, pause := context.WithCancel(t.Context())
		w := sleep.NewDetector(ctx, func() mono.Instant { return 0 }).Watch()

		pause()
		<-time.After(time.Hour)
		wantSlept(t, w, time.Hour)
		wantSlept(t, w, 0)
	})
}
