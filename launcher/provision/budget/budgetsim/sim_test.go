package budgetsim_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/provision/budget/budgetsim"
)

func TestCapHolds(t *testing.T) {
	tight := 0
	for seed := range uint64(300) {
		r := budgetsim.Run(seed, budgetsim.Options{})
		if r.OverCap || r.Understated || r.Leaked > 0 {
			t.Errorf("%+v; replay: go run ./cmd/zorilla-sim burst --faults 1 --seed %d", r, seed)
		}
		if r.Billed > r.Cap*3/4 {
			tight++
		}
	}
	if tight < 30 {
		t.Errorf("only %d runs spent more than three quarters of their cap, want at least 30", tight)
	}
	a := budgetsim.Run(7, budgetsim.Options{})
	b := budgetsim.Run(7, budgetsim.Options{})
	if a != b {
		t.Errorf("the same seed gave different results: %+v and %+v", a, b)
	}
}

func TestSeesMissingSafeguards(t *testing.T) {
	for _, o := range []budgetsim.Options{{NoExpiry: true}, {NoQuota: true}} {
		seen := false
		for seed := uint64(0); seed < 1000 && !seen; seed++ {
			r := budgetsim.Run(seed, o)
			seen = r.OverCap && (r.Leaked > 0) == o.NoExpiry
		}
		if !seen {
			t.Errorf("no seed exceeded the cap with %+v", o)
		}
	}
}
