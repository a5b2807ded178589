package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Limits of a simulation.
const (
	minNodes = 4
	MaxNodes = 100_000

	nodeLease = 60 * time.Second
	endBound  = 15 * time.Minute // time for all jobs to end after the faults stop
	bootTime  = 6 * time.Second  // time for all nodes to be up after the faults stop
	// manyNodes is the session size above which it takes too long to wait for leases to expire at the end.
	manyNodes = 2000
	leaveTime = 40 * time.Second // time for all nodes to leave, in addition to the lease
)

// Config configures a simulation.
type Config struct {
	Nodes   int    // the launcher, hubs and pilots together
	Seconds int    // virtual duration of jobs and faults, not counting the shutdown
	Seed    uint64 // seed of all randomness

	// Calm disables the faults.
	Calm bool
	// RTT holds the round-trip times between sites, one row per site. An entry of 0 means unknown. If RTT
	// is nil, synthetic sites are generated.
	RTT [][]time.Duration
	// RTTFlags are the flags that Command adds to reproduce RTT.
	RTTFlags string
	// Trace, if not nil, receives every message that a node passes to its transport.
	Trace func(Message)
	// Log, if not nil, receives a human-readable log of the simulation.
	Log func(now mono.Instant, text string)
}

// Job is the result of one job of a simulation.
type Job struct {
	ID      string  `json:"id"`
	Sweep   bool    `json:"sweep,omitempty"` // if set, the counts are of tasks instead of workers
	Want    int     `json:"want"`
	Done    int     `json:"done"`
	Lost    int     `json:"lost"` // lost attempts
	Outcome string  `json:"outcome"`
	Exit    int     `json:"exit"`
	Seconds float64 `json:"seconds"` // virtual time from submission to end
}

// Result is the result of a simulation.
type Result struct {
	Nodes      int      `json:"nodes"`
	Seed       uint64   `json:"seed"`
	Digest     string   `json:"digest"`
	Violations []string `json:"violations"` // at most 20
	Events     uint64   `json:"events"`
	Messages   uint64   `json:"messages"`
	Virtual    float64  `json:"virtual_s"`
	Faults     int      `json:"faults"`
	Jobs       []Job    `json:"jobs"`

	Kinds   map[string]int `json:"kinds"` // messages by kind
	Overlay *Overlay       `json:"-"`     // snapshot taken after the last job ended
}

// Command returns the command line that repeats a simulation.
func (c Config) Command() string {
	s := fmt.Sprintf("go run ./cmd/zorilla-sim run --nodes %d --seconds %d --seed %d", c.Nodes, c.Seconds, c.Seed)
	if c.Calm {
		s += " --calm"
	}
	if c.RTTFlags != "" {
		s += " " + c.RTTFlags
	}
	return s
}

func (c Config) validate() error {
	if c.Nodes < minNodes || c.Nodes > MaxNodes {
		return fmt.Errorf("invalid number of nodes %d: want %d to %d", c.Nodes, minNodes, MaxNodes)
	}
	if c.Seconds < 1 || c.Seconds > 24*3600 {
		return fmt.Errorf("invalid number of seconds %d: want 1 to 86400", c.Seconds)
	}
	return nil
}

// Run runs a simulation.
func Run(cfg Config) (Result, error) {
	if err := cfg.validate(); err != nil {
		return Result{}, err
	}
	r := newRand(cfg.Seed)
	wc := worldConfig{Seed: cfg.Seed, Noise: 0.01, Skew: true, Calm: cfg.Calm, Log: cfg.Log, Trace: cfg.Trace}
	bad := 0.02
	if cfg.Calm {
		wc.Noise = 0
		bad = 0
	}
	wc.Layout = mixedLayout(r, cfg.Nodes, cfg.RTT, bad)
	w := newWorld(wc)
	w.build(5 * time.Second)
	calm := time.Duration(cfg.Seconds) * time.Second
	w.planJobs(calm)
	if !cfg.Calm {
		w.planFaults(5*time.Second, mono.At(calm))
	}
	w.watch()

	w.k.Run(mono.At(calm))
	w.endFaults()
	w.k.Run(mono.At(calm + bootTime))
	for end := calm + endBound; w.k.Now() < mono.At(end) && w.openJobs() > 0 && len(w.violations) == 0; {
		w.k.Run(w.k.Now().Add(time.Second))
	}
	w.checkEnded()
	picture := w.picture()
	w.finish()
	result := w.result()
	result.Overlay = picture
	return result, nil
}

