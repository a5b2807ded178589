package session

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// While a site's last pilot joins, the supply must always count it as either expected or running.
// Otherwise the job would be ended for lack of pilots.
func TestJoiningPilotIsAlwaysCounted(t *testing.T) {
	t.Parallel()
	u := newSupply(Pilots{}, func(wire.JobID) {})
	r := &slowSource{counting: make(chan struct{}), more: true}
	u.add(r)
	want := u.Demand(wire.JobID{1}, sites.Needs{Workers: 1, Min: 1}, wire.Requirements{})
	want.Open()

	counted := make(chan struct{})
	go func() {
		defer close(counted)
		u.peerUp(wire.Peer{ID: wire.NodeID{1}, Role: wire.RolePilot, Site: "here", Offer: wire.Offer{Slots: 1, Cores: 1}})
	}()
	room := func() int {
		u.mu.Lock()
		defer u.mu.Unlock()
		return want.room()
	}
	for late := time.Now().Add(10 * time.Second); room() == 0; <-time.After(time.Millisecond) {
		if time.Now().After(late) {
			t.Error("the supply does not count the pilot before it notifies the site")
			break
		}
	}
	close(r.counting)
	<-counted
	if u.gaveUp() {
		t.Error("the job was ended for lack of pilots")
	}
}

// slowSource is a site whose PilotUp blocks until the test closes counting.
type slowSource struct {
	source
	counting chan struct{}
	more     bool
}

func (r *slowSource) Name() string    { return "here" }
func (r *slowSource) MayGrow() bool   { return r.more }
func (r *slowSource) Paid() bool      { return false }
func (r *slowSource) Nudge()          {}
func (r *slowSource) MaxWorkers() int { return 0 }
func (r *slowSource) Failure() error  { return nil }

func (*slowSource) GrowsOnlyForSweeps() bool  { return false }
func (*slowSource) Enlarges(sites.Needs) bool { return false }

func (r *slowSource) PilotUp(wire.Peer) {
	<-r.counting
	r.more = false
}

// plainSource is a site that may always start more pilots.
type plainSource struct {
	source
	name    string
	paid    bool
	asked   int
	limited bool
}

func (r plainSource) Name() string                       { return r.name }
func (r plainSource) Paid() bool                         { return r.paid }
func (r plainSource) Asked(sites.Needs) (int, int, bool) { return r.asked / 8, 8, r.limited }
func (plainSource) MayGrow() bool                        { return true }
func (plainSource) MaxWorkers() int                      { return 0 }
func (plainSource) Nudge()                               {}
func (plainSource) Failure() error                       { return nil }
func (plainSource) PilotUp(wire.Peer)                    {}
func (plainSource) Enlarges(sites.Needs) bool            { return false }
func (plainSource) GrowsOnlyForSweeps() bool             { return false }
func (plainSource) WalltimeLimit(d time.Duration) string { return "limit for " + d.String() }

// The site lab has room for 8 workers. Each job has 2 workers, unless it is restricted to lab.
func TestRestrictedJobsAtCloud(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name  string
		jobs  [][]string // the sites of each job
		want  budget.Demand
		short bool
	}{
		{"any site", [][]string{nil}, budget.Demand{Min: 2, Others: 8, More: true}, false},
		{"only lab", [][]string{{"lab"}}, budget.Demand{Min: 1, More: true, Elsewhere: true}, false},
		{"only the cloud", [][]string{{"cloud"}}, budget.Demand{Min: 2, Sole: true}, true},
		{"both clouds", [][]string{{"cloud", "cheap"}}, budget.Demand{Min: 2}, true},
		{"one job at each", [][]string{{"lab"}, {"cloud"}}, budget.Demand{Min: 2, More: true, Elsewhere: true, Sole: true}, true},
		{"cloud and any site", [][]string{{"cloud"}, nil}, budget.Demand{Min: 2, Others: 2, More: true}, true},
	}
	for _, tt := range tests {
		u := newSupply(Pilots{}, func(wire.JobID) {})
		u.add(plainSource{name: "lab"})
		u.add(plainSource{name: "cloud", paid: true})
		u.add(plainSource{name: "cheap", paid: true})
		u.peerUp(wire.Peer{ID: wire.NodeID{1}, Role: wire.RolePilot, Site: "lab", Offer: wire.Offer{Slots: 8, Cores: 8}})
		for i, names := range tt.jobs {
			wanted := sites.Needs{Workers: 2, Min: 2}
			if len(names) > 0 && names[0] == "lab" {
				wanted = sites.Needs{Workers: 20, Min: 20}
			}
			u.Demand(wire.JobID{byte(i)}, wanted, wire.Requirements{Sites: names})
		}
		got, _ := u.Unpaid("cloud")
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s: %s", tt.name, diff)
		}
		if short, _ := u.Short("cloud"); short != tt.short {
			t.Errorf("%s: short is %v, want %v", tt.name, short, tt.short)
		}
	}
}

