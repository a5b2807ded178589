package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/sim"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// worldConfig describes a simulated session.
type worldConfig struct {
	TakeTurns bool // see [core.Config]

	Seed   uint64
	Layout layout
	Noise  float64       // probability of message loss; duplicates are as likely, delays three times
	Skew   bool          // every node's clock has its own origin and speed
	Calm   bool          // no faults are injected, so the checks are stricter
	Lease  time.Duration // lease of every node; 0 means nodeLease
	Alone  time.Duration // how long workers run without their launcher; set only by [RunNight]
	Log    func(now mono.Instant, text string)
	Trace  func(Message)

	// ReliableTransfers limits the noise to messages. Otherwise it also makes some file transfers fail, which
	// can make a job fail.
	ReliableTransfers bool

	// ResultsWait is that of [core.Config]. A simulated node has no disk, so its results end when it leaves.
	ResultsWait time.Duration
}

// world is a simulated session: machines at sites, the nodes on them, and the links between the nodes.
type world struct {
	cfg   worldConfig
	k     *sim.Kernel
	sites []*siteState // the layout's sites, followed by the launcher's
	spots []*spot      // all machines, in this order: the launcher's, the hubs', the pilots'
	hubs  int          // number of hub machines
	byID  map[wire.NodeID]*node
	ids   uint64
	noise float64
	over  bool // the session is ending
	net   netState
	codec uint64 // one in this many messages is encoded and decoded

	jobs       []*jobState
	jobOf      map[wire.JobID]*jobState
	checks     int // number of periodic checks so far
	faults     int
	deaths     int // reports of the death of a node that had not left
	traffic    traffic
	violations []string
	session    *Session // if nil, workers run no program and only take time
	onSend     func(n, to *node, m wire.Message)
	tamper     func(to *node, m wire.Message) wire.Message // if not nil, returns the message that arrives in place of m
	onEffects  func(n *node, fx *core.Effects)
	onEvent    func(n *node, e core.Event)
}

// siteState is the current state of a site.
type siteState struct {
	index  int
	name   string
	lan    time.Duration // round-trip time within the site
	rtt    []time.Duration
	hubs   []*spot
	pilots int  // number of pilot machines
	cut    bool // all traffic into and out of the site is blocked
	group  int  // sites of different groups do not reach each other
}

// spot is a simulated machine. It runs one node at a time.
type spot struct {
	index   int
	role    wire.Role
	number  int // index among the site's machines with the same role
	site    *siteState
	reach   reach
	parents []*spot // machines that this machine's nodes dial
	cut     bool    // all traffic into and out of the machine is blocked
	slow    bool    // everything on the machine is delayed
	bad     bool    // workers fail to start here
	offer   wire.Offer
	origin  time.Duration // clock reading at virtual time 0
	drift   time.Duration // clock drift in nanoseconds per millisecond
	paused  mono.Instant  // the machine is paused until this time
	slept   time.Duration // total time of sleep, in which the machine's tasks do not advance
	wakesAt mono.Instant  // end of the latest sleep
	trouble mono.Instant  // last time at which a fault made the machine hard to reach
	node    *node
}

// node is one launcher, hub or pilot process on a simulated machine, with its simulated environment.
type node struct {
	w      *world
	id     wire.NodeID
	key    uint64 // signing key
	spot   *spot
	core   *machine
	alive  bool
	killed bool // the process has ended, and its machine has closed its connections
	leaves bool // the node has announced that it is leaving
	links  map[wire.NodeID]*link
	order  []*link                     // the values of links, oldest first
	calls  map[wire.NodeID][]core.Send // messages queued for links that are being set up
	tickAt mono.Instant                // time of the next scheduled Tick; 0 means none
	dials  int                         // direct connections that the node is trying to make
	routes routes
	shell

	misjudged    bool // some node has had a valid reason to report the node as dead
	declaredDead bool // the launcher has reported the node as dead
}

// machine is a core node together with its role.
type machine struct {
	*core.Node
	role wire.Role
}

// jobState is the state of a job as the invariant checks record it.
type jobState struct {
	spec      job.Spec
	primary   *node
	runTime   time.Duration // how long a worker runs
	steady    bool          // all workers run for exactly runTime
	fails     float64       // probability that the program fails
	submitted mono.Instant
	started   map[wire.Attempt]wire.NodeID
	newest    map[uint32]uint32
	granted   map[uint32]wire.NodeID // the node that currently holds each rank
	grants    []mono.Instant
	done      map[uint32]bool
	saved     map[uint32]wire.Digest // by rank, the files saved by attempts that were asked to stop
	sites     map[uint32]string      // site of each rank's newest attempt
	lost      int
	ended     bool
	endedAt   mono.Instant
	end       core.JobEnded
	orphaned  mono.Instant // when the job's primary died; 0 if it is alive
	sweep     *sweepState  // nil unless the job is a sweep
}

