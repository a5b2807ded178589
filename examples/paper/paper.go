// Package paper repeats the two experiments of "Zorilla: a peer-to-peer middleware for real-world
// distributed systems" (Drost et al., 2011, section 4).
//
// Workers do not compute. For each task they sleep for its duration in a trace of the real solver,
// multiplied by a constant that is called the stretch. Scheduling, the pool and work stealing use the real
// code.
//
// [Experiment.Simulate] runs an experiment in simulation. BenchmarkPaper in launcher/e2e/benchmarks runs it
// on the testbed.
package paper

import (
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/examples/paper/trace"
)

// DefaultStretch is the factor for task durations with which the first experiment lasts about three
// minutes.
const DefaultStretch = 50_000

// Nearest is the name of the cluster whose nodes the second experiment kills.
const Nearest = "vu"

// Site is a row of the paper's Table III.
type Site struct {
	Name         string
	Middleware   string
	Nodes, Cores int           // Cores is per node
	RTT          time.Duration // the round-trip time from the desktop; the paper gives none
}

// Experiment describes one of the paper's two experiments.
type Experiment struct {
	Number  int
	Stretch int
	Sites   []Site
	Workers int           // one per node
	KillAt  time.Duration // the time from the last worker's join until Nearest is killed; 0 means never
	Tasks   []trace.Task

	// The launcher is suspended from SleepAt to WakeAt, which count like KillAt. It is not if WakeAt is 0.
	SleepAt, WakeAt time.Duration

	// Paper is the efficiency that the paper reports, and Goal is the lowest efficiency that the tests
	// accept.
	Paper, Goal float64
}

// New returns experiment 1, which uses all 83 nodes, or experiment 2, which uses 40 nodes and kills 11 of
// them. It returns an error for another number, or if stretch is not between 1 and 10,000,000.
func New(number, stretch int) (*Experiment, error) {
	if number != 1 && number != 2 {
		return nil, fmt.Errorf("invalid experiment %d: must be 1 or 2", number)
	}
	if stretch < 1 || stretch > 10_000_000 {
		return nil, fmt.Errorf("invalid stretch %d: the factor that multiplies task durations must be between 1 and 10000000", stretch)
	}
	// A busy testbed adds a few milliseconds to each round trip. The round-trip times below differ
	// enough that the cluster [Nearest] is still the nearest one.
	const ms = time.Millisecond
	x := &Experiment{Number: number, Stretch: stretch, Tasks: trace.Tasks(stretch), Workers: 83, Paper: 0.87, Goal: 0.95, Sites: []Site{
		{Nearest, "sge", 16, 4, ms / 2},
		{"uva", "gram", 16, 4, 8 * ms},
		{"leiden", "prun", 8, 2, 18 * ms},
		{"multimedian", "prun", 16, 2, 14 * ms},
		{"chicago", "ssh", 16, 1, 100 * ms},
		{"grid", "ssh", 2, 2, ms / 2},
		{"amazon", "ec2", 8, 1, 90 * ms},
		{"desktop", "local", 1, 1, ms / 10},
	}}
	if number == 2 {
		x.Sites[0].Nodes = 11
		x.Workers = 40
		x.Paper = 0.95
		x.Goal = 0.97
		x.KillAt = x.Work() / 400 // when 40 nodes have done about a third of the work
	}
	return x, nil
}

// The launcher sleeps long enough for another node to take over before the failure, and to repair the job.
const (
	sleepBefore = time.Minute
	sleepAfter  = 90 * time.Second
)

// SuspendLauncher changes the second experiment so that the launcher is suspended during the failure. It
// removes the desktop's node, which would sleep too. It returns an error if the experiment has no failure, or
// is too short.
func (e *Experiment) SuspendLauncher() error {
	if e.KillAt < sleepBefore+sleepBefore/2 {
		return errors.New("the launcher can be suspended only in experiment 2, at about the default stretch or more")
	}
	e.SleepAt = e.KillAt - sleepBefore
	e.WakeAt = e.KillAt + sleepAfter
	e.Sites = e.Sites[:len(e.Sites)-1]
	return nil
}

// Work returns the total duration of all tasks.
func (e *Experiment) Work() (sum time.Duration) {
	for _, t := range e.Tasks {
		sum += t.Took
	}
	return sum
}
