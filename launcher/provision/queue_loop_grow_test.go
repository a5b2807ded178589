package provision

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A hub that did not know the size of pilots would submit a large one for each missing worker.
func TestOrderHasSizeOfPilots(t *testing.T) {
	l := &queueLoop{d: &queueDriver{Site: &Site{cfg: &Config{}, config: &sites.Site{}}, head: noHead(nil)}, queue: queue.New(queue.Limits{})}
	l.queue.Sizes.Set(queue.Terms{Workers: 16, Each: 4, Cores: 2, UsesAllCores: true})

	o := l.orderNow()
	if o.Workers != 16 {
		t.Errorf("the order is for %d workers, want 16", o.Workers)
	}
	if diff := cmp.Diff(wire.GrowSizes{Cores: 2, Each: 4, UsesAllCores: true}, o.Sizes); diff != "" {
		t.Errorf("sizes (-want +got):\n%s", diff)
	}
}

// A successor may start while its predecessor runs, and would then exceed an administrator's limit on pilots.
func TestLimitedSiteGetsNoEarlySuccessors(t *testing.T) {
	for name, c := range map[string]struct {
		maxPilots                int
		onlyLarge, hasSuccessors bool
	}{
		"no limit":                   {hasSuccessors: true},
		"limit on the head node":     {maxPilots: 2},
		"limit on the compute nodes": {onlyLarge: true},
	} {
		head := &headNode{host: &siteHost{Host: &host.Host{}}}
		head.host.Policy.Pilots = c.maxPilots
		d := &queueDriver{Site: &Site{cfg: &Config{}, config: &sites.Site{}}, head: head}
		d.traits.Shell = true
		l := &queueLoop{d: d, queue: queue.New(queue.Limits{}), rules: siteRules{onlyLarge: c.onlyLarge}}

		if wait := l.orderNow().Wait; (wait > 0) != c.hasSuccessors {
			t.Errorf("%s: successors are submitted %v ahead", name, wait)
		}
	}
}
