package world_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// TestNights plays generated nights. Every fiftieth one lasts eight hours.
func TestNights(t *testing.T) {
	skipUnlessLong(t)
	first, last := seeds(t)
	for seed := first; seed <= last; seed++ {
		length := 20 * time.Minute
		if seed%50 == 0 {
			length = world.FullNight
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) { world.Run(t, world.GenerateNight(seed, length).Play) })
	}
}
