package record

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A coreMeter computes from a run's events for how long cores were allocated and used. It is a part of [Tally].
type coreMeter struct {
	Cores   int                   // of each worker; 0 means the cores of one slot
	Sites   map[string]*siteCores // by name
	Pilots  map[string]*coreSpan  // those that are up, by node
	Workers map[int]*coreSpan     // the newest attempt that has started, by rank
	Last    time.Time             // time of the last event

	// These fields are used only for a sweep.
	Done          int                  // number of successful tasks
	DoneSeconds   float64              // their run time
	Results, Lost float64              // core-seconds of those tasks, and of all other attempts
	TaskEnds      map[string]time.Time // when a task last ended, by [hostKey]

	// Stops has, by [hostKey], the core-seconds of the task that each stopped worker may have been running. The report of
	// a task's end may follow that of its worker, and then removes an entry.
	Stops map[string][]float64
}

// siteCores holds the core-seconds of the pilots and workers that have ended at a site.
type siteCores struct {
	Pilots, Workers float64
	Each            float64   // cores of the worker that has started last
	End             time.Time // when the site was cleaned up or failed
	IsCharged       bool      // the site is a batch system or a cloud, which charges for idle cores too
}

// A coreSpan is the time for which a pilot or an attempt of a worker holds cores.
type coreSpan struct {
	Site    string
	Host    string `json:",omitempty"`
	Cores   float64
	Slots   int `json:",omitempty"`
	Attempt int `json:",omitempty"`
	From    time.Time
	Limit   time.Time `json:",omitzero"` // if set, the span counts at most until then, unless its host has measured it
	Ended   bool      `json:",omitempty"`
	Used    float64   `json:",omitempty"` // core-seconds, once it has ended
}

func (s *coreSpan) until(t time.Time) float64 {
	if !s.Limit.IsZero() && s.Limit.Before(t) {
		t = s.Limit
	}
	return s.Cores * max(0, t.Sub(s.From).Seconds())
}

func hostKey(site, host string) string { return site + " " + host }

func (m *coreMeter) site(name string) *siteCores {
	if m.Sites[name] == nil {
		m.Sites[name] = new(siteCores)
	}
	return m.Sites[name]
}

// add updates the meter with the next event. IsSweep describes the run.
func (m *coreMeter) add(e Event, isSweep bool) {
	if m.Sites == nil {
		m.Sites = make(map[string]*siteCores)
		m.Pilots = make(map[string]*coreSpan)
		m.Workers = make(map[int]*coreSpan)
		m.TaskEnds = make(map[string]time.Time)
		m.Stops = make(map[string][]float64)
	}
	if d, ok := e.Data.(RunStarted); ok && d.Collects {
		m.limitSpans()
	}
	if e.Time.After(m.Last) {
		m.Last = e.Time
	}

	switch d := e.Data.(type) {
	case RunStarted:
		m.Cores = d.Cores
	case SiteChanged:
		isCharged := d.Queued > 0 || d.CoreHours > 0 || d.Cost > 0
		if isCharged {
			m.site(d.Site).IsCharged = true
		}
		switch d.State {
		case SiteClean, SiteUnclean, SiteFailed, SiteSkipped:
			m.site(d.Site).End = e.Time
		}
	case PilotChanged:
		m.pilot(e.Time, d)
	case WorkerChanged:
		m.worker(e.Time, d, isSweep)
	case TasksEnded:
		m.tasks(d.Site, d.Tasks)
		host := hostKey(d.Site, d.Host)
		m.TaskEnds[host] = e.Time
		if stops := m.Stops[host]; len(stops) > 0 {
			m.Stops[host] = stops[:max(0, len(stops)-len(d.Tasks))]
		}
	case TasksRequeued:
		m.tasks(d.Site, d.Attempts)
		m.takeBack(d.Done)
	}
}

// limitSpans keeps the pilots and workers of an ended run from counting until its results are downloaded, which may be
// days later. See TestCollectingAddsNoCoreTime.
func (m *coreMeter) limitSpans() {
	spans := slices.AppendSeq(slices.Collect(maps.Values(m.Pilots)), maps.Values(m.Workers))
	for _, s := range spans {
		s.Limit = cmp.Or(s.Limit, m.end(s.Site, time.Time{}))
	}
}

func (m *coreMeter) pilot(at time.Time, d PilotChanged) {
	p := m.Pilots[d.Node]
	switch {
	case d.State == PilotUp && p == nil && d.Role == wire.RolePilot:
		m.Pilots[d.Node] = &coreSpan{Site: d.Site, Cores: float64(max(0, cmp.Or(d.Cores, d.Slots))), Slots: max(1, d.Slots), From: at}
	case d.State == PilotGone && p != nil:
		m.site(p.Site).Pilots += p.until(at)
		delete(m.Pilots, d.Node)
	}
}