func newJobState(spec job.Spec, runs time.Duration) *jobState {
	var s *sweepState
	if spec.Sweep != nil {
		s = &sweepState{tasks: make([]taskState, spec.Sweep.Tasks), took: runs}
	}
	return &jobState{spec: spec, runTime: runs, sweep: s, started: make(map[wire.Attempt]wire.NodeID),
		newest: make(map[uint32]uint32), granted: make(map[uint32]wire.NodeID), done: make(map[uint32]bool), saved: make(map[uint32]wire.Digest), sites: make(map[uint32]string)}
}

// newWorld creates the sites and machines of a world, but starts no nodes. The layout must be valid.
func newWorld(cfg worldConfig) *world {
	w := &world{cfg: cfg, k: sim.New(cfg.Seed), byID: make(map[wire.NodeID]*node), jobOf: make(map[wire.JobID]*jobState), noise: cfg.Noise}
	l := cfg.Layout
	l.complete()

	for i, s := range l.Sites {
		rtt := append(append([]time.Duration(nil), l.WAN[i]...), l.LauncherRTT[i])
		w.sites = append(w.sites, &siteState{index: i, name: s.Name, lan: s.LAN, rtt: rtt})
	}
	launcherSite := &siteState{index: len(l.Sites), name: "home", rtt: append([]time.Duration(nil), l.LauncherRTT...)}
	w.sites = append(w.sites, launcherSite)

	launcher := w.addSpot(wire.RoleLauncher, launcherSite, closed)
	for i, s := range l.Sites {
		for range s.Hubs {
			h := w.addSpot(wire.RoleHub, w.sites[i], s.Reach)
			w.sites[i].hubs = append(w.sites[i].hubs, h)
			h.parents = []*spot{launcher}
			if s.Behind >= 0 {
				h.parents = w.sites[s.Behind].hubs
			}
			w.hubs++
		}
	}

	for i, s := range l.Sites {
		for _, g := range s.Groups {
			for range g.Count {
				p := w.addSpot(wire.RolePilot, w.sites[i], g.Reach)
				p.offer = g.Offer
				p.bad = g.Bad
				p.parents = w.sites[i].hubs
			}
		}
	}

	w.codec = 7
	if len(w.spots) > 1000 {
		w.codec = 61
	}
	return w
}

func (w *world) addSpot(role wire.Role, at *siteState, r reach) *spot {
	s := &spot{index: len(w.spots), role: role, site: at, reach: r}
	if role == wire.RolePilot {
		s.number = at.pilots
		at.pilots++
	} else {
		s.number = len(at.hubs)
	}
	if w.cfg.Skew {
		s.origin = w.k.Between(time.Second, 1000*time.Hour)
		s.drift = time.Duration(w.k.Rand().IntN(201) - 100)
	}
	w.spots = append(w.spots, s)
	return s
}

// build boots the launcher at once, and all other nodes at random times up to within.
func (w *world) build(within time.Duration) {
	w.boot(w.spots[0])
	for _, s := range w.spots[1:] {
		w.k.At(mono.At(w.k.Between(0, within)), func() { w.boot(s) })
	}
}

// boot starts a node on machine s, unless one is running there or the session has ended.
func (w *world) boot(s *spot) {
	if w.over || (s.node != nil && s.node.alive) {
		return
	}
	w.ids++
	n := &node{w: w, spot: s, alive: true, key: w.k.Rand().Uint64(), links: make(map[wire.NodeID]*link)}
	binary.BigEndian.PutUint64(n.id[:], w.k.Rand().Uint64())
	binary.BigEndian.PutUint64(n.id[8:], w.ids)
	n.shell.init(int(s.offer.Slots))
	n.core = &machine{core.New(w.coreConfig(n), w.local(n)), s.role}
	s.node = n
	w.byID[n.id] = n
	w.settle(n)
	for _, p := range s.parents {
		w.dialParent(n, p)
	}
}

func (w *world) coreConfig(n *node) core.Config {
	s := n.spot
	return core.Config{Config: member.Config{ID: n.id, Role: s.role, Site: s.site.name, Name: s.name(), Offer: s.offer, Platform: "linux/amd64", Lease: cmp.Or(w.cfg.Lease, nodeLease), Alone: w.cfg.Alone, Job: w.queueJob(s), Sign: n.sign, Verify: verifier{w}, Epoch: -int64(s.origin / time.Second), Seed: w.k.Rand().Uint64()}, Idle: core.Forever, TakeTurns: w.cfg.TakeTurns, ResultsWait: w.cfg.ResultsWait}
}

func (n *node) peer() wire.Peer {
	return wire.Peer{ID: n.id, Role: n.spot.role, Site: n.spot.site.name}
}

// launcher returns the launcher's node.
func (w *world) launcher() *node { return w.spots[0].node }

