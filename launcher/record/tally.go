package record

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// Status summarizes the progress of a run.
type Status struct {
	Run     string    `json:"run"`
	App     string    `json:"app,omitempty"`
	Out     string    `json:"out,omitempty"`
	Started time.Time `json:"started,omitzero"`
	Ended   time.Time `json:"ended,omitzero"`

	Workers  int `json:"workers"`  // number of workers wanted
	Starting int `json:"starting"` // number of workers that have a slot but are not running yet
	Running  int `json:"running"`  // number of running workers, including those whose output files are being fetched; see [Status.SetRunning]
	Done     int `json:"done"`     // number of workers that exited with status 0
	Failed   int `json:"failed"`   // number of workers that exited with a non-zero status or were killed by a signal
	Lost     int `json:"lost"`     // number of workers that were lost or stopped, and have not been started again

	Sweep *TasksStatus `json:"sweep,omitempty"` // nil unless the job is a sweep

	// Checkpoints lists the checkpoints of the first few unfinished workers or tasks. MoreCheckpoints is
	// the number of further checkpoints that are not listed.
	Checkpoints     []Checkpoint `json:"checkpoints,omitempty"`
	MoreCheckpoints int          `json:"more_checkpoints,omitempty"`

	Sites []SiteStatus `json:"sites,omitempty"`

	// Readiness is the latest statement of what happens while the launcher is offline. It is empty once the run has ended.
	Readiness string `json:"readiness,omitempty"`

	Usage Usage `json:"usage,omitzero"` // resource usage at all sites together

	CoreTime CoreTime `json:"core_time,omitzero"` // of this run alone; see [Sweep.CoreTime]

	// Steps are the slow steps that are in progress. Only a running launcher reports them.
	Steps []Step `json:"steps,omitempty"`

	// Stopping is set after the user has cancelled the run. Only a running launcher reports it.
	Stopping bool `json:"stopping,omitempty"`

	Outcome Outcome `json:"outcome,omitempty"` // empty while the run is active
	Exit    int     `json:"exit"`
	Error   string  `json:"error,omitempty"`

	Failures hint.Failures `json:"failures,omitempty"` // the parts of Error

	NotStarted bool `json:"not_started,omitempty"` // the run failed before its program started anywhere

	Collected bool `json:"collected,omitempty"` // the last launcher has only downloaded the results of a run that had ended
}

// IsIncomplete reports whether the run's results have been downloaded, and work remains although no site has failed.
func (s Status) IsIncomplete() bool {
	hasFailedSite := slices.ContainsFunc(s.Sites, func(site SiteStatus) bool { return site.State == SiteFailed })
	return s.Collected && s.Outcome == OutcomeSites && !hasFailedSite
}

// OutcomeText is like the function [OutcomeText], but blames no site for work that was left when the run ended.
func (s Status) OutcomeText() string {
	if s.IsIncomplete() {
		return "incomplete"
	}
	return OutcomeText(s.Outcome, s.NotStarted)
}

// Discarded reports whether the run never started and therefore left no output directory.
func (s Status) Discarded() bool { return s.NotStarted && s.Out == "" }

// SiteStatus summarizes the progress of a run at one site.
type SiteStatus struct {
	SiteChanged
	Running  int   `json:"running"`         // workers running at the site
	Done     int   `json:"done"`            // number of workers that ended at the site, with any exit status
	Tasks    int   `json:"tasks,omitempty"` // number of a sweep's tasks that ended at the site
	Sent     int64 `json:"sent"`            // bytes to the site
	Received int64 `json:"received"`        // bytes from the site
	Usage    Usage `json:"usage,omitzero"`  // resource usage at the site

	TaskCores float64 `json:"task_cores,omitempty"` // in a sweep, the cores that each task holds at the site
}

// Detached returns the names of the sites whose connection is lost while work continues there.
func (s Status) Detached() []string {
	var names []string
	for _, site := range s.Sites {
		if site.State == SiteDetached {
			names = append(names, site.Site)
		}
	}
	return names
}

// Tally computes the current status of a run from its events. The zero value is ready to use. It is not
// safe for concurrent use. Its fields are exported only so that it can be saved as JSON; see [tallyVersion].
type Tally struct {
	Run         RunStarted
	Name        string
	Started     time.Time
	Ended       time.Time
	End         *RunEnded
	Files       *FilesSent
	Order       []string // site names in order of appearance
	Sites       map[string]*SiteStatus
	Workers     map[int]*WorkerReport // by rank
	Tasks       *tasksTally           // nil unless the run is a sweep
	Checkpoints checkpoints
	Packages    []PackagesReport
	Image       *ImageFound
	Readiness   string
	Meter       coreMeter
	Began       SweepStarted // as the first launcher has reported it
}