func (m *coreMeter) worker(at time.Time, d WorkerChanged, isSweep bool) {
	w := m.Workers[d.Rank]
	isNewer := w == nil || d.Attempt > w.Attempt
	isCurrent := w != nil && d.Attempt == w.Attempt
	switch {
	case isCurrent && d.State.Ended():
		// After a sleep, the launcher learns late that a worker has ended. Its host's measurement is still right.
		used := cmp.Or(w.Cores*bounded(d.Seconds), w.until(at))

		// No event may report the task that it was running. That began no later than the host's last task ended.
		host := hostKey(w.Site, w.Host)
		ofTask := min(used, w.Cores*max(0, at.Sub(m.TaskEnds[host]).Seconds()))
		switch {
		case !isSweep || w.Ended: // it has no tasks, or has been counted
		case d.State == WorkerLost:
			m.Lost += ofTask
		case d.State == WorkerStopped:
			m.Stops[host] = append(m.Stops[host], ofTask)
		}
		m.endWorker(w, used)
	case isNewer && w != nil:
		m.endWorker(w, w.until(at))
	}

	if isNewer && d.State == WorkerRunning {
		cores := float64(max(1, m.Cores))
		if p := m.Pilots[d.Node]; p != nil && m.Cores == 0 {
			cores = p.Cores / float64(p.Slots)
		}
		m.Workers[d.Rank] = &coreSpan{Site: d.Site, Host: d.Host, Cores: cores, Attempt: d.Attempt, From: at}
		m.site(d.Site).Each = cores
	}
}

// killed estimates the core-seconds of the tasks that an interruption has killed, given the number of tasks without an
// outcome. Any further stopped workers were idle.
func (m *coreMeter) killed(unended int) (used float64) {
	stops := slices.Concat(slices.Collect(maps.Values(m.Stops))...)
	slices.Sort(stops)
	for _, ofTask := range stops[:min(len(stops), max(0, unended))] {
		used += ofTask
	}
	return used
}

// endWorker ends an attempt, unless it has ended before.
func (m *coreMeter) endWorker(w *coreSpan, used float64) {
	if !w.Ended {
		w.Ended = true
		w.Used = used
		m.site(w.Site).Workers += used
	}
}

// taskCores returns the cores of one task or worker at a site.
func (m *coreMeter) taskCores(site string) float64 {
	if s := m.Sites[site]; s != nil && s.Each > 0 {
		return s.Each
	}
	return float64(max(1, m.Cores))
}

func (m *coreMeter) tasks(site string, attempts []TaskEnded) {
	cores := m.taskCores(site)
	for i := range attempts {
		seconds := bounded(attempts[i].Seconds)
		if attempts[i].Exit != 0 {
			m.Lost += cores * seconds
			continue
		}
		m.Done++
		m.DoneSeconds += seconds
		m.Results += cores * seconds
	}
}

// takeBack counts n successful tasks as lost. Their event has no run times, so it uses the mean.
func (m *coreMeter) takeBack(n int) {
	if n <= 0 || m.Done == 0 {
		return
	}
	n = min(n, m.Done)
	share := float64(n) / float64(m.Done)
	m.Done -= n
	m.Lost += share * m.Results
	m.Results *= 1 - share
	m.DoneSeconds *= 1 - share
}

// SiteCores is the core-seconds that pilots have held at a site, and the part of them in which workers ran.
type SiteCores struct{ Allocated, Used float64 }

// end returns the time up to which the pilots and workers of a site count if they have not ended. Now is zero unless the
// run is active.
func (m *coreMeter) end(site string, now time.Time) time.Time {
	if s := m.Sites[site]; now.IsZero() && s != nil && !s.End.IsZero() {
		return s.End
	}
	return cmp.Or(now, m.Last)
}

// bySite returns the core-seconds of each site.
func (m *coreMeter) bySite(now time.Time) map[string]SiteCores {
	sites := make(map[string]SiteCores, len(m.Sites))
	add := func(site string, allocated, used float64) {
		sites[site] = SiteCores{sites[site].Allocated + allocated, sites[site].Used + used}
	}

	for name, s := range m.Sites {
		add(name, s.Pilots, s.Workers)
	}
	for _, p := range m.Pilots {
		add(p.Site, p.until(m.end(p.Site, now)), 0)
	}
	for _, w := range m.Workers {
		if !w.Ended {
			add(w.Site, 0, w.until(m.end(w.Site, now)))
		}
	}
	return sites
}

// CoresBySite returns the core-seconds of each site. Pilots and workers that have not ended are counted up to now. If now
// is zero, they are counted up to the site's end, or else up to the last event.
func (t *Tally) CoresBySite(now time.Time) map[string]SiteCores { return t.Meter.bySite(now) }

// coreTime returns the core time of the run. Now is as for [Tally.CoresBySite].
func (t *Tally) coreTime(now time.Time) (c CoreTime) {
	m := &t.Meter
	used := 0.0
	for name, site := range m.bySite(now) {
		allocated := site.Used
		if s := m.Sites[name]; s != nil && s.IsCharged {
			allocated = max(site.Allocated, site.Used) // the job of a session has no pilots of its own
		}
		c.Allocated += allocated
		used += site.Used
	}

	if t.Tasks != nil {
		c.Results = m.Results
		c.Failed = m.Lost
		if t.End != nil && t.End.Outcome == OutcomeInterrupted {
			c.Failed += m.killed(t.Tasks.Sweep.Tasks - t.Tasks.Sweep.Done - t.Tasks.Ended)
		}
		c.settle()
		return c
	}

	for rank, span := range m.Workers {
		w := t.Workers[rank]
		hasExited := w != nil && w.Attempt == span.Attempt && (w.State == WorkerDone || w.State == WorkerExited)
		switch {
		case !span.Ended && !now.IsZero():
			c.Running += span.until(now)
		case hasExited && !w.failed():
			c.Results += span.Used
		}
	}
	c.Failed = used - c.Results - c.Running
	c.settle()
	return c
}
