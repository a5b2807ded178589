// Package paper repeats the two experiments of "Zorilla: a peer-to-peer middleware for real-world
// distributed systems" (Drost et al., 2011, section 4).
//
// The one rule to know: workers do not compute. They sleep the times of a trace of the real solver,
// stretched by one factor. Scheduling, pool and work stealing are the real code.
//
// [Experiment.Simulate] runs one in the simulation. BenchmarkPaper of
// launcher/e2e/numbers runs it on the testbed.
package paper

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/examples/paper/trace"
)

// DefaultStretch makes the first experiment last some three minutes.
const DefaultStretch = 50_000

// Nearest is the cluster that the second experiment kills.
const Nearest = "vu"

// Site is a row of the paper's Table III.
type Site struct {
	Name         string
	Middleware   string
	Nodes, Cores int           // cores of each node
	Home         time.Duration // the round trip from the desktop; the paper gives none
}

// Experiment describes one of the two.
type Experiment struct {
	Number  int
	Stretch int
	Sites   []Site
	Workers int           // one on a node
	KillAt  time.Duration // after all workers have joined; 0: never
	Tasks   []trace.Task

	// The paper's efficiency, and the least that we want.
	Paper, Goal float64
}

// New returns the first experiment, on all 83 nodes, or the second, on 40 of which 11 are killed.
func New(number, stretch int) (*Experiment, error) {
	if number != 1 && number != 2 {
		return nil, fmt.Errorf("experiment %d: want 1 or 2", number)
	}
	if stretch < 1 || stretch > 10_000_000 {
		return nil, fmt.Errorf("stretch %d: want 1 to 10000000", stretch)
	}
	// A busy testbed adds some milliseconds to each round trip. VU must be the nearest all the same.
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
		x.Sites[0].Nodes, x.Workers, x.Paper, x.Goal = 11, 40, 0.95, 0.97
		x.KillAt = x.Work() / 400 // when 40 nodes have done about a third
	}
	return x, nil
}

// Work returns the time of all tasks together.
func (x *Experiment) Work() (sum time.Duration) {
	for _, t := range x.Tasks {
		sum += t.Took
	}
	return sum
}
