package grow

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestMeter(t *testing.T) {
	const s = time.Second
	m := NewMeter(mono.At(100 * s))
	m.Up(mono.At(110*s), wire.NodeID{1}, 2)
	m.Up(mono.At(120*s), wire.NodeID{2}, 4)
	m.Down(mono.At(130*s), wire.NodeID{1})
	m.Down(mono.At(135*s), wire.NodeID{9}) // not a pilot of this site
	m.Up(mono.At(140*s), wire.NodeID{3}, 8)
	m.Down(mono.At(150*s), wire.NodeID{3})

	for period, want := range map[time.Duration]wire.PilotUsage{
		0:         {Complete: true},
		55 * s:    {PilotSeconds: 55 + 5, CoreSeconds: 55*4 + 5*8, Complete: true},
		100 * s:   {PilotSeconds: 20 + 80 + 10, CoreSeconds: 20*2 + 80*4 + 10*8, Complete: true},
		time.Hour: {PilotSeconds: 20 + 80 + 10, CoreSeconds: 20*2 + 80*4 + 10*8},
	} {
		if got := m.Usage(mono.At(200*s), period); got != want {
			t.Errorf("usage in the last %v = %+v, want %+v", period, got, want)
		}
	}
}

func TestMeterReportsForgottenPilots(t *testing.T) {
	m := NewMeter(0)
	now := mono.Instant(0)
	for range maxStays + 1 {
		m.Up(now, wire.NodeID{1}, 1)
		now = now.Add(time.Second)
		m.Down(now, wire.NodeID{1})
	}

	all := m.Usage(now, now.Elapsed())
	recent := m.Usage(now, now.Add(-time.Second).Elapsed())
	if all.Complete || !recent.Complete || recent.PilotSeconds != maxStays {
		t.Errorf("usage with the first pilot %+v, and without it %+v; want only the second complete", all, recent)
	}
}
