package provision

import (
	"testing"
	"testing/synctest"
	"time"
)

// frozenDemand is always short of workers. Its first answer takes an hour, as if the process had been stopped.
type frozenDemand struct {
	Demand
	woke time.Time
}

func (d *frozenDemand) Short(string) (bool, <-chan struct{}) {
	if d.woke.IsZero() {
		d.woke = <-time.After(time.Hour)
	}
	return true, nil
}

func TestDeferredSiteIgnoresShortageFromBeforeSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		demand := new(frozenDemand)
		if err := awaitShortage(t.Context(), demand, "cloud", 10*time.Minute); err != nil {
			t.Fatal(err)
		}
		if got := time.Since(demand.woke); got != wakeHubWait {
			t.Errorf("the site started %v after the launcher woke, want %v", got, wakeHubWait)
		}
	})
}
