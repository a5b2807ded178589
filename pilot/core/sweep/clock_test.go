package sweep

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

func TestClockOffset(t *testing.T) {
	const ms = time.Millisecond
	var c clockOffset
	now := mono.At(time.Minute)
	for _, step := range []struct {
		name     string
		offset   mono.Instant  // the true offset
		down, up time.Duration // delays of the batch and of the report; down is 0 without a round trip
		want     time.Duration
	}{
		{"first report", mono.At(-time.Hour), 0, 20 * ms, -time.Hour + 20*ms},
		{"first round trip", mono.At(-time.Hour), 20 * ms, 20 * ms, -time.Hour},
		{"slow report", mono.At(-time.Hour), 20 * ms, 5000 * ms, -time.Hour},
		{"slow batch", mono.At(-time.Hour), 5000 * ms, 20 * ms, -time.Hour},
		{"this clock stood still", mono.At(-2 * time.Hour), 0, 20 * ms, -2*time.Hour + 20*ms},
		{"the pilot's clock stood still", mono.At(-time.Hour), 20 * ms, 20 * ms, -time.Hour - 20*ms},
	} {
		now = now.Add(time.Minute)
		sent := now.Add(-step.up).Sub(step.offset)
		c.received(now, sent)
		if step.down > 0 {
			c.roundTrip(now, sent, step.down+step.up)
		}
		if c.offset != step.want {
			t.Errorf("%s: offset is %v, want %v", step.name, c.offset, step.want)
		}
	}
}
