package world_test

import (
	"cmp"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// promises lists the promises that a generated set must put to the test.
var promises = []world.Promise{
	world.Kept, world.Results, world.Inputs, world.Restarts, world.Checkpoints,
	world.Continues, world.Completes, world.Clean, world.Cap, world.Idle, world.Cancelled, world.Dropped,
}

// A tally counts the tested promises of a set of scenarios. It is safe for concurrent use.
type tally struct {
	mu        sync.Mutex
	applies   map[world.Promise]int
	protected map[world.Promise]int // among the scenarios to which the promise applies
}

func (c *tally) add(s world.Scenario, r world.Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range promises {
		if s.Applies(p) {
			c.applies[p]++
		}
		if s.Applies(p) && r.Protected[p] {
			c.protected[p]++
		}
	}
}

// minSample is the number of scenarios below which a share says too little, as when a single seed is played again.
const minSample = 30

// report prints the counts. It fails if a promise had nothing to protect in most scenarios to which it applies.
func (c *tally) report(t *testing.T) {
	for _, p := range promises {
		if c.applies[p] == 0 {
			continue
		}
		t.Logf("the promise %q had something to protect in %d of %d scenarios", p, c.protected[p], c.applies[p])
		if c.applies[p] >= minSample && 2*c.protected[p] < c.applies[p] {
			t.Errorf("the set hardly tests the promise %q", p)
		}
	}
}

// playSet plays the scenario of each seed in a subtest that is named after the seed.
func playSet(t *testing.T, first, last uint64, generate func(seed uint64) world.Scenario) {
	c := &tally{applies: make(map[world.Promise]int), protected: make(map[world.Promise]int)}
	t.Cleanup(func() { c.report(t) })

	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := generate(seed)
			r := world.Try(t, s.Play)
			if r.LastMinute > 0 {
				t.Logf("%d tasks ran twice because they started just as the launcher left", r.LastMinute)
			}

			for _, b := range r.Broken {
				t.Errorf("%v\n%v", s, b)
			}
			c.add(s, r)
		})
	}
}

// TestFewSeeds keeps the generator in working order.
func TestFewSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("the stories suffice in short mode")
	}
	playSet(t, 2, 4, func(seed uint64) world.Scenario { return world.Generate(seed, world.AllEvents) })
}

// seeds returns the range of seeds for a long test. ZORILLA_WORLD_SEEDS=FIRST-LAST chooses it.
func seeds(t *testing.T) (first, last uint64) {
	skipUnlessLong(t)
	if _, err := fmt.Sscanf(cmp.Or(os.Getenv("ZORILLA_WORLD_SEEDS"), "1-500"), "%d-%d", &first, &last); err != nil {
		t.Fatalf("ZORILLA_WORLD_SEEDS: %v", err)
	}
	return first, last
}

// TestSeeds plays the scenarios of many seeds.
func TestSeeds(t *testing.T) {
	first, last := seeds(t)
	for name, kinds := range map[string][]world.EventKind{"delays": world.Delays, "losses": world.Losses, "all": world.AllEvents} {
		t.Run(name, func(t *testing.T) {
			playSet(t, first, last, func(seed uint64) world.Scenario { return world.Generate(seed, kinds) })
		})
	}

	t.Run("steering", func(t *testing.T) {
		playSet(t, first, last, func(seed uint64) world.Scenario {
			if seed%3 == 0 {
				return world.GenerateNight(seed, 40*time.Minute).WithCancels().WithUpdates()
			}
			return world.Generate(seed, world.AllEvents).WithCancels().WithUpdates()
		})
	})
}

// TestNights plays generated nights. Every fiftieth one lasts eight hours.
func TestNights(t *testing.T) {
	first, last := seeds(t)
	playSet(t, first, last, func(seed uint64) world.Scenario {
		if seed%50 == 0 {
			return world.GenerateNight(seed, world.FullNight)
		}
		return world.GenerateNight(seed, 40*time.Minute)
	})
}
