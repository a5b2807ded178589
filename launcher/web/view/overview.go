package view

import (
	"cmp"
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxSitePilots is the number of pilots of a site that the overview lists.
const maxSitePilots = 24

// Overview is the progress of a run, and the state of its sites.
type Overview struct {
	Summary
	Seconds    float64 `json:"seconds"` // duration of the run so far; a lower bound if its launcher was killed
	Exit       int     `json:"exit"`
	Error      string  `json:"error,omitempty"`
	Dir        string  `json:"dir,omitempty"`         // working directory of the command
	Out        string  `json:"out,omitempty"`         // output directory; omitted if it does not exist
	EarlierRun string  `json:"earlier_run,omitempty"` // the run whose unfinished tasks this run executes
	OutGone    bool    `json:"out_gone,omitempty"`    // the output directory was removed, or has the results of another run
	MaxCost    float64 `json:"max_usd,omitempty"`     // for this run alone

	// NeedsVersion is the version of zorilla that can attach to the run, if this one cannot.
	NeedsVersion string `json:"needs_version,omitempty"`

	// Unsettled lists the earlier runs of the sweep that may have left results or resources at the sites.
	Unsettled []Unsettled `json:"unsettled,omitempty"`

	Failures  hint.Failures `json:"failures,omitempty"`  // the parts of Error
	Readiness string        `json:"readiness,omitempty"` // what happens while this machine is offline

	CanCancel bool `json:"can_cancel"`
	CanRerun  bool `json:"can_rerun"`
	CanAttach bool `json:"can_attach"` // the launcher was killed, and the sweep waits for zorilla attach

	Sites     []Site            `json:"sites"`
	MoreSites int               `json:"more_sites,omitempty"`
	Steps     []record.Step     `json:"steps,omitempty"`
	Files     *record.FilesSent `json:"files,omitempty"`
	Warnings  []Warning         `json:"warnings"` // newest first
	Advice    []record.Advice   `json:"advice,omitempty"`

	// Problems describes the parts of the run's record that could not be read.
	Problems []string `json:"problems,omitempty"`
	// Loading is the fraction of the record that has been read, if that is not all of it. Until then, only
	// the summary and the states of the sites are complete.
	Loading *float64 `json:"loading,omitempty"`
}

// Unsettled is an earlier run that needs zorilla attach or zorilla gc.
type Unsettled struct {
	Run       string `json:"run"`
	CanAttach bool   `json:"can_attach"`

	NeedsVersion string `json:"needs_version,omitempty"` // see [record.RunInfo.NeededVersion]
}

// canAttach reports whether zorilla attach, of any version, has something to do for a run.
func canAttach(r record.RunInfo) bool {
	return (!r.Running && record.Resumable(r)) || r.NeededVersion() != ""
}

// A Site is the state of one site.
type Site struct {
	record.SiteStatus
	SlotsInUse int     `json:"slots_in_use"` // by this run's workers; a session has none of its own
	Pilots     []Pilot `json:"pilots"`       // those that died come first, then those that are up
	MorePilots int     `json:"more_pilots,omitempty"`
}

// A Pilot is the state of one pilot.
type Pilot struct {
	Host       string `json:"host"`
	State      string `json:"state"` // "up", "gone" or "died"
	Reason     string `json:"reason,omitempty"`
	Slots      int    `json:"slots"`
	SlotsInUse int    `json:"slots_in_use"`
}

// Overview returns the progress of the run. It lists at most limit sites and limit warnings.
func (r *Run) Overview(limit int) Overview {
	status := r.info.Status
	o := Overview{
		Summary:   summaryOf(r.info, r.sweep),
		Seconds:   round(r.now),
		Exit:      status.Exit,
		Error:     format.ShortenedWithHints(status.Error, maxMessage),
		Failures:  format.ShortenedFailures(status.Failures, maxMessage),
		Readiness: format.ShortenedWithHints(status.Readiness, maxMessage),
		Dir:       r.info.Dir,
		MaxCost:   r.started.MaxCost,
		OutGone:   !r.hasOut && r.info.Out != "" && !status.Discarded(),
		CanCancel: r.live() && r.info.Name == "" && !status.Stopping,
		CanAttach: canAttach(r.info),
		Sites:     r.sites(limit),
		MoreSites: max(0, len(status.Sites)-limit),
		Steps:     status.Steps,
		Warnings:  append([]Warning{}, r.history.warnings...),
		Advice:    r.usage().Advice(),
		Problems:  r.problems(),
	}

	o.NeedsVersion = r.info.NeededVersion()
	if r.hasOut {
		o.Out = r.info.Out
	}
	for _, earlier := range r.sweep.Runs {
		hasResults := canAttach(earlier)
		hasRemains := hasResults || len(earlier.Leftovers) > 0
		isEarlier := earlier.Run != o.Run && !earlier.Running
		if hasRemains && isEarlier && len(o.Unsettled) < limit {
			o.Unsettled = append(o.Unsettled, Unsettled{earlier.Run, hasResults, earlier.NeededVersion()})
		}
	}
	if files := r.history.files; files != nil {
		o.Files = &record.FilesSent{Size: files.Size, Links: first(files.Links, limit)}
	}
	if sweep := r.started.Sweep; sweep != nil && sweep.EarlierRun != o.Run {
		o.EarlierRun = sweep.EarlierRun
	}
	// The table may have tasks that the events lack. A rerun with nothing to run may have skipped some.
	named := len(r.table.rows) - r.table.count[skipped] - r.table.count[dropped]
	hasSkipped := r.isSweep() && r.tableErr == nil && named < o.Total
	if r.complete && (hasSkipped || r.repaired != (record.Stamp{})) {
		o.Total = named
		o.Stopped = r.table.count[stopped]
		o.Cancelled = r.table.count[cancelled]
		o.Done = r.table.count[done]
		o.Failed = r.table.count[failed]
	}

	if r.complete && r.info.Running && r.table.knowsRunning {
		busy := 0
		for _, n := range r.busyByNode() {
			busy += n
		}
		o.Running = min(o.Running, busy)
	}
	if r.hasUnusualPace {
		o.Remaining = 0
	}

	finished := o.Sweep && !r.info.Running && !o.CanAttach
	o.CanRerun = finished && !o.OutGone

	if !r.complete {
		o.Loading = new(round(float64(r.tail.Offset) / float64(max(1, r.tail.Size))))
	}
	if o.State == record.RunDead {
		o.Seconds = round(max(r.now, r.since(r.info.LastAlive())))
	}
	if !status.Ended.IsZero() {
		o.Seconds = round(r.since(status.Ended))
	}

	slices.Reverse(o.Warnings)
	o.Warnings = first(o.Warnings, limit)
	return o
}

func (r *Run) sites(limit int) []Site {
	workers := r.busyByNode()
	pilots := make(map[string][]Pilot)
	for _, p := range r.history.pilots {
		if p.Role == wire.RolePilot && r.history.byNode[p.node] == p {
			pilots[p.site] = append(pilots[p.site], r.pilot(p, workers[p.node]))
		}
	}

	list := []Site{}
	for _, status := range first(r.info.Status.Sites, limit) {
		status.SetFailures(format.ShortenedFailures(status.Failures, maxMessage))
		status.Reason, status.Hints = format.ShortenedMessage(status.Reason, status.Hints, maxText)
		all := append([]Pilot{}, pilots[status.Site]...)
		slices.SortStableFunc(all, func(a, b Pilot) int {
			return cmp.Or(trueFirst(a.State == "died", b.State == "died"), trueFirst(a.State == "up", b.State == "up"), compareHosts(a.Host, b.Host))
		})

		site := Site{SiteStatus: status, Pilots: first(all, min(limit, maxSitePilots))}
		site.MorePilots = len(all) - len(site.Pilots)
		for _, p := range all {
			site.SlotsInUse += p.SlotsInUse
		}
		list = append(list, site)
	}
	return list
}

// recentTask is the time in seconds for which all workers of a host count as busy after a task has ended there. The
// launcher's list of running tasks misses short ones.
const recentTask = 4

// busyByNode returns the number of busy workers on each pilot. A worker of a sweep is idle if it has no task.
func (r *Run) busyByNode() map[string]int {
	tasks := maps.Clone(r.table.busy)
	count := make(map[string]int)
	for _, rank := range slices.Sorted(maps.Keys(r.history.running)) {
		w := r.history.running[rank]
		place := Place{w.site, w.host}
		ends := r.history.taskEnds[place]
		if r.table.knowsRunning && (len(ends) == 0 || r.now-ends[len(ends)-1] > recentTask) {
			if tasks[place] == 0 {
				continue
			}
			tasks[place]--
		}
		count[w.node]++
	}
	return count
}

// pilot describes a pilot that runs the given number of this run's workers.
func (r *Run) pilot(p *pilot, workers int) Pilot {
	slotsEach := 1
	if cores := r.started.Cores; cores > 0 && p.Cores > 0 {
		slotsEach = (cores*p.Slots + p.Cores - 1) / p.Cores
	}
	one := Pilot{Host: p.Name, State: "gone", Reason: p.Reason, Slots: p.Slots}
	switch {
	case p.died():
		one.State = "died"
	case p.open():
		one.State = "up"
		one.SlotsInUse = min(p.Slots, workers*slotsEach)
	}
	return one
}
