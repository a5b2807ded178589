package sim

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// GuestsConfig configures an experiment in which one sweep runs on guests that come and go.
//
// Each guest is a site of its own, and connects only to the public hubs. Its stay has an exponential
// distribution, and ends in one of three equally likely ways: its owner types Ctrl-C, it vanishes without
// closing its connections, or it sleeps. A new guest replaces it in the first two cases. The user's own
// site has the hubs and one pilot.
type GuestsConfig struct {
	Guests int           // number of guests at a time, including those that sleep
	Cores  int           // slots of each guest
	Tasks  int           // number of tasks
	Took   time.Duration // mean duration of a task
	Stay   time.Duration // median time until a guest leaves or sleeps
	Seed   uint64        // seed of all randomness

	Log func(now mono.Instant, text string)
}

// Guests is the result of [RunGuests].
type Guests struct {
	Seed     uint64  `json:"seed"`
	Joined   int     `json:"joined"` // number of different guests
	Left     int     `json:"left"`   // stays that ended with Ctrl-C
	Vanished int     `json:"vanished"`
	Slept    int     `json:"slept"`
	Tasks    int     `json:"tasks"`
	Done     int     `json:"done"`
	Runs     int     `json:"runs"` // task runs; more than Tasks if some ran again
	Outcome  string  `json:"outcome"`
	Seconds  float64 `json:"seconds"` // virtual time from submission to end

	// Efficiency is the time of the task runs at guests whose results were accepted, divided by the time
	// for which the slots of guests were present. A guest is present from its start until it exits,
	// vanishes or sleeps.
	Efficiency float64 `json:"efficiency"`

	Violations []string `json:"violations"`
	Digest     string   `json:"digest"`
}

const (
	publicHubs  = 2
	maxGuests   = 4096
	joinTime    = 2 * time.Second // longest time from a guest's departure to the start of its replacement
	minSleep    = 5 * time.Second
	maxSleep    = 5 * time.Minute
	ctrlCPeriod = 5 * time.Second // time in which a guest hands its tasks back after Ctrl-C
)

func (c *GuestsConfig) validate() error {
	switch {
	case c.Guests < 1 || c.Guests > maxGuests || c.Cores < 1 || c.Cores > 16:
		return fmt.Errorf("invalid number of guests %d or of their cores %d: want 1 to %d, and 1 to 16", c.Guests, c.Cores, maxGuests)
	case c.Took < time.Second || c.Stay < c.Took || c.Stay > 24*time.Hour:
		return fmt.Errorf("invalid task duration %v or stay %v: want at least 1s, and a stay from that to 24h", c.Took, c.Stay)
	}
	return c.sweep().Validate()
}

func (c *GuestsConfig) sweep() *sweep.Spec {
	return &sweep.Spec{Tasks: c.Tasks, OwnSites: true, AwaitRecord: true}
}

// A crowd is the guests of a world.
type crowd struct {
	w      *world
	cfg    GuestsConfig
	result Guests

	present  int          // guests that are running and awake
	counted  mono.Instant // slotTime covers the time up to here
	slotTime time.Duration
	useful   time.Duration
}

