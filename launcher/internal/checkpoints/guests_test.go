package checkpoints

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func guestTracker(trust bool) *Tracker {
	cfg := Config{
		TrustGuests: trust,
		Sites:       func() []*sites.Site { return nil },
		Warn:        func(uint32, string) {},
		WarnLost:    func(uint32, string) {},
	}
	return &Tracker{Config: cfg, catalog: *newCatalog(0)}
}

func TestGuestCheckpointStaysAtGuest(t *testing.T) {
	guest := wire.GuestSite(1)
	for _, c := range []struct {
		from, to    string
		trust, want bool
	}{
		{guest, guest, false, true},
		{guest, "lab", false, false},
		{guest, wire.GuestSite(2), false, false},
		{earlierSite(guest), guest, false, false},
		{"lab", guest, false, true},
		{guest, "lab", true, true},
	} {
		k := guestTracker(c.trust)
		p := &point{order: orderOf(1, 1), step: wire.NoStep, site: c.from, copied: true}
		k.add(0, p)
		err := k.choose(0, k.unit(0), c.to)
		if restored := k.unit(0).start.point != nil; err != nil || restored != c.want {
			t.Errorf("%+v: restored: %v, error %v", c, restored, err)
		}
	}
}
