package gossip

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// TestMomentAge checks ages for times before the start of the clock, after years, and when moments wrap
// around.
func TestMomentAge(t *testing.T) {
	t.Parallel()
	const (
		wrap = (1 << 32) * momentLength // period after which moments wrap around
		year = 365 * 24 * time.Hour
	)
	for _, now := range []mono.Instant{0, 1, mono.At(time.Second), mono.At(wrap/2 - 1), mono.At(wrap / 2), mono.At(wrap - 1), mono.At(wrap), mono.At(wrap + 1), mono.At(wrap + time.Minute), mono.At(3*wrap + 5*time.Millisecond), mono.At(3 * year), mono.At(30 * year)} {
		for _, age := range []time.Duration{0, 1, momentLength - 1, momentLength, time.Second + 3, Period, Expire - 1, Expire, Expire + 1, year} {
			got := momentOf(now.Add(-age)).age(now)
			if got < age || got >= age+momentLength {
				t.Errorf("at %v: true age %v, got %v", now, age, got)
			}
			if got := momentOf(now.Add(-age)).age(now.Add(time.Minute)); got < age+time.Minute || got >= age+time.Minute+momentLength {
				t.Errorf("a minute after %v: true age %v plus a minute, got %v", now, age, got)
			}
		}
	}
}
