package sweep

import (
	"testing"
	"time"
)

func TestClockOffset(t *testing.T) {
	const ms = time.Millisecond
	var c clockOffset
	now := time.Minute
	for _, step := range []struct {
		name     string
		offset   time.Duration // the true offset
		down, up time.Duration // delays of the batch and of the report; down is 0 without a round trip
		want     time.Duration
	}{
		{"first report", -time.Hour, 0, 20 * ms, -time.Hour + 20*ms},
		{"first round trip", -time.Hour, 20 * ms, 20 * ms, -time.Hour},
		{"slow report", -time.Hour, 20 * ms, 5000 * ms, -time.Hour},
		{"slow batch", -time.Hour, 5000 * ms, 20 * ms, -time.Hour},
		{"this clock stood still", -2 * time.Hour, 0, 20 * ms, -2*time.Hour + 20*ms},
		{"the pilot's clock stood still", -time.Hour, 20 * ms, 20 * ms, -time.Hour - 20*ms},
	} {
		now += time.Minute
		sent := now - step.up - step.offset
		c.received(now, sent)
		if step.down > 0 {
			c.roundTrip(now, sent, step.down+step.up)
		}
		if c.offset != step.want {
			t.Errorf("%s: offset is %v, want %v", step.name, c.offset, step.want)
		}
	}
}
