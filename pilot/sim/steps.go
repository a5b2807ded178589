package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// StepsConfig configures [RunSteps].
type StepsConfig struct {
	Sites []Site
	Idle  time.Duration // how long the session has no job after all pilots have joined
	Tasks int           // number of tasks of the sweep
	Took  time.Duration // duration of each task and worker
	Seed  uint64
}

// Steps holds the costs of the steps of a session, in the order in which they happen.
type Steps struct {
	Join  Step // all nodes start at once, until the launcher knows every pilot
	Idle  Step
	Sweep Step
	Job   Step // a parallel job with a worker in every slot
	Exit  Step // until all hubs and pilots have left
}

// Step is the cost of one step. Its bytes are those of the encoded control messages that a node has sent
// and received. A relayed message counts twice. Files, output, TLS and packet headers are not included.
type Step struct {
	Took          time.Duration // virtual time
	LauncherBytes int64
	HubBytes      int64          // total of all hubs
	Kinds         map[string]int // bytes at the launcher and the hubs, by kind of message
}

// stepTimeout limits the virtual time of each step.
const stepTimeout = time.Hour

// RunSteps simulates a session without faults from its start to its end, and measures each step. It returns
// an error if a step does not end or an invariant is violated.
func RunSteps(cfg StepsConfig) (Steps, error) {
	l := closedLayout(cfg.Sites)
	if err := l.validate(); err != nil {
		return Steps{}, err
	}

	pilots := 0
	slots := 0
	for _, s := range cfg.Sites {
		pilots += s.Pilots
		slots += s.Pilots * s.Slots
	}

	w := newWorld(worldConfig{Seed: cfg.Seed, Layout: l, Calm: true})
	var steps Steps
	joined := 0
	w.onEvent = func(n *node, e core.Event) {
		if up, ok := e.(core.PeerUp); ok && n == w.launcher() && up.Peer.Role == wire.RolePilot {
			joined++
		}
	}
	w.watch()

	bootAll := func() {
		for _, s := range w.spots {
			w.boot(s)
		}
	}
	steps.Join = w.measure(bootAll, func() bool { return joined == pilots })
	idleEnd := w.k.Now().Add(cfg.Idle)
	steps.Idle = w.measure(func() {}, func() bool { return w.k.Now() >= idleEnd })

	program := wire.Program{Argv: []string{"app"}}
	tasks := program
	tasks.Table = "tasks"
	steps.Sweep = w.measureJob(job.Spec{ID: w.jobID(), Want: slots, Program: tasks, Sweep: &sweep.Spec{Tasks: cfg.Tasks}}, cfg.Took)
	steps.Job = w.measureJob(job.Spec{ID: w.jobID(), Want: slots, Program: program}, cfg.Took)
	w.checkEnded()

	w.over = true
	retire := func(n *node) { n.core.Retire(w.local(n), "", wire.Reason{Code: wire.ReasonRunOver}) }
	steps.Exit = w.measure(func() { w.input(w.launcher(), retire) }, func() bool {
		return !slices.ContainsFunc(w.spots[1:], func(s *spot) bool { return s.node.alive })
	})

	if len(w.violations) > 0 {
		return steps, fmt.Errorf("seed %d: %s", cfg.Seed, w.violations[0])
	}
	return steps, nil
}

// measureJob submits a job at the launcher, and measures it until it ends.
func (w *world) measureJob(spec job.Spec, runs time.Duration) Step {
	var j *jobState
	return w.measure(func() { j = w.submit(spec, runs) }, func() bool { return j.ended })
}

// measure calls start, and runs the simulation until done returns true.
func (w *world) measure(start func(), done func() bool) Step {
	s := Step{Kinds: make(map[string]int)}
	w.onSend = func(from, to *node, m wire.Message) {
		l := from.links[to.id]
		hops := l.hops
		if hops == nil {
			hops = []hop{{link: l}}
		}
		size := len(wire.Encode(m))
		for _, h := range hops {
			for _, n := range h.link.end {
				switch n.spot.role {
				case wire.RoleLauncher:
					s.LauncherBytes += int64(size)
				case wire.RoleHub:
					s.HubBytes += int64(size)
				default:
					continue
				}
				s.Kinds[messageName(m)] += size
			}
		}
	}

	began := w.k.Now()
	start()
	for !done() && len(w.violations) == 0 {
		if w.k.Now() > began.Add(stepTimeout) {
			w.violate("a step has not ended after %v", stepTimeout)
		}
		w.k.Run(w.k.Now().Add(time.Millisecond))
	}
	s.Took = w.k.Now().Sub(began)
	return s
}
