package load

import (
	"testing"
	"time"
)

func TestFactor(t *testing.T) {
	for loadavg, want := range map[string]float64{
		"":                             1,
		"0.90 7.00 7.00 1/200 4711\n":  1,
		"6.00 1.00 1.00 1/200 4711\n":  3,
		"0.10 0.10 0.10 9/200 4711\n":  4,
		"90.00 1.00 1.00 1/200 4711\n": maxFactor,
	} {
		if got := factor(loadavg, 4); got != want {
			t.Errorf("factor(%q) with four cores = %v, want %v", loadavg, got, want)
		}
	}
}

func TestIdleTime(t *testing.T) {
	for stat, want := range map[string]time.Duration{
		"": 0,
		"cpu  10 20 30 600 50\ncpu0 5 10 15 200 25\ncpu1 5 10 15 400 25\nintr 7\n": 3 * time.Second,
	} {
		if got := idleTime(stat); got != want {
			t.Errorf("idleTime(%q) = %v, want %v", stat, got, want)
		}
	}
}