// Add updates the tally with the next event.
func (t *Tally) Add(e Event) {
	if t.Sites == nil {
		t.Sites = make(map[string]*SiteStatus)
		t.Workers = make(map[int]*WorkerReport)
		t.Checkpoints = make(checkpoints)
	}
	if t.Name == "" {
		t.Name = e.Run
	}
	if d, ok := e.Data.(TasksCancelled); ok { // it may come days after the end, so the meter must not see its time
		if t.Tasks != nil {
			t.Tasks.cancel(d)
		}
		return
	}
	t.Meter.add(e, t.Tasks != nil)

	switch d := e.Data.(type) {
	case RunUpdated:
		if d.Change == ChangeJobs {
			t.Run.Workers = d.Count
		}
	case RunStarted:
		t.Readiness = "" // a launcher that takes over makes its own statement
		// A second RunStarted occurs when another launcher takes the run over.
		t.Run = d
		t.Started = cmp.Or(t.Started, e.Time)
		t.End = nil
		t.Ended = time.Time{}
		if d.Sweep != nil && !d.Sweep.Resumed {
			t.Began = *d.Sweep
		}
		if d.Sweep != nil {
			clear(t.Workers)
			t.Tasks = &tasksTally{Sweep: *d.Sweep, Failed: d.Sweep.Failed, Stopped: d.Sweep.Stopped}
		}
		for _, s := range d.Sites {
			t.site(s)
		}
	case SiteChanged:
		t.site(d.Site).SiteChanged = d
	case FilesSent:
		t.Files = &d
	case Transferred:
		s := t.site(d.Site)
		s.Sent = d.Up
		s.Received = d.Down
	case WorkerChanged:
		t.worker(e.Time, d)
		if t.Tasks != nil && d.State == WorkerRunning && t.Tasks.First.IsZero() {
			t.Tasks.First = e.Time
		}
	case TasksEnded:
		if t.Tasks != nil {
			t.Tasks.add(e.Time, d)
			site := t.site(d.Site)
			site.Tasks += len(d.Tasks)
			for _, task := range d.Tasks {
				site.Usage.add(t.Run.usage(task))
			}
		}
	case TasksRequeued:
		if t.Tasks != nil {
			t.Tasks.requeue(d)
			for _, attempt := range d.Attempts {
				usage := t.Run.usage(attempt)
				if d.NextMemory > 0 {
					usage.Killed = 0 // the next attempt shows what the task needs
				}
				t.site(d.Site).Usage.add(usage)
			}
		}
	case Checkpoint:
		t.Checkpoints[d.Owner] = d
	case Noted:
		if d.Code.IsReadiness() {
			t.Readiness = d.Text
		}
	case ImageFound:
		t.Image = &d
	case PackagesInstalled:
		t.Packages = AddPackages(t.Packages, d)
	case RunEnded:
		t.End = &d
		t.Ended = e.Time
		t.Readiness = ""
	}
}

func (t *Tally) site(name string) *SiteStatus {
	s := t.Sites[name]
	if s == nil {
		s = &SiteStatus{SiteChanged: SiteChanged{Site: name}}
		t.Sites[name] = s
		t.Order = append(t.Order, name)
	}
	return s
}

func (t *Tally) worker(at time.Time, d WorkerChanged) {
	w := t.Workers[d.Rank]
	if w == nil {
		w = &WorkerReport{Rank: d.Rank, Attempt: d.Attempt}
		t.Workers[d.Rank] = w
	}

	if d.Attempt < w.Attempt {
		return // only the newest attempt counts
	}
	if d.Attempt > w.Attempt {
		*w = WorkerReport{Rank: d.Rank, Attempt: d.Attempt}
	}

	w.State = d.State
	w.Site = cmp.Or(d.Site, w.Site)
	w.Node = cmp.Or(d.Node, w.Node)
	w.Host = cmp.Or(d.Host, w.Host)
	w.Memory = cmp.Or(d.Memory, w.Memory)
	w.CPU = cmp.Or(d.CPU, w.CPU)
	w.Seconds = cmp.Or(d.Seconds, w.Seconds)
	w.Code = cmp.Or(d.Code, w.Code)
	w.Signal = cmp.Or(d.Signal, w.Signal)
	if d.Reason != "" {
		w.Reason = d.Reason
		w.Hints = d.Hints
	}
	if d.Undelivered != nil {
		w.Undelivered = d.Undelivered
	}
	if d.Exit != nil {
		w.Exit = d.Exit
	}

	switch {
	case d.State == WorkerRunning:
		w.Started = cmp.Or(w.Started, at)
	case d.State.Ended() && w.Ended.IsZero():
		w.Ended = at
	}
}

// failed reports whether a finished worker ended with a signal or a nonzero status.
func (w *WorkerReport) failed() bool {
	return w.Signal != "" || (w.Exit != nil && *w.Exit != 0)
}

// Status returns the status of the run as of its last event.
func (t *Tally) Status() Status { return t.StatusAt(time.Time{}) }

