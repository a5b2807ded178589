package sim

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// SweepConfig configures an experiment in which one sweep runs on otherwise idle pilots.
type SweepConfig struct {
	Tasks int
	Slots int           // total slots of all pilots
	Cores int           // slots of each pilot; 0 means 16
	Sites int           // number of sites; 0 means 4, or one per pilot if there are fewer
	Took  time.Duration // mean duration of a task; 0 means a second
	RTT   time.Duration // round-trip time from the launcher to every site; 0 means 100 ms
	Fails float64       // probability that a task fails
	Away  time.Duration // how long the launcher sleeps, starting ten seconds after submission
	Seed  uint64        // seed of all randomness

	// Faults makes pilots die and restart, links break, and messages get lost, duplicated and delayed.
	Faults bool
	Trace  func(Message) // if not nil, receives every message from the submission on
	Log    func(now mono.Instant, text string)
}

// Sweep is the result of [RunSweep].
type Sweep struct {
	Tasks         int            `json:"tasks"`
	Slots         int            `json:"slots"`
	Seed          uint64         `json:"seed"`
	Done          int            `json:"done"`
	Runs          int            `json:"runs"` // task runs; more than Tasks if some ran again
	Outcome       string         `json:"outcome"`
	Seconds       float64        `json:"seconds"`        // virtual time from submission to end
	Busy          float64        `json:"busy"`           // fraction of that time in which the slots ran tasks
	MaxConcurrent int            `json:"max_concurrent"` // most tasks running at once
	Messages      int            `json:"messages"`
	Each          float64        `json:"messages_per_task"` // the job's messages of all kinds sent over links, per task
	Kinds         map[string]int `json:"kinds"`
	Wall          float64        `json:"wall_s"` // real time that the simulation took from submission to end
	Rate          float64        `json:"tasks_per_wall_s"`
	Violations    []string       `json:"violations"`
	Digest        string         `json:"digest"`
}

func (c *SweepConfig) complete() error {
	if c.Cores == 0 {
		c.Cores = 16
	}
	if c.Sites == 0 && c.Cores > 0 {
		c.Sites = min(4, c.pilots())
	}
	if c.Took == 0 {
		c.Took = time.Second
	}
	if c.RTT == 0 {
		c.RTT = 100 * time.Millisecond
	}
	switch {
	case c.Tasks < 1 || c.Tasks > wire.MaxTasks:
		return fmt.Errorf("invalid number of tasks %d: want 1 to %d", c.Tasks, wire.MaxTasks)
	case c.Cores < 1 || c.Cores > wire.MaxSlots || c.Slots < 1 || c.Slots > MaxNodes:
		return fmt.Errorf("invalid number of slots (%d in total, %d per pilot): want 1 to %d in total", c.Slots, c.Cores, MaxNodes)
	case c.Sites < 1 || c.Sites > c.pilots():
		return fmt.Errorf("invalid number of sites %d: want 1 to %d, the number of pilots", c.Sites, c.pilots())
	case c.Took < time.Millisecond || c.Took > 24*time.Hour || c.RTT < time.Millisecond || c.RTT > 10*time.Second:
		return fmt.Errorf("invalid task duration %v or round-trip time %v: want 1ms to 24h, and 1ms to 10s", c.Took, c.RTT)
	}
	return nil
}

func (c *SweepConfig) pilots() int { return (c.Slots + c.Cores - 1) / c.Cores }

// RunSweep runs the experiment on complete nodes. The function clock must return the elapsed real time.
func RunSweep(cfg SweepConfig, clock func() time.Duration) (Sweep, error) {
	if err := cfg.complete(); err != nil {
		return Sweep{}, err
	}

	w := newWorld(worldConfig{Seed: cfg.Seed, Layout: cfg.layout(), Calm: !cfg.Faults && cfg.Away == 0, Lease: 2 * cfg.Away, Log: cfg.Log})
	w.build(5 * time.Second)
	w.watch()
	w.k.Run(mono.At(gangSettle))

	r := Sweep{Tasks: cfg.Tasks, Slots: cfg.Slots, Seed: cfg.Seed, Kinds: make(map[string]int)}
	first := w.k.Now()
	began := mono.At(clock())
	spec := job.Spec{ID: w.jobID(), Want: cfg.Slots, Program: wire.Program{Argv: []string{"app"}, Table: "tasks"},
		Sweep: &sweep.Spec{Tasks: cfg.Tasks}}

	if cfg.Away > 0 {
		spec.Lease = 2 * cfg.Away
		w.k.After(10*time.Second, func() {
			launcher := w.spots[0]
			w.cutSpot(launcher, cfg.Away)
			launcher.paused = w.k.Now().Add(cfg.Away)
		})
	}

	w.onSend = func(_, _ *node, m wire.Message) { r.count(m) }
	w.cfg.Trace = cfg.Trace
	j := w.submit(spec, cfg.Took)
	j.steady = false
	j.fails = cfg.Fails

	ideal := time.Duration(cfg.Tasks/cfg.Slots+1) * cfg.Took
	until := func(end mono.Instant) {
		for w.k.Now() < end && !j.ended && len(w.violations) == 0 {
			w.k.Run(w.k.Now().Add(time.Second))
		}
	}
	if cfg.Faults {
		w.noise = 0.01
		w.planFaults(first.Elapsed(), first.Add(ideal))
		until(first.Add(ideal))
		w.endFaults()
	}
	until(first.Add(4 * ideal).Add(endBound))

	r.Wall = (clock() - began.Elapsed()).Seconds()
	w.checkEnded()
	r.Done = j.sweep.done
	r.Runs = j.sweep.runs
	r.MaxConcurrent = j.sweep.most
	r.Seconds = j.endedAt.Sub(first).Seconds()
	r.Outcome = string(j.end.Outcome)
	r.Busy = j.sweep.busy.Seconds() / (float64(cfg.Slots) * r.Seconds)
	r.Each = float64(r.Messages) / float64(cfg.Tasks)
	r.Rate = float64(cfg.Tasks) / r.Wall
	r.Digest = fmt.Sprintf("%016x", w.k.Digest())

	r.Violations = w.violations
	if r.Violations == nil {
		r.Violations = []string{}
	}
	return r, nil
}

// count counts the messages that the job causes.
func (s *Sweep) count(m wire.Message) {
	switch m.(type) {
	case *wire.Tasks, *wire.TaskReport, *wire.Advert, *wire.Claim, *wire.Hold, *wire.Grant, *wire.Refuse, *wire.Release, *wire.Report, *wire.Ack, *wire.Stop, *wire.Renew, *wire.Closed:
		s.Messages++
		s.Kinds[messageName(m)]++
	}
}

// layout returns a layout of similar sites, each with one hub.
func (c *SweepConfig) layout() layout {
	l := layout{WAN: make([][]time.Duration, c.Sites)}
	left := c.Slots
	for i := range c.Sites {
		l.WAN[i] = make([]time.Duration, c.Sites)
		for k := range c.Sites {
			if k != i {
				l.WAN[i][k] = c.RTT
			}
		}
		s := site{Name: fmt.Sprintf("site%d", i), Hubs: 1, Behind: -1, LAN: 200 * time.Microsecond}
		for n := (c.pilots() + c.Sites - 1 - i) / c.Sites; n > 0; n-- {
			s.Groups = append(s.Groups, group{Count: 1, Offer: offer(uint32(min(c.Cores, left)))})
			left -= min(c.Cores, left)
		}
		l.Sites = append(l.Sites, s)
		l.LauncherRTT = append(l.LauncherRTT, c.RTT)
	}
	return l
}