// RunGuests runs the experiment on complete nodes.
func RunGuests(cfg GuestsConfig) (Guests, error) {
	if err := cfg.validate(); err != nil {
		return Guests{}, err
	}
	own := site{Name: "own", Hubs: publicHubs, Reach: open, Behind: -1, LAN: 200 * time.Microsecond}
	own.Groups = []group{{Count: 1, Offer: offer(1)}}
	w := newWorld(worldConfig{Seed: cfg.Seed, Layout: layout{Sites: []site{own}}, Lease: job.DefaultLease, Log: cfg.Log})
	c := &crowd{w: w, cfg: cfg, result: Guests{Seed: cfg.Seed, Tasks: cfg.Tasks}}
	w.onEvent = c.event
	w.build(time.Second)
	for range cfg.Guests {
		w.k.At(mono.At(w.k.Between(2*time.Second, gangSettle/2)), c.invite)
	}
	w.watch()
	w.k.Run(mono.At(gangSettle))

	first := w.k.Now()
	c.count(0)
	c.slotTime = 0
	j := w.submit(job.Spec{
		ID:      w.jobID(),
		Want:    min(cfg.Tasks, 65_536), // as the launcher sets it
		Needs:   wire.Requirements{Guests: true},
		Program: wire.Program{Argv: []string{"app"}, Table: "tasks"},
		Sweep:   cfg.sweep(),
	}, cfg.Took)
	j.steady = false
	ideal := time.Duration(cfg.Tasks/(cfg.Guests*cfg.Cores)+1) * cfg.Took
	for w.k.Now() < first.Add(4*ideal).Add(endBound) && !j.ended && len(w.violations) == 0 {
		w.k.Run(w.k.Now().Add(time.Second))
	}
	c.count(0)
	w.checkEnded()

	r := c.result
	r.Done = j.sweep.done
	r.Runs = j.sweep.runs
	r.Outcome = string(j.end.Outcome)
	r.Seconds = cmp.Or(j.endedAt, w.k.Now()).Sub(first).Seconds()
	r.Efficiency = float64(c.useful) / float64(c.slotTime)
	r.Violations = append([]string{}, w.violations...)
	r.Digest = fmt.Sprintf("%016x", w.k.Digest())
	return r, nil
}

// count adds the slot time up to now, and then changes the number of present guests.
func (c *crowd) count(change int) {
	now := c.w.k.Now()
	c.slotTime += time.Duration(c.present*c.cfg.Cores) * now.Sub(c.counted)
	c.counted = now
	c.present += change
}

func (c *crowd) event(_ *node, e core.Event) {
	done, ok := e.(core.TasksDone)
	if !ok || !wire.IsGuest(done.Peer.Site) {
		return
	}
	for _, t := range done.Bundle.Ended {
		c.useful += t.Took
	}
}

// invite adds the site and the machine of a new guest, and starts the guest.
func (c *crowd) invite() {
	w := c.w
	c.result.Joined++
	at := &siteState{
		index: len(w.sites),
		name:  wire.GuestSite(c.result.Joined),
		rtt:   []time.Duration{w.k.Between(10*time.Millisecond, 150*time.Millisecond)},
	}
	w.sites = append(w.sites, at)
	s := w.addSpot(wire.RolePilot, at, closed)
	s.offer = offer(uint32(c.cfg.Cores))
	s.parents = w.sites[0].hubs
	c.stay(s)
}

// stay starts a node on the guest's machine s unless one is running, and schedules the end of the stay.
func (c *crowd) stay(s *spot) {
	k := c.w.k
	c.w.boot(s)
	c.count(+1)
	length := time.Duration(k.Rand().ExpFloat64() / math.Ln2 * float64(c.cfg.Stay))
	ends := []func(*spot){c.leave, c.vanish, c.sleep}
	end := ends[k.Rand().IntN(len(ends))]
	k.After(length, func() { end(s) })
}

func (c *crowd) leave(s *spot) {
	w := c.w
	c.result.Left++
	w.input(s.node, func(n *node) { n.core.DrainBy(w.local(n), wire.Reason{Code: wire.ReasonDrained}, 0, ctrlCPeriod) })
	c.replaceAfterExit(s)
}

func (c *crowd) vanish(s *spot) {
	c.result.Vanished++
	c.w.crash(s.node, true)
	c.replaceAfterExit(s)
}

func (c *crowd) replaceAfterExit(s *spot) {
	k := c.w.k
	if s.node.alive {
		k.After(resetTime, func() { c.replaceAfterExit(s) })
		return
	}
	c.count(-1)
	k.After(k.Between(0, joinTime), c.invite)
}

// sleep suspends a guest with its tasks. If the session declares it dead meanwhile, the guest joins again
// as a new node of the same site.
func (c *crowd) sleep(s *spot) {
	w := c.w
	c.result.Slept++
	c.count(-1)
	length := time.Duration(float64(minSleep) * math.Pow(float64(maxSleep/minSleep), w.k.Rand().Float64()))
	w.cutSpot(s, length)
	s.paused = w.k.Now().Add(length)
	s.wakesAt = s.paused
	s.slept += length
	w.k.After(length, func() {
		if s.node.declaredDead {
			w.crash(s.node, false)
		}
		c.stay(s)
	})
}
