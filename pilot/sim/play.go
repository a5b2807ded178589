package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Outcome is the result of a scenario.
type Outcome struct {
	Scenario string `json:"scenario"`
	Result
	Deaths     int        `json:"deaths"` // reports, by any node, of the death of a node that had not left
	Recoveries []Recovery `json:"recoveries"`
	Report     []string   `json:"report"` // each expectation, and whether it held
}

// Recovery describes how the jobs recovered after nodes were killed. At is the virtual time of the kill,
// in seconds. The other times are virtual seconds after the kill, and -1 means never.
type Recovery struct {
	At        float64 `json:"at"`
	Nodes     int     `json:"nodes"`      // nodes killed at once
	Workers   int     `json:"workers"`    // workers on those nodes
	FirstSeen float64 `json:"first_seen"` // time until the first worker was reported lost
	Seen      float64 `json:"seen"`       // time until the last worker was reported lost
	Half      float64 `json:"half"`       // time until half of the workers run elsewhere
	Replaced  float64 `json:"replaced"`   // time until all of the workers run elsewhere
	Adverts   int     `json:"adverts"`    // adverts that the jobs' primaries sent until all workers were replaced

	at    mono.Instant
	nodes []wire.NodeID
	lost  map[wire.Key]time.Duration
	again map[wire.Key]time.Duration // time until the replacement ran, by key of the lost worker
}

// Play runs a scenario. Log and trace may be nil.
func (s *Scenario) Play(log func(now mono.Instant, text string), trace func(Message)) Outcome {
	cfg := s.world
	cfg.Log = log
	cfg.Trace = trace
	w := newWorld(cfg)
	r := &recoveries{w: w}
	w.onEvent = r.event
	w.onSend = r.sent
	w.build(5 * time.Second)

	var jobs []*jobState
	for _, p := range s.jobs {
		p.spec.ID = w.jobID()
		j := newJobState(p.spec, p.runs)
		j.steady = true
		jobs = append(jobs, j)
		w.k.At(mono.At(p.at), func() {
			if l := w.launcher(); l != nil && l.alive {
				w.jobs = append(w.jobs, j)
				w.jobOf[p.spec.ID] = j
				w.lead(j)
			}
		})
	}

	for _, e := range s.events {
		w.k.At(e.at, func() { s.happen(w, e, r, jobs) })
	}

	w.watch()
	w.k.Run(s.end)
	w.noise = 0
	for end := s.end.Add(endBound); w.k.Now() < end && w.openJobs() > 0 && len(w.violations) == 0; {
		w.k.Run(w.k.Now().Add(time.Second))
	}
	w.checkEnded()

	out := Outcome{Scenario: s.name, Recoveries: r.result()}
	s.judge(w, &out, jobs)
	picture := w.picture()
	kinds := w.traffic.byKind()

	w.finish()
	out.Result = w.result()
	out.Deaths = w.deaths
	out.Overlay = picture
	out.Kinds = kinds
	return out
}

// happen executes a planned event.
func (s *Scenario) happen(w *world, e plannedEvent, r *recoveries, jobs []*jobState) {
	w.faults++
	switch e.what {
	case "cancel":
		w.faults--
		if j := jobs[s.job(e.place)]; j.primary != nil {
			w.input(j.primary, func(n *node) { n.core.Cancel(w.local(n), j.spec.ID, job.Interrupted, true) })
		}
		return
	case "noise":
		w.noise = e.noise
		return
	case "apart":
		groups := make([]int, len(w.sites))
		for _, name := range strings.Split(e.place, ",") {
			groups[w.siteNamed(name).index] = 1
		}
		w.partition(groups, e.duration)
		return
	case "cut":
		if at := w.siteNamed(e.place); at != nil {
			w.cutSite(at, e.duration)
			return
		}
	}

	places, _ := w.places(e.place) // validated when the scenario was parsed
	if e.what == "kill" {
		r.killed(live(places))
	}

	for _, p := range places {
		if e.what == "boot" {
			w.boot(p)
			continue
		}
		if p.node == nil || !p.node.alive {
			continue
		}
		switch e.what {
		case "kill":
			w.crash(p.node, e.machine)
		case "cut":
			w.cutSpot(p, e.duration)
		case "slow":
			w.slow(p, e.duration)
		case "starve":
			w.starve(p, e.most, w.k.Now().Add(e.duration))
		case "break":
			if len(p.node.order) > 0 {
				w.breakLink(p.node.order[0])
			}
		}
	}
}

