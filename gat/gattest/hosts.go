package gattest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// TestHosts checks the contract of [gat.HostMaker]. Open makes a fresh login, and spec
// describes a group that does not exist yet. Reach logs in to a host that is ready.
func TestHosts(t *testing.T, open func() gat.HostMaker, spec gat.HostSpec, reach func(gat.Host) error) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*Patience)
	defer cancel()
	first, second := open(), open()
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	ready := func(want int) []gat.Host {
		t.Helper()
		for {
			hosts, err := second.Hosts(ctx, spec.Group)
			must("list hosts", err)
			if len(hosts) == want && !slices.ContainsFunc(hosts, func(h gat.Host) bool { return h.Address == "" }) {
				return hosts
			}
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				t.Fatalf("the group has %+v, want %d hosts that are ready", hosts, want)
			}
		}
	}

	ready(0)
	must("make hosts", first.MakeHosts(ctx, spec))
	latest := time.Now().Add(spec.Resources.Walltime)
	must("make the same hosts again", second.MakeHosts(ctx, spec))
	for i, h := range ready(spec.Count) {
		if h.Until.After(latest) || h.Until.Before(time.Now()) {
			t.Errorf("host %s ends at %v, want between now and %v", h.ID, h.Until, latest)
		}
		if err := reach(h); err != nil {
			t.Errorf("host %s: %v", h.ID, err)
		}
		must("end a host", second.EndHosts(ctx, h.ID))
		ready(spec.Count - i - 1)
		must("end it again", first.EndHosts(ctx, h.ID))
	}
}