// Otherwise a sweep would add pilots, or rent instances, at sites where it may not run.
func TestLoadsOnlyAtAllowedSites(t *testing.T) {
	t.Parallel()
	u := newSupply(Pilots{Idle: time.Minute, Grows: true}, func(wire.JobID) {})
	u.add(plainSource{name: "lab"})
	u.add(plainSource{name: "das"})
	u.Demand(wire.JobID{1}, sites.Needs{Workers: 4, MayEnlarge: true}, wire.Requirements{Sites: []string{"lab"}}).Tasks(4)
	for site, want := range map[string]int{"lab": 1, "das": 0} {
		if got := u.Loads(site); len(got) != want {
			t.Errorf("site %s has %d loads, want %d", site, len(got), want)
		}
	}
}

// A cluster was asked for 64 workers, and the site lab has room for 4.
func TestDefaultLimitIsNoShortage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		supplied uint32
		limited  bool
		asked    int
	}{
		{8, true, 68},
		{64, true, 68},
		{96, true, 100},
		{64, false, 0},
	} {
		u := newSupply(Pilots{}, func(wire.JobID) {})
		u.add(plainSource{name: "lab"})
		u.add(plainSource{name: "das", asked: 64, limited: c.limited})
		u.add(plainSource{name: "cloud", paid: true})
		u.peerUp(wire.Peer{ID: wire.NodeID{1}, Role: wire.RolePilot, Site: "lab", Offer: wire.Offer{Slots: 4}})
		u.peerUp(wire.Peer{ID: wire.NodeID{2}, Role: wire.RolePilot, Site: "das", Offer: wire.Offer{Slots: c.supplied}})
		u.Demand(wire.JobID{1}, sites.Needs{Workers: 1000, Min: 1}, wire.Requirements{})

		if got, _ := u.Unpaid("cloud"); got.Asked != c.asked {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestNoMoreInstancesForJobThatCannotStart(t *testing.T) {
	t.Parallel()
	u := newSupply(Pilots{}, func(wire.JobID) {})
	u.add(plainSource{name: "lab"})
	u.add(plainSource{name: "cloud", paid: true})
	d := u.Demand(wire.JobID{1}, sites.Needs{Workers: 3, Min: 1}, wire.Requirements{})
	d.Open()
	var pilots []wire.Peer
	for i := range byte(2) {
		pilots = append(pilots, wire.Peer{ID: wire.NodeID{i + 1}, Role: wire.RolePilot, Site: "cloud", Offer: wire.Offer{Slots: 1}})
		u.peerUp(pilots[i])
	}
	d.Exclude(pilots[0], "no python")
	if demand, unfit := u.Unpaid("cloud"); demand.Opened != 3 || len(unfit) > 0 {
		t.Errorf("with one usable instance: %+v, unfit jobs %v; want a new job of 3 workers, and none", demand, unfit)
	}
	d.Exclude(pilots[1], "no python")
	if demand, unfit := u.Unpaid("cloud"); demand.Opened != 0 || len(unfit) != 1 {
		t.Errorf("with no usable instance: %+v, unfit jobs %v; want no new job, and one", demand, unfit)
	}
}

func TestSiteExplainsItsWalltimeLimit(t *testing.T) {
	t.Parallel()
	u := newSupply(Pilots{Idle: time.Minute}, func(wire.JobID) {})
	u.add(plainSource{name: "das"})
	p := wire.Peer{ID: wire.NodeID{1}, Site: "das", Offer: wire.Offer{Slots: 1}}
	u.Lasts(time.Now(), p, time.Hour, time.Hour)
	d := u.Demand(wire.JobID{1}, sites.Needs{Resources: sites.Resources{Walltime: 5 * time.Hour}}, wire.Requirements{Walltime: 5 * time.Hour})
	if got := d.shortfall(p); !strings.Contains(got, "limit for 5h") {
		t.Errorf("got %q, want the site's explanation", got)
	}
}

// A cluster has supplied its only pilot, on which two large workers fit. A second job may run only at the cloud.
func TestSessionLimitWithOtherJobs(t *testing.T) {
	t.Parallel()
	u := newSupply(Pilots{}, func(wire.JobID) {})
	u.add(plainSource{name: "das", asked: 8, limited: true})
	u.add(plainSource{name: "cloud", paid: true})
	u.peerUp(wire.Peer{ID: wire.NodeID{1}, Role: wire.RolePilot, Site: "das", Offer: wire.Offer{Slots: 8, Cores: 8}})
	u.Demand(wire.JobID{1}, sites.Needs{Workers: 1000, Min: 1}, wire.Requirements{Cores: 4})
	u.Demand(wire.JobID{2}, sites.Needs{Workers: 3, Min: 1}, wire.Requirements{Sites: []string{"cloud"}})

	if got, _ := u.Unpaid("cloud"); got.Asked != 5 || got.Others != 2 {
		t.Errorf("got %+v, want a shortage of 3 workers", got)
	}
}
