package world_test

import (
	"os"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A knownFailure is a fault of Zorilla that a story reproduces. The guide's known-issues.md describes each.
type knownFailure struct {
	test   string        // the story
	breaks world.Promise // the promise that the story must break

	// provokedBy reports whether a generated scenario may break that promise in the same way. Nil means that none does.
	provokedBy func(world.Scenario) bool
}

// knownFailures is the only list of broken promises that the tests accept. Remove an entry when its fault is fixed.
var knownFailures []knownFailure

// run runs a story. It must keep all promises, unless it is a known failure.
func run(t *testing.T, story func(*world.World)) {
	t.Helper()
	i := slices.IndexFunc(knownFailures, func(k knownFailure) bool { return k.test == t.Name() })
	if i < 0 {
		world.Run(t, story)
		return
	}

	known := knownFailures[i]
	if !slices.ContainsFunc(world.Try(t, story).Broken, func(b world.Breach) bool { return b.Promise == known.breaks }) {
		t.Errorf("the story no longer breaks the promise %q; remove it from knownFailures", known.breaks)
	}
}

func skipUnlessLong(t *testing.T) {
	if os.Getenv("ZORILLA_LONG") == "" {
		t.Skip("set ZORILLA_LONG=1 to run this long test")
	}
}
