package runner

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/hub"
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
		das: siteCondition{name: "das", state: record.SiteQueued, Terms: job.Terms{Lease: time.Hour, Queue: true, Submits: true}},
		lab: siteCondition{name: "lab", state: record.SiteUp, Terms: job.Terms{Lease: 2 * time.Hour}},
	}
	r.readinessTracker = &readinessTracker{
		exceptions:  func() []string { return nil },
		independent: sweep,
		conditions:  func() []siteCondition { return []siteCondition{r.das, r.lab} },
		awaitsPipe:  func() bool { return false },
		over:        func() bool { return false },
		begin:       func() {},
		hasProgram:  func() bool { return true },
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

// connect lets sites exchange tasks, and assumes that the user has seen the note about that.
func (r *readinessTest) connect(sites ...string) {
	r.lends = true
	for _, site := range sites {
		r.covered(core.SiteCovered{Site: site, Coverage: job.Covered, Lends: true})
	}
}

func (r *readinessTest) workerAtLab(change job.Change) {
	var e core.WorkerChanged
	e.Change = change
	e.Peer.Site = "lab"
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

// The statement about a sweep mentions checkpoints only while a hub lacks some.
func TestReadinessOfCheckpoints(t *testing.T) {
	r := newReadinessTest(t, true)
	r.lab.state = record.SiteSkipped
	sweep := new(workload.Job)
	lacks := true
	sweep.Checkpoint = []string{"state"}
	r.exceptions = func() []string { return offlineExceptions(sweep, kind.Traits{}, lacks) }

	r.hubReports("das", true)
	r.wantStatement("hub lacks checkpoints", "das")
	lacks = false
	r.wantStatement("hub has all checkpoints", "das")
}

func TestReadinessAwaitsEndOfPipe(t *testing.T) {
	r := newReadinessTest(t, false)
	r.lab.state = record.SiteSkipped
	isAwaited := true
	r.awaitsPipe = func() bool { return isAwaited }

	r.covered(core.SiteCovered{Site: "das", Coverage: job.Covered, Caches: true})
	r.hubReports("das", true)
	r.wantStatement("pipe is open")
	isAwaited = false
	r.wantStatement("worker has read the pipe", "das")
}

// The user may upgrade zorilla as soon as the run can be left.
func TestReadinessAwaitsCopyOfProgram(t *testing.T) {
	r := newReadinessTest(t, true)
	r.lab.state = record.SiteSkipped
	hasProgram := false
	r.hasProgram = func() bool { return hasProgram }

	r.hubReports("das", true)
	r.wantSilence("the program is being copied")
	hasProgram = true
	r.report(r.now)
	r.events.want(t, "the program is copied", 1)
}

func TestReadinessOfSweep(t *testing.T) {
	r := newReadinessTest(t, true)
	r.connect("das", "lab")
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
	r.lab.deadline = r.now.Add(90 * time.Minute)
	r.das.Submits = false
	r.wantStatement("limits", "das", "lab")

	var down core.PeersDown
	down.Peers = []wire.Peer{{ID: wire.NodeID{1}, Site: "lab", Role: wire.RoleHub}}
	r.down(down)
	r.wantStatement("killed hub", "das")
	r.das.state = record.SiteFailed
	r.wantStatement("failed site")
	r.hubReports("lab", false)
	r.wantStatement("new hub", "lab")

	r.das.state = record.SiteStandby
	r.lab.state = record.SiteStandby
	r.wantSilence("the instances have just ended")
	r.now = r.now.Add(retractionDelay)
	r.wantStatement("no instances")
}

// Sites that find each other soon cause one statement. Otherwise the first one says that each runs only its share.
func TestReadinessOfShares(t *testing.T) {
	start := func() *readinessTest {
		r := newReadinessTest(t, true)
		r.das.hasHub = true
		r.lab.hasHub = true
		r.lab.state = record.SiteStarting
		r.hubReports("das", true)
		r.wantSilence("the statement waits for the host")
		r.now = r.now.Add(linkDelay)
		r.lab.state = record.SiteUp
		r.hubReports("lab", true)
		r.wantSilence("the hubs may still find each other")
		return r
	}

	r := start()
	r.connect("das", "lab")
	r.wantStatement("connected soon", "das", "lab")

	r = start()
	r.covered(core.SiteCovered{Site: "das", Coverage: job.Covered, Pinned: true})
	r.wantStatement("own input files", "das", "lab")

	r = start()
	r.now = r.now.Add(linkDelay)
	r.wantStatement("apart", "das", "lab")
	r.covered(core.SiteCovered{Site: "das", Coverage: job.Covered, Lends: true})
	r.covered(core.SiteCovered{Site: "lab", Coverage: job.Covered, Lends: true})
	for range 3 {
		r.report(r.now)
	}
	r.events.want(t, "a new statement, and the note about loans", 2)

	for name, change := range map[string]func(*readinessTest){
		"cloud":        func(r *readinessTest) { r.lab.Paid = true },
		"only one hub": func(r *readinessTest) { r.lab.hasHub = false },
		"public hub": func(r *readinessTest) {
			r.lab.isPublic = true
			r.lab.publicAddr = "lab.example.org:7420"
		},
		"third site": func(r *readinessTest) {
			far := r.lab
			far.name = "far"
			r.conditions = func() []siteCondition { return []siteCondition{r.das, r.lab, far} }
			r.connect("das", "lab")
			r.hubReports("far", true)
			r.wantSilence("the third hub may still find the others")
		},
	} {
		r = start()
		change(r)
		r.now = r.now.Add(linkDelay)
		var names []string
		for _, c := range r.conditions() {
			names = append(names, c.name)
		}
		r.wantStatement(name, names...)
	}
}

// The statement names the renting of instances, and their deadline, only while these matter.
func TestReadinessDuringBurst(t *testing.T) {
	r := newReadinessTest(t, true)
	r.connect("das", "lab")
	r.lab.state = record.SiteStandby
	r.lab.renting = cloud.Renting{Pending: true, Until: r.now.Add(4 * time.Minute)}
	r.hubReports("das", true)
	r.wantSilence("the cluster may yet supply the workers")
	r.now = r.now.Add(readinessDelay)
	r.wantStatement("before renting", "das")

	r.lab.state = record.SiteStarting
	r.now = r.now.Add(readinessDelay)
	r.wantSilence("the instances boot")
	r.lab.renting.Until = time.Time{}
	r.wantSilence("the instances are late")
	r.now = r.now.Add(readinessDelay)
	r.wantStatement("late instances", "das")

	r.lab.renting = cloud.Renting{}
	r.lab.deadline = r.now.Add(30 * 24 * time.Hour)
	r.hubReports("lab", true)
	r.wantStatement("the instances end late", "das", "lab")

	r.lab.renting.Pending = true
	r.wantSilence("an instance has just been lost")
	r.now = r.now.Add(retractionDelay)
	r.wantStatement("replacement", "das", "lab")
}

// A run promises no more time than its hubs can admit pilots for.
func TestReadinessWithLongLease(t *testing.T) {
	r := newReadinessTest(t, true)
	r.das.Lease = 14 * 24 * time.Hour
	r.lab.state = record.SiteStandby
	r.hubReports("das", true)
	r.wantStatement("two weeks", "das")
}

// The statement names the limits that end work earlier or later than its time suggests.
func TestReadinessWithLongWalltime(t *testing.T) {
	const day = 24 * time.Hour
	for name, change := range map[string]func(*siteCondition){
		"short lease": func(c *siteCondition) { c.walltime = 2 * day },
		"policy":      func(c *siteCondition) { c.hubLifetime = time.Hour / 2 },
		"long job": func(c *siteCondition) {
			c.walltime = 10 * day
			c.Lease = 11 * day
		},
	} {
		r := newReadinessTest(t, true)
		change(&r.das)
		r.lab.state = record.SiteStandby
		r.hubReports("das", true)
		r.wantStatement(name, "das")
	}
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

// promisesLab reports whether any statement calls the host ready, after all delays.
func (r *readinessTest) promisesLab() bool {
	r.report(r.now)
	r.now = r.now.Add(readinessDelay)
	r.report(r.now)

	return slices.ContainsFunc(r.events, func(e record.EventData) bool { return slices.Contains(e.(record.Noted).Sites, "lab") })
}

// A readySite lists the facts that make the host ready.
type readySite struct {
	siteCondition
	answered, ordered bool
	cached, caches    bool
	problem           string
	coverage          job.Coverage
	workers           []job.Change // the changes of its only worker
	hubDown           wire.ReasonCode
}

func (r *readinessTest) setLab(s readySite) {
	r.lab = s.siteCondition
	r.covered(core.SiteCovered{Site: "lab", Coverage: s.coverage, Caches: s.caches})
	if s.answered {
		r.answered("lab", wire.NodeID{1}, s.cached, s.problem)
	}
	if s.ordered {
		r.ordered("lab")
	}
	for _, change := range s.workers {
		r.workerAtLab(change)
	}

	if s.hubDown != "" {
		var down core.PeersDown
		down.Peers = []wire.Peer{{ID: wire.NodeID{1}, Site: "lab", Role: wire.RoleHub}}
		down.Reason.Code = s.hubDown
		r.down(down)
	}
}

// The user closes the laptop when a site is called ready, so each condition must hold.
func TestEachConditionOfReadiness(t *testing.T) {
	withoutCache := func(changes ...job.Change) func(*readySite) {
		return func(s *readySite) {
			s.cached = false
			s.caches = false
			s.workers = changes
		}
	}
	for name, tt := range map[string]struct {
		change          func(*readySite)
		sweep, parallel bool // the site is ready for this kind of job
	}{
		"all conditions hold":      {func(*readySite) {}, true, true},
		"the hub has no order":     {change: func(s *readySite) { s.ordered = false }},
		"the hub has not answered": {change: func(s *readySite) { s.answered = false }},
		"the hub is still caching": {change: func(s *readySite) {
			s.cached = false
			s.workers = []job.Change{job.Running}
		}},
		"the hub lacks files":   {change: func(s *readySite) { s.problem = "its disk is full" }},
		"the hub was killed":    {change: func(s *readySite) { s.hubDown = wire.ReasonKilled }},
		"the site has no lease": {change: func(s *readySite) { s.Lease = 0 }},
		"a busy site has no lease": {change: func(s *readySite) {
			s.Lease = 0
			s.workers = []job.Change{job.Running}
		}},
		"the site has failed":             {change: func(s *readySite) { s.state = record.SiteFailed }},
		"the site was skipped":            {change: func(s *readySite) { s.state = record.SiteSkipped }},
		"the site is on standby":          {change: func(s *readySite) { s.state = record.SiteStandby }},
		"the site is isolated":            {change: func(s *readySite) { s.coverage = job.Isolated }},
		"the site is not covered":         {func(s *readySite) { s.coverage = 0 }, true, false},
		"an instance has no worker":       {func(s *readySite) { s.Paid = true }, true, false},
		"no cache, and no worker":         {change: withoutCache()},
		"no cache, and a worker stages":   {change: withoutCache(job.Staging)},
		"no cache, and a worker runs":     {withoutCache(job.Staging, job.Running), true, true},
		"no cache, and a worker restarts": {change: withoutCache(job.Running, job.Staging)},
	} {
		for isSweep, want := range map[bool]bool{true: tt.sweep, false: tt.parallel} {
			r := newReadinessTest(t, isSweep)
			r.das.state = record.SiteSkipped
			site := readySite{
				siteCondition: r.lab,
				answered:      true,
				ordered:       true,
				cached:        true,
				caches:        true,
				coverage:      job.Covered,
			}
			tt.change(&site)
			r.setLab(site)

			if got := r.promisesLab(); got != want {
				t.Errorf("%s: the site is called ready: %v, want %v; the job is a sweep: %v", name, got, want, isSweep)
			}
		}
	}
}

// A parallel job continues only if each of its sites has the files. The sites of a sweep do not need each other.
func TestReadinessWhileAnotherSiteLacksFiles(t *testing.T) {
	for _, problem := range []string{"", "its disk is full"} {
		for _, isSweep := range []bool{false, true} {
			r := newReadinessTest(t, isSweep)
			for _, site := range []string{"das", "lab"} {
				r.covered(core.SiteCovered{Site: site, Coverage: job.Covered, Caches: true})
			}
			r.hubReports("lab", true)
			r.answered("das", wire.NodeID{2}, false, problem)

			if got := r.promisesLab(); got != isSweep {
				t.Errorf("problem %q: the host is called ready: %v; the job is a sweep: %v", problem, got, isSweep)
			}
		}
	}
}

// A slowRun is a job that calls a function while it is being saved.
type slowRun struct {
	kind.Run
	whileSaving func()
}

func (r slowRun) AwaitSaved(context.Context) { r.whileSaving() }

// No later launcher could collect the results of a job that has not been saved.
func TestSiteIsNotReadyBeforeJobIsSaved(t *testing.T) {
	r := newReadinessTest(t, true)
	r.das.state = record.SiteSkipped
	r.ordered("lab")

	awaited := false
	j := new(jobRun)
	j.readiness = r.readinessTracker
	j.follower = follow.New(follow.Config{})
	j.run = slowRun{whileSaving: func() { awaited = !r.promisesLab() }}
	if _, err := j.answerHub(t.Context(), transport.Peer{Site: "lab"}, &hub.Query{Cached: true}); err != nil {
		t.Fatal(err)
	}
	if ready := r.promisesLab(); !awaited || !ready {
		t.Errorf("the site waits for the saved job: %v, and is ready afterwards: %v; want both", awaited, ready)
	}
}

// A site must not be called ready before the handover of the job has begun.
func TestHandoverBeginsBeforeSiteIsReady(t *testing.T) {
	r := newReadinessTest(t, true)
	r.das.state = record.SiteSkipped
	r.ordered("lab")

	begunFirst := false
	r.begin = func() { begunFirst = !r.promisesLab() }
	r.answered("lab", wire.NodeID{1}, true, "")
	if ready := r.promisesLab(); !begunFirst || !ready {
		t.Errorf("the handover begins first: %v, and the site is ready afterwards: %v; want both", begunFirst, ready)
	}
}
