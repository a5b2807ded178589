package load_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/host/load"
)

// TestMeter varies the load of other programs on a 16-core host on which our workers use 8 cores.
func TestMeter(t *testing.T) {
	t.Parallel()
	var m load.Meter
	now := load.Sample{At: mono.At(time.Hour)}
	pass := func(d time.Duration, cores float64) load.Sample {
		now.At = now.At.Add(d)
		now.Ours += 8 * d
		now.All += 8*d + time.Duration(cores*float64(d))
		return now
	}
	first := now
	if got := m.Start(first, pass(time.Second/4, 4.2), 11.9); got != 4 {
		t.Errorf("Start = %d, want 4: the load average includes our own workers", got)
	}
	m = load.Meter{}
	if got := m.Start(first, now, 0.3); got != 0 {
		t.Errorf("Start = %d after a short burst, want 0", got)
	}
	for i, step := range []struct {
		cores float64
		want  int
	}{
		{0, 0}, {0.4, 0}, {0, 0},
		{6, 0}, {6, 0}, {0, 0}, {0, 0}, {0, 0}, {6, 0}, {0, 0}, {0, 0}, {0, 0}, {0, 0}, // short bursts are ignored
		{12, 0}, {12, 0}, {12, 12}, {12, 12}, {12, 12}, // a sustained load counts
		{0, 12}, {12.6, 12}, {0, 12}, {11.5, 12}, // short pauses are ignored
		{0, 0}, {0, 0}, // the load ends
	} {
		if got := m.Add(pass(load.SampleInterval, step.cores)); got != step.want {
			t.Errorf("step %d, with %v cores used: Add = %d, want %d", i, step.cores, got, step.want)
		}
	}
}

func TestLowPriorityLoad(t *testing.T) {
	t.Parallel()
	const s = time.Second
	tests := map[string]struct {
		sample load.Sample
		want   int
	}{
		"visible processes":    {load.Sample{All: 8 * s, Ours: 2 * s, Low: 5 * s}, 1},
		"hidden processes":     {load.Sample{All: 8 * s, Niced: 5 * s}, 3},
		"in both measures":     {load.Sample{All: 8 * s, Low: 5 * s, Niced: 5 * s}, 3},
		"our own niced worker": {load.Sample{All: 8 * s, Ours: s, Niced: s}, 7},
	}
	for name, tt := range tests {
		tt.sample.At = mono.At(s)
		if got := new(load.Meter).Start(load.Sample{}, tt.sample, 100); got != tt.want {
			t.Errorf("%s: others use %d cores, want %d", name, got, tt.want)
		}
	}
}

func TestExitOfLowPriorityProcess(t *testing.T) {
	t.Parallel()
	before := load.Sample{Low: time.Hour}
	after := load.Sample{At: mono.At(time.Second), All: 4 * time.Second, Ours: 4 * time.Second}
	if got := new(load.Meter).Start(before, after, 100); got != 0 {
		t.Errorf("%d cores of our own workers count as load, want 0", got)
	}
}
