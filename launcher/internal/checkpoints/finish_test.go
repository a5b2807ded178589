package checkpoints

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A depot is closed only if the hub has answered since the job's end, and the output directory has its newest checkpoint.
func TestKeepsUnfetchedDepots(t *testing.T) {
	for name, c := range map[string]struct {
		change     func(*depot, *point)
		kept, lost bool
	}{
		"on the disk":       {change: func(*depot, *point) {}},
		"only at the hub":   {change: func(_ *depot, p *point) { p.copied = false }, kept: true},
		"not written yet":   {change: func(_ *depot, p *point) { p.volatile = true }, kept: true},
		"cannot be copied":  {change: func(_ *depot, p *point) { *p = point{hubs: p.hubs, failures: maxTries} }, kept: true},
		"cannot be written": {change: func(_ *depot, p *point) { *p = point{hubs: p.hubs, copied: true, volatile: true, unwritten: true} }, kept: true},
		"at another hub":    {change: func(_ *depot, p *point) { *p = point{hubs: []wire.Peer{{ID: wire.NodeID{1}}}} }},
		"silent hub":        {change: func(d *depot, _ *point) { d.known = d.known.Add(-time.Second) }, kept: true},
		"lost hub":          {change: func(d *depot, _ *point) { *d = depot{hub: d.hub, down: true, mayHaveLost: true} }, lost: true},
	} {
		tr := newSweepTracker(t)
		tr.finished = make(map[wire.NodeID]bool)
		p := tr.saveAt(0, "das")
		d := tr.open("das")
		p.addHub(d.hub)
		ended := d.known
		c.change(d, p)

		got := tr.keepUnfetched(ended)
		asWanted := (len(got.Kept) > 0) == c.kept && (len(got.Lost) > 0) == c.lost
		if !asWanted || tr.finished[d.hub.ID] != c.kept {
			t.Errorf("%s: got %+v, and the depot stays open: %v", name, got, tr.finished[d.hub.ID])
		}
	}
}

// A node that has not answered at the end of a job may have a checkpoint that a later launcher can download.
func TestSilentNodesMayHaveUnlisted(t *testing.T) {
	for name, c := range map[string]struct {
		silentHub, silentPilot bool
		custody                Custody
		want                   bool
	}{
		"all have answered":           {custody: Custody{OnDisk: true}},
		"silent hub":                  {silentHub: true, want: true},
		"silent pilot with a disk":    {silentPilot: true, custody: Custody{OnDisk: true}, want: true},
		"silent pilot with a hub":     {silentPilot: true, custody: Custody{AtHub: true, OnDisk: true}},
		"silent pilot without a disk": {silentPilot: true},
	} {
		tr := newSweepTracker(t)
		tr.Custody = func(string) Custody { return c.custody }
		tr.askedLast = wallTime()
		d := tr.open("das")
		if c.silentHub {
			d.known = tr.askedLast.Add(-time.Second)
		}

		pilot := &contact{pilot: pilotAt("das")}
		if !c.silentPilot {
			pilot.known = wallTime().Add(time.Hour)
		}
		tr.contacts = map[wire.NodeID]*contact{pilot.pilot.ID: pilot}

		if got := tr.SitesMayHaveUnlisted(); got != c.want || tr.SitesHaveUnstored() {
			t.Errorf("%s: got %v, and a checkpoint is known: %v", name, got, tr.SitesHaveUnstored())
		}

		pilot.after = 1
		tr.finished = make(map[wire.NodeID]bool)
		tr.keepUnfetched(tr.askedLast)
		wantSpared := c.silentPilot && c.want
		if released := len(tr.releasePilots()) > 0; released == wantSpared {
			t.Errorf("%s: the pilot may delete its checkpoints: %v", name, released)
		}
	}
}