// StatusAt is like [Tally.Status] for a run whose launcher is alive. It counts core time up to now.
func (t *Tally) StatusAt(now time.Time) Status {
	s := Status{Run: t.Name, App: t.Run.App, Out: t.Run.Out, Started: t.Started, Ended: t.Ended, Workers: t.Run.Workers}
	if t.End != nil {
		now = time.Time{}
		s.Outcome = t.End.Outcome
		s.Exit = t.End.Exit
		s.Error = t.End.Error
		s.Failures = t.End.Failures
		s.NotStarted = t.End.NotStarted
		s.Collected = t.Run.Collects
		if t.End.Out != "" || s.NotStarted {
			s.Out = t.End.Out
		}
	}
	s.Readiness = t.Readiness
	s.Checkpoints = t.Checkpoints.list(false)
	if len(s.Checkpoints) > maxInStatus {
		s.MoreCheckpoints = len(s.Checkpoints) - maxInStatus
		s.Checkpoints = s.Checkpoints[:maxInStatus]
	}

	sites := make(map[string]*SiteStatus)
	for _, name := range t.Order {
		site := *t.Sites[name]
		sites[name] = &site
	}
	for _, w := range t.Workers {
		site := sites[w.Site]
		if site == nil {
			site = new(SiteStatus)
		}
		switch w.State {
		case WorkerGranted, WorkerStaging:
			s.Starting++
		case WorkerRunning, WorkerExited:
			s.Running++
			site.Running++
		case WorkerDone:
			site.Done++
			// With Once, the first worker of a host may run the processes of the others.
			if t.Tasks == nil && !t.Run.Once && w.Exit != nil {
				used := tasks.Usage{CPU: w.CPU, Memory: w.Memory}
				site.Usage.add(t.Run.usage(TaskEnded{Exit: *w.Exit, Seconds: w.Seconds, Usage: used, Code: w.Code}))
			}
			if w.failed() {
				s.Failed++
			} else {
				s.Done++
			}
		case WorkerLost, WorkerStopped:
			s.Lost++
		}
	}
	for _, name := range t.Order {
		site := sites[name]
		if t.Tasks != nil {
			site.TaskCores = t.Meter.taskCores(name)
		}
		site.Usage.round()
		s.Usage.add(site.Usage)
		s.Sites = append(s.Sites, *site)
	}
	s.Usage.round()

	s.CoreTime = t.coreTime(now)
	if t.Tasks != nil {
		s.Sweep = t.Tasks.status(s.Running)
		s.Sweep.Results = t.resultSources()
	}
	return s
}

// resultSources describes the results of a sweep.
func (t *Tally) resultSources() ResultSources {
	began := t.Began
	return ResultSources{
		Own:        TaskTotal{Tasks: t.Meter.Done, Seconds: math.Round(t.Meter.DoneSeconds*1e4) / 1e4},
		EarlierRun: began.EarlierRun,
		Earlier:    began.Done,
		Kept:       began.Kept,
	}
}

// Report returns the parts of the run's report that can be derived from events.
func (t *Tally) Report() Report {
	s := t.Status()
	r := Report{V: stored.Report, Run: t.Name, App: t.Run.App, Outcome: s.Outcome, Exit: s.Exit, Error: s.Error, Failures: s.Failures, Started: t.Started,
		Workers: []WorkerReport{}, Sites: []SiteReport{}, Leftovers: []Leftover{}, Files: t.Files, Usage: s.Usage}
	r.CoreTime = s.CoreTime
	r.Efficiency = s.CoreTime.Efficiency()
	if t.End != nil {
		r.Wall = t.End.Wall
		r.Idle = t.End.Idle
	}
	if s.Sweep != nil {
		r.Sweep = &SweepReport{Busy: t.Tasks.Busy, EarlierRun: t.Tasks.Sweep.EarlierRun}
		r.Sweep.setCounts(s.Sweep)
	}
	r.Checkpoints = t.Checkpoints.list(true)
	r.Image = t.Image
	r.Packages = slices.Clone(t.Packages)
	for _, rank := range slices.Sorted(maps.Keys(t.Workers)) {
		w := *t.Workers[rank]
		if !w.Started.IsZero() && !w.Ended.IsZero() {
			// After a sleep, the launcher learns late that a worker has ended.
			w.Wall = cmp.Or(w.Seconds, w.Ended.Sub(w.Started).Seconds())
		}
		r.Workers = append(r.Workers, w)
	}

	for _, site := range s.Sites {
		r.Sites = append(r.Sites, SiteReport{Site: site.Site, State: site.State, Platform: site.Platform, Pilots: site.Submitted,
			Workers: site.Done, Tasks: site.Tasks, Sent: site.Sent, Received: site.Received, CoreHours: site.CoreHours, Estimated: site.Estimated,
			Cost: site.Cost, Usage: site.Usage, Error: site.Error, Failures: site.Failures})
	}
	return r
}
