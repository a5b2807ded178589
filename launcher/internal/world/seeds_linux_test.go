package world_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// play plays a generated scenario in a subtest that is named after its seed.
func play(t *testing.T, s world.Scenario) {
	t.Run(fmt.Sprint(s.Seed), func(t *testing.T) {
		r := world.Try(t, s.Play)
		if r.LastMinute > 0 {
			t.Logf("%d tasks ran twice because they started just as the launcher left", r.LastMinute)
		}
		for _, b := range r.Broken {
			explains := func(k knownFailure) bool { return k.breaks == b.Promise && k.provokedBy != nil && k.provokedBy(s) }
			if i := slices.IndexFunc(knownFailures, explains); i >= 0 {
				t.Logf("this may be the known failure of %s: %v", knownFailures[i].test, b)
			} else {
				t.Errorf("%v\n%v", s, b)
			}
		}
	})
}

// TestFewSeeds keeps the generator in working order.
func TestFewSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("the stories suffice in short mode")
	}
	for _, seed := range []uint64{2, 3, 4} {
		play(t, world.Generate(seed, world.AllFaults))
	}
}

// seeds returns the range of seeds for a long test. ZORILLA_WORLD_SEEDS=FIRST-LAST chooses it.
func seeds(t *testing.T) (first, last uint64) {
	if _, err := fmt.Sscanf(cmp.Or(os.Getenv("ZORILLA_WORLD_SEEDS"), "1-500"), "%d-%d", &first, &last); err != nil {
		t.Fatalf("ZORILLA_WORLD_SEEDS: %v", err)
	}
	return first, last
}

// TestSeeds plays the scenarios of many seeds.
func TestSeeds(t *testing.T) {
	skipUnlessLong(t)
	first, last := seeds(t)
	for name, kinds := range map[string][]world.FaultKind{"delays": world.Delays, "losses": world.Losses, "all": world.AllFaults} {
		t.Run(name, func(t *testing.T) {
			for seed := first; seed <= last; seed++ {
				play(t, world.Generate(seed, kinds))
			}
		})
	}
}
