package liveness_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var pilot = wire.NodeID{1}

// firstDeaths ticks d, each time as late as given, and returns the first deaths within an hour and their time.
func firstDeaths(d *liveness.Detector, late time.Duration) (mono.Instant, []liveness.Death) {
	for now := d.Next().Add(late); now < mono.At(time.Hour); now = d.Next().Add(late) {
		d.Tick(now)
		if deaths := d.Ready().Deaths; len(deaths) > 0 {
			return now, deaths
		}
	}
	return 0, nil
}

func TestSilentGuestIsDead(t *testing.T) {
	for _, tt := range []struct {
		pilots int
		within time.Duration
	}{{1, 10 * time.Second}, {400, 10 * time.Second}, {2000, 30 * time.Second}, {100000, 30 * time.Second}} {
		period := liveness.PeriodFor(tt.pilots)
		d := liveness.New(0)
		d.Supervise(0, pilot, period, 0)

		at, deaths := firstDeaths(d, 0)
		if len(deaths) != 1 || deaths[0].Reason.Code != wire.ReasonSilent || at.Elapsed() < period+7*time.Second || at.Elapsed() > tt.within {
			t.Errorf("%d pilots: got %v after %v, want one silent death 7s after a missed heartbeat, and within %v", tt.pilots, deaths, at, tt.within)
		}
		if got := liveness.KeepaliveTimeout(period); got <= period {
			t.Errorf("%d pilots: connections are pinged after %v, within the period of %v", tt.pilots, got, period)
		}
	}
}

// tickUntil ticks d until a time, and returns how often it reported a silence and a death.
func tickUntil(d *liveness.Detector, end mono.Instant) (silences, deaths int) {
	for d.Next() < end {
		d.Tick(d.Next())
		fx := d.Ready()
		silences = silences + len(fx.Silent)
		deaths = deaths + len(fx.Deaths)
	}
	return silences, deaths
}

func TestSilentPilotIsDeadAfterItsTimeout(t *testing.T) {
	tests := map[string]struct {
		then func(d *liveness.Detector, now mono.Instant) // what happens after 30s of silence
		want time.Duration
	}{
		"nothing":                {func(*liveness.Detector, mono.Instant) {}, 10 * time.Minute},
		"the silent link closes": {func(d *liveness.Detector, now mono.Instant) { d.Closed(now, pilot, false) }, 10 * time.Minute},
		"it is excused":          {func(d *liveness.Detector, now mono.Instant) { d.Excuse(now, pilot) }, 10*time.Minute + 20*time.Second},
		"it wakes, and closes the link that has timed out": {func(d *liveness.Detector, now mono.Instant) {
			d.Heard(now, pilot)
			d.Closed(now, pilot, false)
		}, 10*time.Minute + 30*time.Second},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			d := liveness.New(0)
			d.Supervise(0, pilot, liveness.Period, liveness.DefaultTimeout)
			if silences, deaths := tickUntil(d, mono.At(30*time.Second)); silences != 1 || deaths != 0 {
				t.Fatalf("got %d silences and %d deaths within 30s, want one silence", silences, deaths)
			}

			tt.then(d, mono.At(30*time.Second))
			if at, deaths := firstDeaths(d, 0); len(deaths) != 1 || at.Add(-tt.want).Elapsed().Abs() > 2*time.Second {
				t.Errorf("got %v after %v, want one death after %v", deaths, at, tt.want)
			}
		})
	}
}

func TestSilentHubIsOnlySuspected(t *testing.T) {
	d := liveness.New(0)
	d.Watch(0, pilot, liveness.Period)

	suspicions := 0
	for d.Next() < mono.At(time.Minute) {
		d.Tick(d.Next())
		fx := d.Ready()
		suspicions += len(fx.Suspected)
		if len(fx.Deaths) > 0 {
			t.Fatalf("got the deaths %v", fx.Deaths)
		}
	}
	d.Heard(mono.At(time.Minute), pilot)
	if refuted := d.Ready().Refuted; suspicions != 1 || len(refuted) != 1 {
		t.Errorf("got %d suspicions and %d refutations, want one of each", suspicions, len(refuted))
	}
}

func TestStallIsNotSilence(t *testing.T) {
	d := liveness.New(0)
	d.Supervise(0, pilot, liveness.Period, liveness.DefaultTimeout)
	d.Tick(mono.At(time.Hour))
	if fx := d.Ready(); len(fx.Suspected)+len(fx.Deaths) > 0 {
		t.Errorf("a node that slept for an hour decided %+v", fx)
	}
}

func TestStarvingHubDecides(t *testing.T) {
	d := liveness.New(0)
	d.Supervise(0, pilot, liveness.Period, liveness.DefaultTimeout)
	d.Closed(0, pilot, false)
	if at, deaths := firstDeaths(d, time.Second); len(deaths) != 1 || at > mono.At(30*time.Second) {
		t.Errorf("with late timers, got %v after %v, want one death within 30s", deaths, at)
	}
}

func TestClosedLinks(t *testing.T) {
	d := liveness.New(0)
	for i := range byte(10) {
		id := wire.NodeID{i + 1}
		now := mono.At(time.Duration(i) * 10 * time.Millisecond)
		d.Supervise(now, id, liveness.Period, liveness.DefaultTimeout)
		d.Closed(now, id, false)
	}
	d.Heard(mono.At(200*time.Millisecond), pilot)

	if at, deaths := firstDeaths(d, 0); len(deaths) != 9 || at < mono.At(4*time.Second) || at > mono.At(5*time.Second) {
		t.Errorf("got %d deaths after %v, want the 9 pilots that did not return, together after 4 to 5s", len(deaths), at)
	}
}
