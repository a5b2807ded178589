package runner

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A readinessTest has a tracker for the cluster das and the host lab.
type readinessTest struct {
	*readinessTracker
	t        *testing.T
	events   eventList
	now      time.Time
	das, lab siteCondition
}

func newReadinessTest(t *testing.T, sweep bool) *readinessTest {
	r := &readinessTest{
		t:   t,
		now: time.Date(2030, 1, 1, 22, 0, 0, 0, time.UTC),
		das: siteCondition{name: "das", state: record.SiteQueued, Terms: job.Terms{Lease: time.Hour, Queue: true, Pilots: 4}},
		lab: siteCondition{name: "lab", state: record.SiteUp, Terms: job.Terms{Lease: 2 * time.Hour}},
	}
	r.readinessTracker = &readinessTracker{
		independent: sweep,
		conditions:  func() []siteCondition { return []siteCondition{r.das, r.lab} },
		over:        func() bool { return false },
		begin:       func() {},
		emit:        r.events.emit,
		sites:       make(map[string]*readiness),
	}
	return r
}

// hubReports lets the hub of a site report that it has all files that it was asked to cache.
func (r *readinessTest) hubReports(site string, cached bool) {
	r.answered(site, wire.NodeID{1}, cached, "")
	r.ordered(site)
}

func (r *readinessTest) workerAtLab(change job.Change) {
	var e core.WorkerChanged
	e.Change, e.Peer.Site = change, "lab"
	r.workerChanged(e)
}

func (r *readinessTest) wantSilence(step string) {
	r.t.Helper()
	r.report(r.now)
	r.events.want(r.t, step, 0)
}

// wantStatement checks that there is one new statement, which calls the given sites ready.
func (r *readinessTest) wantStatement(step string, ready ...string) {
	t := r.t
	t.Helper()
	r.report(r.now)
	r.report(r.now)
	for _, e := range r.events {
		note := e.(record.Noted)
		if !slices.Equal(note.Sites, ready) || !note.Code.IsReadiness() {
			t.Errorf("%s: got %+v, want the sites %q", step, note, ready)
		}
		golden.Check(t, step, format.WithHints(note.Text, note.Hints))
	}
	r.events.want(t, step, 1)
}

func TestReadinessOfSweep(t *testing.T) {
	r := newReadinessTest(t, true)
	r.workerAtLab(job.Staging)
	r.hubReports("lab", false)
	r.answered("das", wire.NodeID{1}, true, "")
	r.wantSilence("the host lacks files, and the cluster's hub cannot submit pilots")
	r.ordered("das")
	r.wantSilence("the statement waits for the host")
	r.now = r.now.Add(readinessDelay)
	r.wantStatement("slow upload", "das")

	r.workerAtLab(job.Running)
	r.wantStatement("ready", "das", "lab")
	r.lab.deadline, r.das.Pilots = r.now.Add(90*time.Minute), 0
	r.wantStatement("limits", "das", "lab")

	var down core.PeersDown
	down.Peers = []wire.Peer{{ID: wire.NodeID{1}, Site: "lab", Role: wire.RoleHub}}
	r.down(down)
	r.wantStatement("killed hub", "das")
	r.das.state = record.SiteFailed
	r.wantStatement("failed site")
	r.hubReports("lab", false)
	r.wantStatement("new hub", "lab")

	r.covered(core.SiteCovered{Site: "lab", Coverage: job.Covered, Lends: true})
	r.report(r.now)
	r.report(r.now)
	r.events.want(t, "a site with a partner", 1)

	r.das.state, r.lab.state = record.SiteStandby, record.SiteStandby
	r.wantSilence("the instances have just ended")
	r.now = r.now.Add(retractionDelay)
	r.wantStatement("no instances")
}

// A run promises no more time than its hubs can admit pilots for.
func TestReadinessWithLongLease(t *testing.T) {
	r := newReadinessTest(t, true)
	r.das.Lease, r.lab.state = 14*24*time.Hour, record.SiteStandby
	r.hubReports("das", true)
	r.wantStatement("two weeks", "das")
}

func TestReadinessOfParallelJob(t *testing.T) {
	r := newReadinessTest(t, false)
	r.hubReports("das", true)
	r.wantSilence("the job does not use the site")

	r.covered(core.SiteCovered{Site: "das", Coverage: job.Covered, Caches: true})
	r.covered(core.SiteCovered{Site: "lab", Coverage: job.Covered, Caches: true})
	r.hubReports("lab", false)
	r.wantSilence("one of the job's sites lacks the files")
	r.now = r.now.Add(readinessDelay)
	r.wantSilence("it still does")

	r.hubReports("lab", true)
	r.wantStatement("ready", "das", "lab")
	r.covered(core.SiteCovered{Site: "das", Coverage: job.Isolated})
	r.covered(core.SiteCovered{Site: "lab", Coverage: job.Isolated})
	r.wantStatement("isolated")
}

func TestCloudIsNotReadyBeforeParallelJobStarts(t *testing.T) {
	r := newReadinessTest(t, false)
	r.lab.Paid = true
	r.covered(core.SiteCovered{Site: "lab", Coverage: job.Covered, Caches: true})
	r.hubReports("lab", true)
	r.wantSilence("the first instance is up")

	r.workerAtLab(job.Running)
	r.report(r.now)
	r.events.want(t, "the job runs", 1)
}