// finish ends the session, either by having the launcher retire all nodes or by killing the launcher. It
// then checks that no node is left.
func (w *world) finish() {
	if len(w.violations) > 0 {
		return
	}
	w.over = true
	launcher := w.launcher()

	if len(w.spots) > manyNodes || w.k.Chance(0.5) {
		w.logf("the launcher retires all nodes")
		var notified []*node
		for _, s := range w.spots[1:] {
			if n := s.node; n != nil && n.alive {
				// If another pilot relays for this pilot, the relay may leave before it forwards the
				// message. This pilot then leaves only when its lease expires.
				if hops, _ := w.findRoute(n, launcher); hops != nil {
					next := hops[0].link.end[1-hops[0].dir].spot
					if s.role == wire.RoleHub || next.role != wire.RolePilot {
						notified = append(notified, n)
					}
				}
			}
		}
		w.input(launcher, func(n *node) { n.core.Retire(w.local(n), "", wire.Reason{Code: wire.ReasonRunOver}) })
		w.await(notified, leaveTime)
	}

	if launcher.alive {
		w.crash(launcher, false)
	}
	var all []*node
	for _, s := range w.spots[1:] {
		all = append(all, s.node)
	}
	w.await(all, cmp.Or(w.cfg.Lease, nodeLease)+leaveTime)
}

// await waits up to d for the nodes to end, and records a violation for each one that does not.
func (w *world) await(nodes []*node, d time.Duration) {
	alive := func(n *node) bool { return n != nil && n.alive }
	for end := w.k.Now().Add(d); w.k.Now() < end && slices.ContainsFunc(nodes, alive); {
		w.k.Run(min(end, w.k.Now().Add(time.Second)))
	}
	w.checkGone(nodes)
}

func (w *world) result() Result {
	r := Result{Nodes: len(w.spots), Seed: w.cfg.Seed, Digest: fmt.Sprintf("%016x", w.k.Digest()),
		Violations: w.violations, Events: w.k.Events(), Messages: w.net.sent, Virtual: w.k.Now().Elapsed().Seconds(), Faults: w.faults, Kinds: w.traffic.byKind()}
	if r.Violations == nil {
		r.Violations = []string{}
	}
	for _, j := range w.jobs {
		out := Job{ID: j.spec.ID.Short(), Want: j.spec.Want, Done: len(j.done), Lost: j.lost, Outcome: "orphaned"}
		if j.sweep != nil {
			out.Sweep = true
			out.Want = len(j.sweep.tasks)
			out.Done = j.sweep.done
		}
		if j.ended {
			out.Outcome = string(j.end.Outcome)
			out.Exit = j.end.Exit
			out.Seconds = j.endedAt.Sub(j.submitted).Seconds()
		}
		r.Jobs = append(r.Jobs, out)
	}
	return r
}

// planJobs submits several jobs: most from the launcher, some from a pilot.
func (w *world) planJobs(calm time.Duration) {
	k := w.k
	pilots := len(w.spots) - 1 - w.hubs
	slots := 0
	for _, s := range w.spots {
		slots += int(s.offer.Slots)
	}

	n := 3 + k.Rand().IntN(4)
	for i := range n {
		want := 1 + k.Rand().IntN(max(1, min(slots/3, pilots)))
		spec := job.Spec{Want: want, Min: 1 + k.Rand().IntN(want), OnFailure: job.Replace,
			Lease: k.Between(15*time.Second, 30*time.Second), GangWait: k.Between(20*time.Second, 60*time.Second)}
		spec.ID = w.jobID()

		if k.Chance(0.3) {
			spec.Needs.Cores = 2
		}
		if k.Chance(0.5) {
			spec.Retries = 2
		}
		switch {
		case k.Chance(0.1):
			spec.OnFailure = job.Ignore
		case k.Chance(0.05):
			spec.OnFailure = job.Cancel
		}

		spec.Program = wire.Program{Argv: []string{"app"}, Root: wire.Digest{1, byte(i)}}
		if k.Chance(0.3) {
			spec.Program.Root = wire.Digest{}
		}

		runs := k.Between(time.Second, min(40*time.Second, calm/3)+2*time.Second)
		if k.Chance(0.3) {
			spec.Sweep = &sweep.Spec{Tasks: 1 + k.Rand().IntN(20*want), Retries: spec.Retries, Inputs: k.Chance(0.3)}
			spec.Program.Table = "tasks"
			runs /= 10
		}

		j := newJobState(spec, runs)
		if k.Chance(0.3) {
			j.fails = 0.02
		}
		w.jobs = append(w.jobs, j)
		w.jobOf[spec.ID] = j

		at := mono.At(k.Between(0, calm/3))
		j.primary = w.launcher()
		k.At(at, func() { w.lead(j) })

		switch {
		case i == 1 && k.Chance(0.3): // the job reaches a limit while the workers run
			j.runTime = time.Hour
			k.At(at.Add(k.Between(20*time.Second, 60*time.Second)), func() {
				w.input(j.primary, func(n *node) { n.core.Cancel(w.local(n), spec.ID, job.Limit, false) })
			})
		case i == n-1 && k.Chance(0.5): // the job is cancelled
			j.runTime = 10 * time.Minute
			k.At(at.Add(k.Between(10*time.Second, 60*time.Second)), func() {
				w.input(j.primary, func(n *node) { n.core.Cancel(w.local(n), spec.ID, job.Interrupted, k.Chance(0.5)) })
			})
		}
	}
}
