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
		i := slices.IndexFunc(knownFailures, func(k knownFailure) bool { return k.provokedBy(s) })
		switch {
		case len(r.Broken) == 0:
		case i >= 0:
			t.Logf("this may be the known failure of %s: %v", knownFailures[i].test, r.Broken)
		default:
			t.Errorf("%v\n%v", s, r.Broken)
		}
	})
}

// TestSeeds plays the scenarios of many seeds. ZORILLA_WORLD_SEEDS=FIRST-LAST chooses others.
func TestSeeds(t *testing.T) {
	skipUnlessLong(t)
	var first, last uint64
	if _, err := fmt.Sscanf(cmp.Or(os.Getenv("ZORILLA_WORLD_SEEDS"), "1-500"), "%d-%d", &first, &last); err != nil {
		t.Fatalf("ZORILLA_WORLD_SEEDS: %v", err)
	}

	for name, kinds := range map[string][]world.FaultKind{"delays": world.Delays, "losses": world.Losses, "all": world.AllFaults} {
		t.Run(name, func(t *testing.T) {
			for seed := first; seed <= last; seed++ {
				play(t, world.Generate(seed, kinds))
			}
		})
	}
}