// pilots returns the live pilots, in the order of their machines.
func (w *world) pilots() []*node { return live(w.spots[1+w.hubs:]) }

func live(spots []*spot) []*node {
	var list []*node
	for _, s := range spots {
		if s.node != nil && s.node.alive {
			list = append(list, s.node)
		}
	}
	return list
}

// submit submits a new job at the launcher. Each worker runs for the duration runs.
func (w *world) submit(spec job.Spec, runs time.Duration) *jobState {
	j := newJobState(spec, runs)
	j.steady = true
	w.jobs = append(w.jobs, j)
	w.jobOf[spec.ID] = j
	w.lead(j)
	return j
}

// lead submits a registered job at the launcher.
func (w *world) lead(j *jobState) {
	j.primary = w.launcher()
	j.submitted = w.k.Now()
	w.logf("job %s: %d workers (at least %d), lease %v", j.spec.ID.Short(), j.spec.Want, j.spec.Min, j.spec.Lease)
	spec := j.spec
	w.input(j.primary, func(n *node) {
		if err := n.core.Submit(w.local(n), spec); err != nil {
			w.violate("submit: %v", err)
		}
	})
}

// jobID returns a random job ID.
func (w *world) jobID() (id wire.JobID) {
	for i := range id {
		id[i] = byte(w.k.Rand().Uint32())
	}
	return id
}

func (w *world) logf(format string, args ...any) {
	if w.cfg.Log != nil {
		w.cfg.Log(w.k.Now(), fmt.Sprintf(format, args...))
	}
}

// input calls f to pass an input to a node, and then carries out the actions that the node requests. If
// the machine is paused, the call is deferred until it resumes.
func (w *world) input(n *node, f func(*node)) {
	if !n.alive {
		return
	}
	if to := n.spot.paused; to > w.k.Now() {
		w.k.At(to, func() { w.input(n, f) })
		return
	}
	f(n)
	w.settle(n)
}

// settle carries out the actions that a node has requested, and schedules its next Tick.
func (w *world) settle(n *node) {
	w.apply(n, n.core.Ready())
	if !n.alive {
		return
	}
	next := n.core.Next()
	if next <= w.local(n) {
		// If a Tick is already overdue, an input that the node ignored leaves it overdue. That is no
		// violation.
		if n.tickAt == 0 {
			w.violate("node %s schedules its next Tick in the past", n.id.Short())
		}
		return
	}
	at := w.global(n, next)
	if n.spot.slow {
		at = at.Add(w.k.Between(0, time.Second))
	}
	w.tickAt(n, at)
}

// tickAt ensures that a node ticks no later than at. If a Tick is scheduled too early, Happen reschedules
// it.
func (w *world) tickAt(n *node, at mono.Instant) {
	if n.tickAt != 0 && n.tickAt <= at {
		return
	}
	n.tickAt = at
	w.k.Plan(at, n)
}

// Happen runs the node's Tick if it is due.
func (n *node) Happen() {
	w := n.w
	now := w.k.Now()
	if !n.alive || n.tickAt != now {
		return
	}
	n.tickAt = 0
	if to := n.spot.paused; to > now {
		w.tickAt(n, to)
		return
	}
	local := w.local(n)
	if next := n.core.Next(); next > local {
		w.tickAt(n, w.global(n, next))
		return
	}
	n.core.Tick(local)
	w.settle(n)
}

// local returns the current reading of a node's clock.
func (w *world) local(n *node) mono.Instant { return n.spot.local(w.k.Now().Elapsed()) }

func (s *spot) local(t time.Duration) mono.Instant {
	return mono.At(s.origin + t + t/time.Millisecond*s.drift)
}

// awake returns how long the machine has not slept up to the time now.
func (s *spot) awake(now mono.Instant) mono.Instant { return max(now, s.wakesAt).Add(-s.slept) }

// global returns the earliest virtual time at which a node's clock reads at least local.
func (w *world) global(n *node, local mono.Instant) mono.Instant {
	s := n.spot
	if s.drift == 0 {
		return max(local.Add(-s.origin), w.k.Now())
	}
	t := local.Add(-s.origin).Elapsed()
	t = max(mono.At(t-t/(time.Millisecond+s.drift)*s.drift), w.k.Now()).Elapsed()
	for {
		short := local.Sub(s.local(t))
		if short <= 0 {
			return mono.At(t)
		}
		t += short
	}
}

// rttSpots returns the true round-trip time of the direct path between two machines.
func (w *world) rttSpots(a, b *spot) time.Duration {
	switch {
	case a == b:
		return 0
	case a.site == b.site:
		return a.site.lan
	case b.site.index >= len(a.site.rtt): // the site of a guest has the only record of its round-trip time
		return b.site.rtt[a.site.index]
	}
	return a.site.rtt[b.site.index]
}
