package runner

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// A jobTable holds the jobs of a session, and passes each event to the job that it belongs to.
// It is safe for concurrent use.
type jobTable struct {
	mu         sync.Mutex
	jobs       map[wire.JobID]*tableEntry
	ended      int                            // the number of jobs that were removed
	siteStates map[string]record.SiteChanged  // the latest event of each site, for new jobs
	pilots     map[string]record.PilotChanged // the event of each pilot and hub that is up, by node, for new jobs
}

// A tableEntry holds a job and tracks the calls of [jobTable.with] that are using it.
type tableEntry struct {
	job    *jobRun
	users  sync.WaitGroup
	listed context.Context // canceled when the job is removed from the session
	unlist context.CancelFunc
}

func newJobTable() *jobTable {
	return &jobTable{
		jobs:       make(map[wire.JobID]*tableEntry),
		siteStates: make(map[string]record.SiteChanged),
		pilots:     make(map[string]record.PilotChanged),
	}
}

// add adds a job, and gives it the latest event of each site in list. A job that is listed as a run also
// gets an event for each pilot and hub that is up.
func (t *jobTable) add(j *jobRun, list []*sites.Site) {
	e := &tableEntry{job: j}
	e.listed, e.unlist = context.WithCancel(context.Background())

	t.mu.Lock()
	defer t.mu.Unlock()
	t.jobs[j.jobID] = e

	for _, state := range append(t.statesOf(list), t.guestsUp()...) {
		if j.job.AllowsSite(state.Site) {
			j.events.Emit(state)
		}
	}

	if j.job.Unlisted {
		return
	}
	for _, node := range slices.Sorted(maps.Keys(t.pilots)) {
		if pilot := t.pilots[node]; j.job.AllowsSite(pilot.Site) {
			j.events.Emit(pilot)
		}
	}
}

// remove removes a job. It cancels the calls of [jobTable.with] that use the job, and waits for them, so
// that nothing writes to the job's results afterwards.
func (t *jobTable) remove(j *jobRun) {
	t.mu.Lock()
	e := t.jobs[j.jobID]
	delete(t.jobs, j.jobID)
	if !j.continued {
		t.ended++
	}
	t.mu.Unlock()
	e.unlist()
	e.users.Wait()
}

// with calls f for a job, and reports whether the job exists.
func (t *jobTable) with(ctx context.Context, id wire.JobID, f func(context.Context, *jobRun)) bool {
	t.mu.Lock()
	e := t.jobs[id]
	if e == nil {
		t.mu.Unlock()
		return false
	}
	e.users.Add(1)
	t.mu.Unlock()
	defer e.users.Done()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.listed, cancel)()
	f(ctx, e.job)
	return true
}

// get returns a job, or nil.
func (t *jobTable) get(id wire.JobID) *jobRun {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.jobs[id]; e != nil {
		return e.job
	}
	return nil
}

// all returns all jobs.
func (t *jobTable) all() []*jobRun {
	jobs, _, _ := t.state(nil)
	return jobs
}

// state returns the jobs, the number of jobs that have ended, and the latest event of each site in list.
func (t *jobTable) state(list []*sites.Site) (jobs []*jobRun, ended int, states []record.SiteChanged) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for e := range maps.Values(t.jobs) {
		jobs = append(jobs, e.job)
	}
	return jobs, t.ended, t.statesOf(list)
}

// statesOf returns the latest event of each site in list that has had one. The caller must hold t.mu.
func (t *jobTable) statesOf(list []*sites.Site) (states []record.SiteChanged) {
	for _, site := range list {
		if state, ok := t.siteStates[site.Name]; ok {
			states = append(states, state)
		}
	}
	return states
}

// guestsUp returns the latest event of each guest that is up. The caller must hold t.mu.
func (t *jobTable) guestsUp() (states []record.SiteChanged) {
	for name, state := range t.siteStates {
		if wire.IsGuest(name) && state.State == record.SiteUp {
			states = append(states, state)
		}
	}
	slices.SortFunc(states, func(a, b record.SiteChanged) int {
		return cmp.Or(cmp.Compare(len(a.Site), len(b.Site)), cmp.Compare(a.Site, b.Site)) // by number
	})
	return states
}

// forward copies a session's event about a site or pilot, a change, a warning, a note or the progress of a step to
// the event streams of the jobs that may use that site. It ignores other events.
func (t *jobTable) forward(e record.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()

	data := e.Data
	var site string
	switch d := data.(type) {
	case record.SiteChanged:
		site = d.Site
		d = withoutCosts(d)
		if d.Equal(t.siteStates[d.Site]) {
			return
		}
		t.siteStates[d.Site] = d
		data = d
	case record.PilotChanged:
		site = d.Site
		if d.State == record.PilotUp {
			t.pilots[d.Node] = d
		} else {
			delete(t.pilots, d.Node)
		}
	case record.RunUpdated:
		site = d.Site
	case record.Progressed:
		site = d.Site
	case record.Warned:
		site = d.Site
	case record.Noted:
		site = d.Site
	default:
		return
	}

	for _, entry := range t.jobs {
		if site == "" || entry.job.job.AllowsSite(site) {
			entry.job.events.Emit(data)
		}
	}
}

