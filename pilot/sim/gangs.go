package sim

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// GangsConfig configures an experiment in which many parallel jobs (gangs), each managed by a different
// node, search for slots at once.
type GangsConfig struct {
	Nodes int           // number of one-slot pilots, not counting hubs and the launcher
	Sites int           // number of sites; 0 means about one per 100 pilots, at most 100
	Jobs  int           // number of gangs
	Want  int           // workers per gang
	Runs  time.Duration // how long each worker runs; 0 means a minute
	Seed  uint64        // seed of all randomness

	Trace func(Message) // if not nil, receives every message from the first submission on
	Log   func(now mono.Instant, text string)
}

// Gangs is the result of [RunGangs].
type Gangs struct {
	Nodes      int      `json:"nodes"`
	Jobs       int      `json:"jobs"`
	Want       int      `json:"want"`
	Seed       uint64   `json:"seed"`
	Stuck      int      `json:"stuck"`    // gangs that did not end successfully
	Makespan   float64  `json:"makespan"` // seconds from the first submission to the last end
	Ideal      float64  `json:"ideal"`
	Ratio      float64  `json:"ratio"`      // Makespan divided by Ideal
	Idle       float64  `json:"idle_share"` // core time held or offered for incomplete gangs, relative to that used
	Lost       int      `json:"lost"`       // lost attempts
	Violations []string `json:"violations"`
	Digest     string   `json:"digest"`
}

// RunGangs simulates many parallel jobs on complete nodes. The launcher submits them
// all within one second. The ideal makespan is that of a scheduler with full knowledge and
// no overhead. Such a scheduler runs as many jobs at once as the slots allow, in rounds that each last as
// long as a worker runs.
func RunGangs(cfg GangsConfig) (Gangs, error) {
	one := GangConfig{Nodes: cfg.Nodes, Sites: cfg.Sites, Want: cfg.Want}
	if err := one.validate(); err != nil {
		return Gangs{}, err
	}
	if cfg.Runs == 0 {
		cfg.Runs = time.Minute
	}
	switch {
	case cfg.Jobs < 1 || cfg.Jobs > min(core.MaxJobs, cfg.Nodes):
		return Gangs{}, fmt.Errorf("invalid number of gangs %d: want 1 to %d", cfg.Jobs, min(core.MaxJobs, cfg.Nodes))
	case cfg.Runs < time.Second || cfg.Runs > 24*time.Hour:
		return Gangs{}, fmt.Errorf("invalid worker run time %v: want 1s to 24h", cfg.Runs)
	}

	w := gangWorld(worldConfig{Seed: cfg.Seed, Log: cfg.Log}, cfg.Nodes, one.Sites, nil)
	w.bootHubs()
	w.k.Run(mono.At(gangsWarm))
	w.bootPilots(func(*spot) bool { return false })
	w.watch()
	w.k.Run(mono.At(gangsWarm + gangSettle))

	first := w.k.Now()
	w.cfg.Trace = cfg.Trace
	for range cfg.Jobs {
		w.k.After(w.k.Between(0, time.Second), func() { w.submit(gangSpec(w.world, cfg.Want), cfg.Runs) })
	}

	rounds := (cfg.Jobs + cfg.Nodes/cfg.Want - 1) / (cfg.Nodes / cfg.Want)
	ideal := time.Duration(rounds) * cfg.Runs
	var idle time.Duration
	w.onEvent = func(_ *node, e core.Event) {
		if e, ok := e.(core.JobEnded); ok {
			idle += e.Idle
		}
	}
	for w.k.Run(first.Add(time.Second)); w.k.Now() < first.Add(4*ideal).Add(time.Minute) && w.openJobs() > 0; {
		w.k.Run(w.k.Now().Add(time.Second))
	}

	r := Gangs{Nodes: cfg.Nodes, Jobs: cfg.Jobs, Want: cfg.Want, Seed: cfg.Seed, Ideal: ideal.Seconds(), Digest: fmt.Sprintf("%016x", w.k.Digest())}
	var last time.Duration
	for _, j := range w.jobs {
		r.Lost += j.lost
		if !j.ended || j.end.Exit != 0 {
			r.Stuck++
			continue
		}
		last = max(last, j.endedAt.Sub(first))
	}

	r.Makespan = last.Seconds()
	r.Ratio = r.Makespan / r.Ideal
	r.Idle = idle.Seconds() / (float64(cfg.Jobs*cfg.Want) * cfg.Runs.Seconds())
	r.Violations = w.violations
	if r.Violations == nil {
		r.Violations = []string{}
	}
	return r, nil
}

// gangsWarm is the time allowed for the hubs to connect before pilots start.
const gangsWarm = time.Minute