// judge compares the outcome of a scenario with its expectations.
func (s *Scenario) judge(w *world, out *Outcome, jobs []*jobState) {
	out.Report = []string{}
	for _, e := range s.expect {
		wrong := ""
		var j *jobState
		if e.job != "" {
			j = jobs[s.job(e.job)]
		}

		switch e.what {
		case "job":
			got := "orphaned"
			if j.ended {
				got = string(j.end.Outcome)
			}
			if took := j.endedAt.Sub(j.submitted); got != e.word || (e.within != 0 && took > e.within) {
				wrong = fmt.Sprintf("%s after %v", got, took.Round(time.Millisecond))
			}
		case "lost":
			if j.lost != e.count {
				wrong = strconv.Itoa(j.lost)
			}
		case "seen", "replaced":
			for _, r := range out.Recoveries {
				took := r.Seen
				if e.what == "replaced" {
					took = r.Replaced
				}
				if took < 0 || took > e.within.Seconds() {
					wrong = fmt.Sprintf("took %.2f s for the nodes killed at %v", took, r.at)
				}
			}
		case "deaths":
			if w.deaths != e.count {
				wrong = strconv.Itoa(w.deaths)
			}
		}

		if wrong != "" {
			w.violate("line %d: %s: %s", e.line, e.text, wrong)
			out.Report = append(out.Report, fmt.Sprintf("%s: no: %s", e.text, wrong))
		} else {
			out.Report = append(out.Report, e.text+": yes")
		}
	}
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0x6c61796f7574)) }

func (w *world) siteNamed(name string) *siteState {
	for _, s := range w.sites[:len(w.sites)-1] {
		if s.name == name {
			return s
		}
	}
	return nil
}

// places returns the machines that match a scenario's place name, such as "north.*", in order.
func (w *world) places(name string) ([]*spot, error) {
	if name == "launcher" {
		return w.spots[:1], nil
	}
	if name == "*" {
		return w.spots[1+w.hubs:], nil
	}

	siteName, rest, _ := strings.Cut(name, ".")
	at := w.siteNamed(siteName)
	lo := 0
	hi := MaxNodes
	hubs := false
	var ok bool
	switch {
	case rest == "*":
		ok = true
	case rest == "hubs":
		hubs = true
		ok = true
	case strings.HasPrefix(rest, "hub"):
		lo, hi, ok = span(rest[3:])
		hubs = true
	default:
		lo, hi, ok = span(rest)
	}

	var list []*spot
	for _, s := range w.spots[1:] {
		inRange := s.number >= lo && s.number <= hi
		if s.site == at && (s.role == wire.RoleHub) == hubs && inRange {
			list = append(list, s)
		}
	}
	pastEnd := hi < MaxNodes && !slices.ContainsFunc(list, func(s *spot) bool { return s.number == hi })
	if at == nil || !ok || len(list) == 0 || pastEnd {
		return nil, fmt.Errorf("no machine matches the place %q", name)
	}
	return list, nil
}

// span parses a number or a range such as "3-7".
func span(text string) (lo, hi int, ok bool) {
	a, b, two := strings.Cut(text, "-")
	lo, err := strconv.Atoi(a)
	hi = lo
	if two && err == nil {
		hi, err = strconv.Atoi(b)
	}
	return lo, hi, err == nil && lo >= 0 && hi >= lo && hi < MaxNodes
}

// checkPlaces returns an error if the event refers to a place or site that does not exist.
func (w *world) checkPlaces(e plannedEvent) error {
	switch e.what {
	case "cancel", "noise":
		return nil
	case "apart":
		for _, name := range strings.Split(e.place, ",") {
			if w.siteNamed(name) == nil {
				return fmt.Errorf("unknown site %q", name)
			}
		}
		return nil
	case "cut":
		if w.siteNamed(e.place) != nil {
			return nil
		}
	}
	_, err := w.places(e.place)
	return err
}
