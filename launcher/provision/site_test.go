package provision

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/internal/sleep"
)

// sleepyDemand is always short of workers. The machine is suspended for an hour during the first answer.
type sleepyDemand struct {
	Demand
	suspended atomic.Int64
}

func (d *sleepyDemand) Short(string) (bool, <-chan struct{}) {
	d.suspended.Store(int64(time.Hour))
	return true, nil
}

func TestDeferredSiteIgnoresShortageFromBeforeSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		demand := new(sleepyDemand)
		began := time.Now()
		uptime := func() mono.Instant { return mono.At(time.Since(began) + time.Duration(demand.suspended.Load())) }
		sleeps := sleep.NewDetector(t.Context(), uptime).Watch()

		if err := awaitShortage(t.Context(), demand, sleeps, "cloud", 0); err != nil {
			t.Fatal(err)
		}
		if got := time.Since(began); got != wakeHubWait {
			t.Errorf("the site started %v after the launcher woke, want %v", got, wakeHubWait)
		}
	})
}

func TestCloudDistrustsDemandAfterPossibleOutage(t *testing.T) {
	var c hubContact
	now := time.Now()
	for i, step := range []struct {
		after              time.Duration
		inContact, settled bool
	}{
		{0, true, true},
		{time.Second, false, false},
		{rejoinTime, true, false},
		{rejoinTime, true, true},
		{time.Minute, true, false}, // the loop was blocked
		{rejoinTime, true, false},
		{rejoinTime, true, true},
	} {
		now = now.Add(step.after)
		if got := c.check(now, step.inContact); got != step.settled {
			t.Errorf("step %d, %+v: got %v", i, step, got)
		}
	}
}
