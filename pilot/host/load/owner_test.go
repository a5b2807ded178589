package load_test

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/host/load"
)

func TestOwner(t *testing.T) {
	type phase struct {
		cores   float64
		seconds float64
	}
	for _, test := range []struct {
		name   string
		spare  int
		phases []phase
		want   []float64 // the seconds at which the state changes
	}{
		{"an idle desktop", 0, []phase{{0.2, 60}}, nil},
		{"short bursts", 0, slices.Repeat([]phase{{4, 1.5}, {0, 2}}, 10), nil},
		{"the spare cores suffice", 2, []phase{{2, 60}}, nil},
		{"the spare cores do not suffice", 2, []phase{{3, 10}}, []float64{2}},
		{"a build with gaps", 0, slices.Repeat([]phase{{1, 1.5}, {0, 0.5}}, 10), []float64{3}},
		{"the owner leaves", 0, []phase{{1, 10}, {0, 60}}, []float64{2, 40}},
		{"between the thresholds", 0, []phase{{1, 10}, {0.4, 60}}, []float64{2}},
		{"the owner takes a short break", 0, []phase{{1, 10}, {0, 20}, {1, 2}, {0, 60}}, []float64{2, 62}},
	} {
		owner := load.Owner{Spare: test.spare}
		var now mono.Instant
		var got []float64
		busy := false
		for _, p := range test.phases {
			for range int(p.seconds / load.OwnerInterval.Seconds()) {
				now = now.Add(load.OwnerInterval)
				if owner.Add(now, p.cores) != busy {
					busy = !busy
					got = append(got, now.Elapsed().Seconds())
				}
			}
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: changes at %v s, want %v", test.name, got, test.want)
		}
	}
}
