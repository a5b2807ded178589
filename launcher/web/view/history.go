package view

import (
	"cmp"
	"math"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxWarnings is the number of different warnings and notes that a run stores. Older ones are dropped.
const maxWarnings = 200

// A history holds the pilots, workers, queue waits and warnings of a run over time. The zero value is ready
// to use.
type history struct {
	last float64 // time of the newest event

	pilots  []*pilot
	byNode  map[string]*pilot
	workers []*span
	running map[int]*span // the running attempt of each rank

	// A task of a sweep is recorded only if it ends. The time of other attempts is derived from the end of
	// the last task that their worker finished.
	taskEnds map[Place][]float64 // when the latest tasks on each host ended
	wasted   []span              // attempts that were lost, or whose results were discarded
	cutShort []span              // the time from each worker's last task until the job stopped the worker

	waits    []*Wait
	waiting  map[string]*Wait // the current queue wait of each site
	marks    []Mark
	lost     int // workers that were lost and have not been replaced
	warnings []Warning
	files    *record.FilesSent
}

// A span is the time during which a worker runs, or a pilot is up.
type span struct {
	site, host, node string
	attempt          int
	from, to         float64 // to is infinite until the span ends
}

func (s *span) open() bool { return math.IsInf(s.to, 1) }

type pilot struct {
	span
	record.PilotChanged // the newest event, with the slots and cores of the first
}

// A Wait is a period in which pilots waited in the queue of a site's scheduler.
type Wait struct {
	Site   string  `json:"site"`
	From   float64 `json:"from_s"`
	To     float64 `json:"to_s"`
	Reason string  `json:"reason,omitempty"` // the scheduler's last reason
}

// A Mark is an incident on the timeline.
type Mark struct {
	At    float64  `json:"at_s"`
	Kind  MarkKind `json:"kind"`
	Site  string   `json:"site,omitempty"`
	Host  string   `json:"host,omitempty"`
	Text  string   `json:"text,omitempty"`
	Count int      `json:"count"` // number of such incidents at about this time; the other fields describe the first
}

// A MarkKind is the kind of an incident.
type MarkKind string

// The kinds of incidents.
const (
	PilotDied      MarkKind = "pilot-died"
	WorkerLost     MarkKind = "worker-lost"
	WorkerReplaced MarkKind = "worker-replaced" // a worker started in the place of one that was lost or stopped
	TakenOver      MarkKind = "taken-over"      // another launcher continued the run
)

// A Warning is a warning or a note of the run.
type Warning struct {
	At    float64  `json:"at_s"` // when it was last reported
	Site  string   `json:"site,omitempty"`
	Text  string   `json:"text"`
	Hints []string `json:"hints,omitempty"`
	Note  bool     `json:"note,omitempty"` // it is only information
	Count int      `json:"count"`
}

// deaths are the reasons for which a pilot ends without a plan.
var deaths = []wire.ReasonCode{
	wire.ReasonKilled, wire.ReasonEnded, wire.ReasonInstanceEnded, wire.ReasonDisconnected, wire.ReasonSilent,
	wire.ReasonOrphaned, wire.ReasonUnreachable, wire.ReasonReportedGone, wire.ReasonSpotReclaimed,
	wire.ReasonSignal, wire.ReasonSecondSignal, wire.ReasonLeaseOver, wire.ReasonError,
}

func (h *history) add(at float64, event record.EventData) {
	if h.byNode == nil {
		h.byNode = make(map[string]*pilot)
		h.running = make(map[int]*span)
		h.waiting = make(map[string]*Wait)
		h.taskEnds = make(map[Place][]float64)
	}

	switch d := event.(type) {
	case record.RunStarted:
		if d.Resumed || (d.Sweep != nil && d.Sweep.Resumed) {
			h.closeAll() // the new launcher reports the pilots and workers that still exist
			h.marks = append(h.marks, Mark{At: at, Kind: TakenOver})
		}
	case record.SiteChanged:
		h.addSite(at, d)
	case record.PilotChanged:
		h.addPilot(at, d)
	case record.WorkerChanged:
		h.addWorker(at, d)
	case record.FilesSent:
		h.files = &d
	case record.Warned:
		h.warn(Warning{At: at, Site: d.Site, Text: d.Text, Hints: d.Hints})
	case record.Noted:
		h.warn(Warning{At: at, Site: d.Site, Text: d.Text, Hints: d.Hints, Note: true})
	}

	h.last = max(h.last, at)
}

// reasonText returns a reason and its hints as the page shows them in a tooltip or a cell.
func reasonText(reason string, hints []string) string {
	return format.WithHints(format.ShortenedMessage(reason, hints, maxText))
}

func (h *history) addSite(at float64, d record.SiteChanged) {
	wait := h.waiting[d.Site]
	queued := d.Queued > 0 && (d.State == record.SiteQueued || d.State == record.SiteUp)
	if wait == nil && queued {
		wait = &Wait{Site: d.Site, From: at, To: math.Inf(1)}
		h.waits = append(h.waits, wait)
		h.waiting[d.Site] = wait
	}
	if queued {
		wait.Reason = cmp.Or(reasonText(d.Reason, d.Hints), wait.Reason)
	} else if wait != nil {
		wait.To = at
		delete(h.waiting, d.Site)
	}
}

func (h *history) addPilot(at float64, d record.PilotChanged) {
	p := h.byNode[d.Node]
	switch {
	case d.State == record.PilotUp && (p == nil || !p.open()):
		p = &pilot{span{site: d.Site, node: d.Node, from: at, to: math.Inf(1)}, d}
		h.pilots = append(h.pilots, p)
		h.byNode[d.Node] = p
	case d.State == record.PilotGone && p != nil:
		p.to = min(p.to, at)
		p.State = d.State
		p.Code = d.Code
		p.Reason = reasonText(d.Reason, d.Hints)
		if p.died() {
			h.marks = append(h.marks, Mark{At: at, Kind: PilotDied, Site: d.Site, Host: d.Name, Text: p.Reason})
		}
	}
}

func (p *pilot) died() bool { return slices.Contains(deaths, p.Code) }

func (h *history) addWorker(at float64, d record.WorkerChanged) {
	w := h.running[d.Rank]
	endsAttempt := func(attempt int) bool { return d.Attempt > attempt || (d.Attempt == attempt && d.State.Ended()) }
	if w != nil && endsAttempt(w.attempt) {
		w.to = at
		delete(h.running, d.Rank)
		h.addLastAttempt(w, d)
	}

	mark := Mark{At: at, Site: d.Site, Host: d.Host, Text: reasonText(d.Reason, d.Hints)}
	switch {
	case d.State == record.WorkerLost:
		mark.Kind = WorkerLost
		h.lost++
	case d.State == record.WorkerRunning && h.running[d.Rank] == nil:
		w = &span{site: d.Site, host: d.Host, node: d.Node, attempt: d.Attempt, from: at, to: math.Inf(1)}
		h.workers = append(h.workers, w)
		h.running[d.Rank] = w
		// A sweep may replace a worker by one with another rank.
		if h.lost > 0 {
			mark.Kind = WorkerReplaced
			h.lost--
		}
	}

	if mark.Kind != "" {
		h.marks = append(h.marks, mark)
	}
}

// taskEnded records when a task of a sweep ended.
func (h *history) taskEnded(place Place, at float64) {
	const kept = 1024 // more than the slots of a host
	ends := append(h.taskEnds[place], at)
	if len(ends) == 2*kept {
		ends = slices.Delete(ends, 0, kept)
	}
	h.taskEnds[place] = ends
}

// addLastAttempt records the task that a worker of a sweep may have been running when it ended.
func (h *history) addLastAttempt(w *span, d record.WorkerChanged) {
	attempt := *w
	place := Place{w.site, w.host}
	if ends := h.taskEnds[place]; len(ends) > 0 { // each worker of the host takes one of the latest ends
		latest := slices.Index(ends, slices.Max(ends))
		attempt.from = max(attempt.from, ends[latest])
		h.taskEnds[place] = slices.Delete(ends, latest, latest+1)
	}
	switch {
	case d.Code == wire.ReasonNoMoreTasks: // the worker was idle
	case d.State != record.WorkerLost && (d.Code == wire.ReasonJobEnded || d.Code == ""):
		h.cutShort = append(h.cutShort, attempt)
	default:
		h.wasted = append(h.wasted, attempt)
	}
}

// closeAll ends all open spans at the time of the newest event.
func (h *history) closeAll() {
	for _, w := range h.running {
		w.to = h.last
	}
	for _, p := range h.byNode {
		p.to = min(p.to, h.last)
	}
	for _, wait := range h.waiting {
		wait.To = h.last
	}
	clear(h.running)
	clear(h.waiting)
}

// warn adds a warning, or counts the repetition of one.
func (h *history) warn(w Warning) {
	w.Text, w.Hints = format.ShortenedMessage(w.Text, w.Hints, maxMessage)
	w.At = round(w.At)
	i := slices.IndexFunc(h.warnings, func(old Warning) bool {
		return old.Site == w.Site && old.Text == w.Text && slices.Equal(old.Hints, w.Hints)
	})
	switch {
	case i >= 0:
		w.Count = h.warnings[i].Count
		h.warnings = slices.Delete(h.warnings, i, i+1)
	case len(h.warnings) == maxWarnings:
		h.warnings = slices.Delete(h.warnings, 0, 1)
	}
	w.Count++
	h.warnings = append(h.warnings, w)
}