// withoutCosts removes the core hours, the money and their caps from the event of a site. They are accounted
// to the session, not to a job.
func withoutCosts(d record.SiteChanged) record.SiteChanged {
	d.CoreHours = 0
	d.MaxCoreHours = 0
	d.Cost = 0
	d.MaxCost = 0
	return d
}

// Tick implements [session.Jobs].
func (t *jobTable) Tick() {
	for _, j := range t.all() {
		t.with(context.Background(), j.jobID, func(context.Context, *jobRun) { j.tick() })
	}
}

// Event implements [session.Jobs].
func (t *jobTable) Event(e core.Event) {
	pass := func(id wire.JobID, to func(*jobRun)) {
		if j := t.get(id); j != nil {
			to(j)
		}
	}
	toKind := func(j *jobRun) { j.run.Event(e) }

	switch e := e.(type) {
	case core.PeersDown:
		for _, j := range t.all() {
			j.follower.Checkpoints.Down(e.Peers)
			j.readiness.down(e)
			for _, p := range e.Peers {
				j.outputs.Lost(p.ID)
			}
		}

	case core.PilotExcluded:
		pass(e.Job, func(j *jobRun) { j.pilots.excluded(e) })
	case core.PilotSandboxed:
		pass(e.Job, func(j *jobRun) { j.pilots.sandboxed(e) })
	case core.SlotsBorrowed:
		pass(e.Job, func(j *jobRun) { j.pilots.borrowed(e.Peer) })
	case core.GangDispersed:
		pass(e.Job, func(j *jobRun) { j.pilots.released(e) })
	case core.GangWaits:
		pass(e.Job, func(j *jobRun) { j.pilots.awaited() })
	case core.JobStopping:
		pass(e.Job, func(j *jobRun) { j.demand.Stop() })
	case core.WorkersLinger:
		pass(e.Job, func(j *jobRun) { j.pilots.lingering(e) })
	case core.SiteCovered:
		pass(e.Job, func(j *jobRun) { j.readiness.covered(e) })
	case core.WorkerChanged:
		pass(e.Key.Job, func(j *jobRun) {
			j.renting.workerChanged(e)
			j.workers.changed(e)
		})
	case core.JobEnded:
		pass(e.Job, func(j *jobRun) { j.primary.end(e) })

	case core.TasksDone:
		pass(e.Job, func(j *jobRun) {
			j.renting.tasksEnded(e.Peer, e.Bundle.Ended)
			j.mounts.AddTasks(e.Peer.Site, e.Bundle.Ended)
			j.meter.Tasks(e.Peer.Site, e.Bundle.Ended)
			j.run.Event(e)
		})
	case core.TasksRequeued:
		pass(e.Job, func(j *jobRun) {
			j.renting.tasksEnded(e.Peer, e.Ended)
			j.mounts.AddTasks(e.Peer.Site, e.Ended)
			j.meter.Tasks(e.Peer.Site, e.Ended)
			j.run.Event(e)
		})
	case core.ResultsLost:
		pass(e.Job, func(j *jobRun) { j.losses.add(e) })
	case core.SweepNotice:
		if e.Reason.Code == wire.ReasonOutlastsPilots {
			pass(e.Job, func(j *jobRun) { j.renting.outlasted(e.Peer, "a task") })
		} else {
			pass(e.Job, toKind)
		}
	case agent.TasksListed:
		pass(e.Job, toKind)
	}
}

// Effects implements [session.Jobs]. It prepares the inputs of tasks.
func (t *jobTable) Effects(ctx context.Context, a *agent.Agent, fx core.Effects) {
	for _, p := range fx.InputRequests {
		a.Go(func() {
			var set staging.Name
			err := results.ErrRunEnded
			t.with(ctx, p.Job, func(ctx context.Context, j *jobRun) { set, err = j.run.TaskInputs(ctx, p.Batch.Ranges) })

			text := ""
			if err != nil {
				text = err.Error()
			}
			a.Do(func(now mono.Instant, n *core.Node) {
				n.Prepared(now, p.Job, p.Batch.Seq, set.Root, set.Times, wire.Text(text))
			})
		})
	}
}

// Collect implements [session.Jobs].
func (t *jobTable) Collect(ctx context.Context, c core.Collect) error {
	err := results.ErrRunEnded
	t.with(ctx, c.Job, func(ctx context.Context, j *jobRun) { err = j.run.Collect(ctx, c) })
	return err
}

// Rerouted implements [session.Jobs]. It makes a node continue its output streams on the new path.
func (t *jobTable) Rerouted(node wire.NodeID) {
	for _, j := range t.all() {
		j.outputs.Moved(node)
	}
}

var _ session.Jobs = (*jobTable)(nil)
