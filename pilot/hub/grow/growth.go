package grow

import (
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of what a hub does under a grow order.
const (
	growTries  = 3  // failures in a row after which nothing more is submitted
	growMisses = 2  // looks in which a job is not known before it counts as over
	MaxBatch   = 64 // jobs of one command
)

// A growth is what becomes of a grow order: a pure machine that is told what is
// the case and says what to do. Silence is never death: a job that the
// scheduler does not tell of for a while may run, and a pilot that is there is
// there, whatever is said of its job.
type Growth struct {
	Order    wire.GrowOrder
	given    time.Duration // when
	jobs     []growJob     // in the order in which they were submitted
	Done     wire.Grown
	pollAt   time.Duration
	submitAt time.Duration
	cancelAt time.Duration
	failed   int // submissions in a row
}

type growJob struct {
	wire.GrowJob
	joined bool // its pilot was seen
	here   bool // at the last look
	misses int
}

// A siteView is what a hub knows of its site's pilots.
type View struct {
	Now    time.Duration
	Quiet  time.Duration   // since the launcher was heard
	Pilots int             // that are there
	Joined map[string]bool // names of the jobs that they run in
	Work   bool            // there is a job that may want them

	Manages  bool // the hub manages a sweep in the place of the launcher
	Mandated int  // then it submits so many pilots at most, whatever the order says
}

// A growStep is a command to run: at most one of its fields is set.
type growStep struct {
	Status []string
	Cancel []string
	Submit int
}

// New returns the growth of an order that was given now.
func New(now time.Duration, o wire.GrowOrder) *Growth {
	g := &Growth{Order: o, given: now, Done: wire.Grown{Seq: o.Seq}}
	for _, id := range o.Jobs {
		g.add(id, false)
	}
	return g
}

func (g *Growth) add(id string, ours bool) {
	known := slices.ContainsFunc(g.jobs, func(j growJob) bool { return j.ID == id })
	if !known && len(g.jobs) < wire.MaxGrowJobs {
		g.jobs = append(g.jobs, growJob{GrowJob: wire.GrowJob{ID: id, Ours: ours}})
	}
}

// waits reports whether a job is in the queue, as far as is known, and its
// pilot yet to come.
func (j *growJob) waits() bool { return !j.joined && !j.Cancelled && j.State != wire.GrowDone }

// See notes which pilots are there.
func (g *Growth) See(v View) {
	for i := range g.jobs {
		j := &g.jobs[i]
		j.here = v.Joined[j.ID]
		j.joined = j.joined || j.here
	}
}

// Next says what to do now.
func (g *Growth) Next(v View) growStep {
	g.See(v)
	if v.Quiet < g.Order.Away {
		return growStep{}
	}
	var open, queued []string
	for i := range g.jobs {
		j := &g.jobs[i]
		if j.State != wire.GrowDone && !j.Cancelled {
			open = append(open, j.ID)
		}
		if j.waits() && j.State != wire.GrowRunning {
			queued = append(queued, j.ID)
		}
	}
	waiting := 0
	for i := range g.jobs {
		if g.jobs[i].waits() {
			waiting++
		}
	}
	wanted := int(g.Order.Pilots)
	if !v.Work {
		wanted = 0
	}
	have := v.Pilots + waiting
	switch {
	case have > wanted && len(queued) > 0 && v.Now >= g.cancelAt && (wanted == 0 || g.polled()):
		g.cancelAt = v.Now + g.Order.Every
		// The latest are furthest from their turn.
		n := min(have-wanted, len(queued), MaxBatch)
		return growStep{Cancel: slices.Clone(queued[len(queued)-n:])}
	case len(open) > 0 && v.Now >= g.pollAt:
		g.pollAt = v.Now + g.Order.Every
		return growStep{Status: open}
	case have < wanted && v.Now >= g.submitAt && v.Now < g.given+g.Order.TTL && g.failed < growTries && g.polled():
		most := int(g.Order.Most)
		if v.Manages {
			most = v.Mandated
		}
		n := min(wanted-have, most-int(g.Done.Submitted), MaxBatch, wire.MaxGrowJobs-len(g.jobs))
		if n > 0 {
			g.submitAt = v.Now + g.Order.Every
			return growStep{Submit: n}
		}
	}
	return growStep{}
}

// polled reports whether the scheduler was asked for every job whose pilot is not there:
// until then nobody knows how many are missing.
func (g *Growth) polled() bool {
	return !slices.ContainsFunc(g.jobs, func(j growJob) bool {
		return j.waits() && j.State == wire.GrowUnknown && j.misses == 0 && !j.Ours
	})
}

// Ran takes what a command printed, or why it failed.
func (g *Growth) Ran(s growStep, out string, err error) {
	g.Done.Commands++
	if err != nil {
		g.Done.Error = wire.Text(err.Error())
	}
	switch {
	case s.Submit > 0:
		n := 0
		for line := range strings.Lines(out) {
			if id := strings.TrimSpace(line); wire.IsGrowJob(id) && n < s.Submit {
				g.add(id, true)
				n++
			}
		}
		g.Done.Submitted += uint32(n)
		if n == 0 {
			g.failed++
		} else {
			g.failed = 0
		}
	case err != nil:
	case len(s.Cancel) > 0:
		for i := range g.jobs {
			if j := &g.jobs[i]; slices.Contains(s.Cancel, j.ID) {
				j.Cancelled = true
				g.Done.Cancelled++
			}
		}
	case len(s.Status) > 0:
		g.listed(s.Status, out)
	}
}

// listed takes a list of jobs and states. One that is held counts as queued: a
// further one would be held, too.
func (g *Growth) listed(asked []string, out string) {
	states := make(map[string]wire.GrowState)
	for line := range strings.Lines(out) {
		id, word, ok := strings.Cut(strings.TrimSpace(line), " ")
		if state, known := wire.ParseGrowState(strings.TrimSpace(word)); ok && known {
			states[id] = state
		}
	}
	for i := range g.jobs {
		j := &g.jobs[i]
		if !slices.Contains(asked, j.ID) {
			continue
		}
		if state, ok := states[j.ID]; ok {
			j.State, j.misses = state, 0
			j.joined = j.joined && state != wire.GrowQueued // else the scheduler runs it again
			continue
		}
		j.misses++
		if j.misses >= growMisses {
			j.State = wire.GrowDone
		}
	}
}

// Report is what a launcher is told. A job whose pilot has come and gone counts as done: the scheduler
// may take minutes to say so, and the launcher would wait for that pilot meanwhile.
func (g *Growth) Report() *wire.Grown {
	if g == nil {
		return new(wire.Grown)
	}
	r := g.Done
	for _, j := range g.jobs {
		if j.joined && !j.here {
			j.State = wire.GrowDone
		}
		r.Jobs = append(r.Jobs, j.GrowJob)
	}
	return &r
}

// Rest returns the jobs that are to be cancelled when the session is over:
// all that may not be.
func (g *Growth) Rest() []string {
	var list []string
	for i := range g.jobs {
		if j := &g.jobs[i]; j.State != wire.GrowDone && !j.Cancelled {
			list = append(list, j.ID)
		}
	}
	return list
}
