package packages

import (
	"context"
	"errors"
	"io"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

func emptySet() (staging.Name, error) { return staging.Name{}, nil }

// A hostile site cannot make the launcher resolve and download without limit, or use up the limit of another site.
func TestSiteSetsAreLimited(t *testing.T) {
	var sets setCache
	request := func(site string, n int) error {
		_, err := sets.get(t.Context(), site, &wire.PackagesWanted{Lacks: []string{strconv.Itoa(n)}}, emptySet)
		return err
	}
	for n := range maxSiteSets {
		if err := request("a", n); err != nil {
			t.Fatal(err)
		}
	}
	if err := request("a", maxSiteSets); !errors.Is(err, errTooManySets) {
		t.Errorf("request above the limit: got %v, want errTooManySets", err)
	}
	if err := errors.Join(request("a", 0), request("b", maxSiteSets)); err != nil {
		t.Error(err)
	}
}

// The pilots that wait for a set share its error, but a later pilot gets another attempt.
func TestFailedSetIsRetriedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sets setCache
		want := new(wire.PackagesWanted)
		fail := func() (staging.Name, error) { return staging.Name{}, io.EOF }
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		_, _ = sets.get(cancelled, "a", want, func() (staging.Name, error) { return staging.Name{}, cancelled.Err() })
		for _, build := range []func() (staging.Name, error){fail, emptySet} {
			if _, err := sets.get(t.Context(), "a", want, build); !errors.Is(err, io.EOF) {
				t.Errorf("got %v, want the error of the first complete build", err)
			}
		}
		<-time.After(retrySetIn)
		if _, err := sets.get(t.Context(), "a", want, emptySet); err != nil {
			t.Error(err)
		}
	})
}

// A request does not wait for the build of another set. Otherwise this test would deadlock.
func TestSetsAreBuiltIndependently(t *testing.T) {
	var sets setCache
	_, err := sets.get(t.Context(), "a", &wire.PackagesWanted{Platform: "slow"}, func() (staging.Name, error) {
		return sets.get(t.Context(), "b", &wire.PackagesWanted{Platform: "fast"}, emptySet)
	})
	if err != nil {
		t.Error(err)
	}
}
