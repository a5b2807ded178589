package checkpoints

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// newSweepTracker returns a Tracker without goroutines. The data of the site "private" stays at that site.
func newSweepTracker(t *testing.T) *Tracker {
	return &Tracker{
		Config: Config{
			Tasks:  100,
			Node:   replica.New(t.TempDir()),
			Sites:  func() []*sites.Site { return []*sites.Site{{Name: "private", DataStaysAtSite: true}} },
			Remote: func(*sites.Site) bool { return true },
			Lease:  func(string) time.Duration { return time.Hour },
		},
		catalog:  *newCatalog(0),
		tickets:  make(map[wire.Ticket]*point),
		unwanted: make(map[wire.NodeID][]wire.Ticket),
		depots:   make(map[wire.NodeID]*depot),
		runners:  make(map[uint32]runner),
		earlier:  make(map[uint32]*earlierCheckpoint),
	}
}

func pilotAt(site string) wire.Peer { return wire.Peer{ID: wire.NodeID{'p', site[0]}, Site: site} }

// open adds a hub that has answered its first order.
func (tr *Tracker) open(site string) *depot {
	d := newDepot(wire.Peer{ID: wire.NodeID{'h', site[0]}, Site: site})
	d.known = wallTime()
	d.order = tr.nextOrder(d)
	tr.depots[d.hub.ID] = d
	return d
}

// saveAt adds a checkpoint that was written at a site, and that only the launcher has.
func (tr *Tracker) saveAt(rank uint32, site string) *point {
	p := &point{name: tr.Node.Hold(snapshot.New(tr.Node.Store)), order: tr.unit(rank).order + 1, site: site, copied: true}
	tr.add(rank, p)
	return p
}

func TestDeliverable(t *testing.T) {
	for _, c := range []struct {
		from, to string
		want     bool
	}{
		{"das", "lab", true},
		{"private", "private", true},
		{"private", "lab", false},
		{wire.GuestSite(1), "lab", false},
	} {
		tr := newSweepTracker(t)
		p := tr.saveAt(0, c.from)
		d := tr.open(c.to)
		if got := tr.deliverable(d, tr.unit(0)) != nil; got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}

		d.after = 9
		if m := tr.depositOf(d, 0, p); m.Foreign != (c.from != c.to) || m.After != d.after {
			t.Errorf("%+v: the request is %+v", c, m)
		}
	}
}

// Only waiting tasks get spare copies, and only those that start first.
func TestChooseSpares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newSweepTracker(t)
		tr.open("das")
		half := snapshot.File{File: wire.File{Chunks: []wire.Chunk{{Digest: wire.Digest{1}, Size: maxSpareBytes / 2}}}}
		for rank := range uint32(6) {
			tr.Node.Held(tr.saveAt(rank, "lab").name.Ticket).Files = []snapshot.File{half}
		}
		tr.recordRunner(pilotAt("lab"), wire.Attempt{Rank: 0, Attempt: 1})
		tr.unit(1).stop(time.Now())
		delete(tr.units, 2)
		tr.earlier[2] = new(earlierCheckpoint)
		tr.earlier[6] = new(earlierCheckpoint)

		tr.chooseSpares()
		if want := []uint32{3, 4}; !slices.Equal(tr.spares, want) {
			t.Errorf("got %v, want %v", tr.spares, want)
		}
		if !tr.earlier[2].wanted || tr.earlier[6].wanted {
			t.Errorf("the checkpoints of the earlier run are %+v and %+v; want only the first to be read", tr.earlier[2], tr.earlier[6])
		}
	})
}

func TestNoSparesBeforeEarlierHubsAnswer(t *testing.T) {
	tr := newSweepTracker(t)
	tr.Earlier = &Earlier{Hubs: []string{"lab"}}
	tr.saveAt(0, "das")

	for want, site := range []string{"das", "lab"} {
		tr.open(site)
		tr.chooseSpares()
		if len(tr.spares) != want {
			t.Errorf("after the answer of %s: %d spares, want %d", site, len(tr.spares), want)
		}
	}
}

// The user is told of a missing checkpoint only while it lasts, and a site is not reported as ready before that.
func TestHubLacksCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newSweepTracker(t)
		das := tr.open("das")
		check := func(when string, settled, lacks bool) {
			t.Helper()
			tr.noteLack(das)
			if das.isSettled() != settled || tr.HubLacksCheckpoints() != lacks {
				t.Errorf("%s: settled is %v, and lacks is %v", when, das.isSettled(), tr.HubLacksCheckpoints())
			}
		}

		p := tr.saveAt(0, "lab")
		tr.recordRunner(pilotAt("lab"), wire.Attempt{Attempt: 1})
		check("while the task runs", true, false)
		tr.Down([]wire.Peer{pilotAt("lab")})
		<-time.After(spareDelay)
		check("when it begins to wait", false, false)
		<-time.After(lackDelay)
		check("later", true, true)
		p.addHub(das.hub)
		check("when the hub has the checkpoint", true, false)
		tr.earlier[1] = new(earlierCheckpoint)
		check("with a checkpoint of an earlier run", false, false)
	})
}

// A starting task gets its checkpoint through its hub, unless that hub does not take it.
func TestAwaitsSupply(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*depot, *unit)
		want   bool
	}{
		"the hub lacks it":     {func(*depot, *unit) {}, true},
		"the hub has it":       {func(d *depot, u *unit) { u.start.point.addHub(d.hub) }, false},
		"the hub is full":      {func(d *depot, _ *unit) { d.supply.failures++ }, false},
		"the hub is silent":    {func(d *depot, _ *unit) { d.known = d.known.Add(-time.Hour) }, false},
		"the hub has ended":    {func(d *depot, _ *unit) { d.down = true }, false},
		"of another site":      {func(d *depot, _ *unit) { d.hub.Site = "lab" }, false},
		"the transfer is slow": {func(_ *depot, u *unit) { u.start.asked = u.start.asked.Add(-time.Hour) }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tr := newSweepTracker(t)
			u := tr.unit(0)
			u.start = start{asked: time.Now(), point: tr.saveAt(0, "lab")}
			c.change(tr.open("das"), u)
			if got := tr.awaitsSupply(u, "das"); got != c.want {
				t.Errorf("%s: got %v", name, got)
			}
		})
	}
}
