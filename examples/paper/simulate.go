package paper

import (
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/steal"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

const (
	maxScale = 100
	// maxCopies limits the number of copies of each site in a scaled experiment. At larger scales, each
	// copy gets more nodes.
	maxCopies = 10
)

// simulation is one run of an experiment.
type simulation struct {
	*Experiment
	scale   int
	seed    uint64
	session *sim.Session
	sites   []sim.Site
	rows    map[string]Site // the paper's site for each name in sites
	ids     map[wire.Attempt]steal.ID
	workers map[steal.ID]*worker
	lives   map[steal.ID]*Life
	leader  *worker // the worker that terminated the pool
}

// worker is the simulated counterpart of [steal.Run].
type worker struct {
	*steal.Worker
	Life
	run     *simulation
	process *sim.Process
	stepAt  mono.Instant
}

// Simulate runs the experiment with the numbers of nodes and tasks multiplied by scale, which must be
// between 1 and 100. The function log may be nil. Simulate returns an error if the job does not finish or
// violates an invariant of the simulation.
func (e *Experiment) Simulate(scale int, seed uint64, log func(mono.Instant, string)) (*Figures, error) {
	s, err := e.newSimulation(scale, seed, log)
	if err != nil {
		return nil, err
	}
	return s.execute()
}

func (e *Experiment) newSimulation(scale int, seed uint64, log func(mono.Instant, string)) (s *simulation, err error) {
	if scale < 1 || scale > maxScale {
		return nil, fmt.Errorf("invalid scale %d: must be between 1 and %d", scale, maxScale)
	}
	s = &simulation{Experiment: e, scale: scale, seed: seed, rows: make(map[string]Site),
		ids: make(map[wire.Attempt]steal.ID), workers: make(map[steal.ID]*worker), lives: make(map[steal.ID]*Life)}
	copies := min(scale, maxCopies)
	for i := range copies {
		for _, row := range e.Sites {
			name := row.Name
			if copies > 1 {
				name = fmt.Sprint(name, "-", i)
			}
			s.rows[name] = row
			s.sites = append(s.sites, sim.Site{Name: name, Pilots: row.Nodes * ((scale + i) / copies), Slots: 1, RTT: row.RTT,
				Managed: e.WakeAt > 0})
		}
	}
	s.session, err = sim.NewSession(seed, s.sites, log)
	return s, err
}

func (s *simulation) execute() (*Figures, error) {
	r := s.session.Run(s.scale*s.Workers, s.Work()/time.Duration(s.Workers)+5*time.Minute, s.start)
	if len(r.Violations) > 0 || s.leader == nil {
		return nil, fmt.Errorf("seed %d: the job's outcome is %s\n%s", s.seed, r.Jobs[0].Outcome, strings.Join(r.Violations, "\n"))
	}
	results, _ := s.leader.Results()
	f := s.Measure(s.scale, s.lives, results)
	f.Overlay = r.Overlay
	return f, nil
}

func (s *simulation) start(p *sim.Process) {
	row := s.rows[p.Site]
	w := &worker{run: s, process: p, Life: Life{Site: row.Name, Joined: s.session.Now()}}
	portAndSecret := strings.Repeat("x", 32) // the same length as real data
	p.Ask(wire.MembershipEvent{Kind: wire.MemberJoined, Host: fmt.Sprint("worker-", p.Member.Rank), Data: portAndSecret}, func(a wire.MembershipAnswer) {
		if a.Refusal != 0 {
			p.Exit(0)
			return
		}
		id := steal.ID(a.Event)
		w.Worker = steal.New(id, s.scale*len(s.Tasks), row.Cores, s.seed)
		p.OnEvents = w.handleEvents
		s.workers[id] = w
		s.lives[id] = &w.Life
		p.Ask(wire.MembershipEvent{Kind: wire.MemberElected, Name: steal.Election}, nil)
		if s.KillAt > 0 && len(s.workers) == s.scale*s.Workers {
			s.session.After(s.KillAt, func() { s.kill(Nearest) })
			if s.WakeAt > 0 {
				s.session.After(s.SleepAt, func() { s.session.Sleep(s.WakeAt - s.SleepAt) })
			}
		}
	})
}

// kill kills the nodes of all copies of a site.
func (s *simulation) kill(name string) {
	for _, w := range s.workers {
		if w.Site == name && w.process.Alive() {
			w.Ended = s.session.Now()
			w.Killed = true
		}
	}
	for _, site := range s.sites {
		if s.rows[site.Name].Name == name {
			s.session.Kill(site.Name)
		}
	}
}

func (w *worker) handleEvents(first int, events []wire.MembershipEvent) {
	s := w.run
	for i, e := range events {
		switch e.Kind {
		case wire.MemberJoined:
			s.ids[e.Member] = steal.ID(first + i)
			w.Add(steal.ID(first+i), e.Site == w.process.Site)
		case wire.MemberAlive:
			other := s.workers[s.ids[e.Member]]
			w.Add(s.ids[e.Member], other != nil && other.process.Site == w.process.Site)
		case wire.MemberLeft, wire.MemberDied, wire.MemberMaybeDead:
			w.Remove(s.ids[e.Member])
		case wire.MemberElected:
			w.Elect(s.ids[e.Member])
		case wire.MembershipTerminated:
			w.Ended = s.session.Now()
			w.process.Exit(0)
			return
		}
	}
	w.step()
}

func (w *worker) step() {
	s := w.run
	p := w.process
	now := s.session.Now()
	w.Ended = now // updated on each step
	start, calls, next := w.Step(now)
	for _, task := range start {
		t := s.Tasks[task%len(s.Tasks)]
		p.After(t.Took, func() {
			w.Finished(steal.Result{Task: task, Value: t.Value, Took: t.Took})
			w.step()
		})
	}
	for _, c := range calls {
		w.call(c)
	}
	if _, complete := w.Results(); complete && s.leader != w {
		s.leader = w
		p.Ask(wire.MembershipEvent{Kind: wire.MembershipTerminated}, nil)
	}
	if w.stepAt <= now || next < w.stepAt {
		w.stepAt = next
		p.After(next.Sub(now), func() {
			if w.stepAt == next {
				w.step()
			}
		})
	}
}

func (w *worker) call(c *steal.Call) {
	s := w.run
	open := true
	end := func(reply *steal.Message) {
		if open {
			open = false
			w.Returned(s.session.Now(), c, reply)
			w.step()
		}
	}
	w.process.After(steal.Timeout, func() { end(nil) })
	var send func()
	send = func() {
		to := s.workers[c.To]
		if to == nil { // the receiver has not yet learned that it joined, so retry
			if open {
				w.process.After(20*time.Millisecond, send)
			}
			return
		}
		w.process.Send(to.process, func() {
			reply := to.Answer(s.session.Now(), c.Message)
			to.process.Send(w.process, func() { end(&reply) })
			to.step()
		})
	}
	send()
}
