package sim

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// GangConfig configures an experiment in which one parallel job (a gang) searches for slots in a session
// with few free slots.
type GangConfig struct {
	Nodes int    // number of one-slot pilots, not counting hubs and the launcher
	Sites int    // number of sites; 0 means about one per 100 pilots, at most 100
	Free  int    // pilots whose slot is free; the other slots are used by their owners
	Want  int    // workers of the gang
	Seed  uint64 // seed of all randomness

	// Age is the time from the launcher's start to the submission, at least [MinGangAge]. 0 means that minimum.
	Age time.Duration
	// Away suspends the launcher after the submission, and only then starts the pilots. A hub then takes over, and
	// searches for the slots.
	Away bool
	// NoCoordinates makes the network erase the coordinates from the tables of free slots on their way to the
	// primary. The primary then knows only the distances that hubs have measured.
	NoCoordinates bool
	// RTT holds the true round-trip times between locations. Each site gets a random location. If RTT is
	// nil, synthetic times are used.
	RTT [][]time.Duration
	// Trace, if not nil, receives every message from the submission on.
	Trace func(Message)
	// Log, if not nil, receives a human-readable log of the simulation.
	Log func(now mono.Instant, text string)
}

// MinGangAge is the age of the youngest session in which a gang experiment submits its job.
const MinGangAge = 5 * time.Second

// Times of a gang experiment.
const (
	hubsStart     = time.Second      // the hubs start within this time after the launcher
	pilotsStart   = 2 * time.Second  // the pilots start within this time after each other
	gangSettle    = 15 * time.Second // in an older session, the pilots start this long before the submission
	gangAppointed = 2 * time.Second  // the hubs have their mandates this long after the submission
	gangLimit     = 5 * time.Minute
	gangAfter     = 5 * time.Second // messages are counted this long after the last grant
)

// Gang is the result of a gang experiment.
type Gang struct {
	Nodes      int            `json:"nodes"`
	Sites      int            `json:"sites"`
	Free       int            `json:"free"`
	Want       int            `json:"want"`
	Seed       uint64         `json:"seed"`
	Age        float64        `json:"age"` // virtual seconds from the start of the session to the submission
	Granted    int            `json:"granted"`
	Messages   int            `json:"messages"` // messages sent, not counting forwarded copies
	Kinds      map[string]int `json:"kinds"`    // the count in Messages, split by message kind
	Fanout     int            `json:"fanout"`   // copies of the job's adverts that hubs forwarded
	Seconds    float64        `json:"seconds"`  // virtual seconds from submission until the last worker gets its slot
	MeanRTT    float64        `json:"mean_rtt_ms"`
	BestRTT    float64        `json:"best_rtt_ms"`
	Ratio      float64        `json:"mean_rtt_ratio"`
	Violations []string       `json:"violations"`
	Digest     string         `json:"digest"`
}

func (c *GangConfig) validate() error {
	if c.Sites == 0 {
		c.Sites = min(max(1, c.Nodes/100), 100)
		if c.RTT != nil {
			c.Sites = min(c.Sites, len(c.RTT))
		}
	}
	c.Age = cmp.Or(c.Age, MinGangAge)

	switch {
	case c.Age < MinGangAge || c.Age > time.Hour:
		return fmt.Errorf("invalid age of the session %v: want %v to 1h", c.Age, MinGangAge)
	case c.Nodes < 1 || c.Nodes > MaxNodes/2:
		return fmt.Errorf("invalid number of nodes %d: want 1 to %d", c.Nodes, MaxNodes/2)
	case c.Sites < 1 || c.Sites > c.Nodes || c.Sites > maxGangSites:
		return fmt.Errorf("invalid number of sites %d for %d nodes: want at least one node per site, and at most %d sites", c.Sites, c.Nodes, maxGangSites)
	case c.Away && c.Sites > wire.MaxMandateSites:
		return fmt.Errorf("cannot leave a gang to %d sites: a mandate lists at most %d", c.Sites, wire.MaxMandateSites)
	case c.RTT != nil && c.Sites > len(c.RTT):
		return fmt.Errorf("cannot place %d sites on a matrix of %d locations", c.Sites, len(c.RTT))
	case c.Free < 0 || c.Free > c.Nodes:
		return fmt.Errorf("invalid number of free nodes %d: want 0 to %d", c.Free, c.Nodes)
	case c.Want < 1 || c.Want > c.Nodes:
		return fmt.Errorf("invalid gang size %d: want 1 to %d", c.Want, c.Nodes)
	}
	return nil
}

const maxGangSites = 2000

// RunGang runs a gang experiment on complete nodes. The launcher starts, then the hubs, then the pilots,
// and the gang is submitted when the session has the configured age.
func RunGang(cfg GangConfig) (Gang, error) {
	if err := cfg.validate(); err != nil {
		return Gang{}, err
	}
	w := gangWorld(worldConfig{Seed: cfg.Seed, Log: cfg.Log}, cfg.Nodes, cfg.Sites, cfg.RTT)
	if cfg.NoCoordinates {
		w.tamper = func(to *node, m wire.Message) wire.Message {
			if to.spot.role != wire.RoleLauncher && !cfg.Away {
				return m
			}
			return w.withoutCoordinates(m)
		}
	}

	w.bootHubs()
	w.k.Run(mono.At(max(hubsStart, cfg.Age-gangSettle)))
	idle := make(map[*spot]bool)
	for _, i := range w.k.Rand().Perm(cfg.Nodes)[:cfg.Free] {
		idle[w.spots[1+w.hubs+i]] = true
	}
	bootPilots := func() { w.bootPilots(func(s *spot) bool { return !idle[s] }) }
	if !cfg.Away {
		bootPilots()
	}
	w.k.Run(mono.At(cfg.Age))

	g := Gang{Nodes: cfg.Nodes, Sites: cfg.Sites, Free: cfg.Free, Want: cfg.Want, Seed: cfg.Seed, Age: cfg.Age.Seconds(), Kinds: make(map[string]int)}
	spec := gangSpec(w.world, cfg.Want)
	w.onSend = func(n, _ *node, m wire.Message) { g.count(n.id, m, spec.ID) }
	w.cfg.Trace = cfg.Trace
	if cfg.Away {
		spec.Managers = func(string) job.Terms { return job.Terms{Lease: time.Hour, Queue: true} }
	}
	j := w.submit(spec, time.Hour)
	if cfg.Away {
		w.k.Run(w.k.Now().Add(gangAppointed))
		w.sleep(time.Hour)
		bootPilots()
	}

	for end := w.k.Now().Add(gangLimit); w.k.Now() < end && len(j.granted) < cfg.Want; {
		w.k.Run(w.k.Now().Add(time.Second))
	}
	w.k.Run(w.k.Now().Add(gangAfter))
	g.Granted = len(j.granted)
	if len(j.grants) > 0 {
		g.Seconds = j.grants[len(j.grants)-1].Sub(j.submitted).Seconds()
	}
	if g.Granted == cfg.Want {
		g.judge(w, j, idle)
	}
	g.Digest = fmt.Sprintf("%016x", w.k.Digest())
	g.Violations = w.violations
	if g.Violations == nil {
		g.Violations = []string{}
	}
	return g, nil
}

// gangSpec returns the specification of a parallel job with want workers.
func gangSpec(w *world, want int) job.Spec {
	return job.Spec{ID: w.jobID(), Want: want, Program: wire.Program{Argv: []string{"app"}}}
}

// count counts a message of the gang's search for slots.
func (g *Gang) count(from wire.NodeID, m wire.Message, id wire.JobID) {
	switch m := m.(type) {
	case *wire.Advert:
		if m.Primary != from {
			g.Fanout++
			return
		}
	case *wire.Claim, *wire.Hold, *wire.Grant, *wire.Refuse, *wire.Release, *wire.Find, *wire.Found: // these messages are counted below
	default:
		return
	}
	g.Messages++
	g.Kinds[messageName(m)]++
}

// gangWorld returns a session of similar sites, placed at random locations of the matrix rtt.
func gangWorld(cfg worldConfig, nodes, sites int, rtt [][]time.Duration) *gangs {
	r := rand.New(rand.NewPCG(cfg.Seed, 1))
	if rtt == nil {
		rtt = synthetic(r, sites)
	}
	rows := r.Perm(len(rtt))[:sites]

	l := layout{WAN: make([][]time.Duration, sites)}
	for i, a := range rows {
		l.WAN[i] = make([]time.Duration, sites)
		for j, b := range rows {
			l.WAN[i][j] = rtt[a][b]
		}
		count := nodes / sites
		if i < nodes%sites {
			count++
		}
		l.Sites = append(l.Sites, site{Name: fmt.Sprintf("site%d", i), Hubs: 1, Behind: -1,
			LAN:    time.Duration(100+r.IntN(400)) * time.Microsecond,
			Groups: []group{{Count: count, Offer: offer(1)}}})
		l.LauncherRTT = append(l.LauncherRTT, time.Duration(4+r.IntN(120))*time.Millisecond)
	}

	cfg.Layout = l
	cfg.Calm = true
	return &gangs{newWorld(cfg)}
}

// gangs is a simulated session for experiments with parallel jobs (gangs).
type gangs struct{ *world }

// bootHubs boots the launcher at once, and the hubs within hubsStart.
func (g *gangs) bootHubs() {
	g.boot(g.spots[0])
	for _, s := range g.spots[1 : 1+g.hubs] {
		g.k.After(g.k.Between(0, hubsStart), func() { g.boot(s) })
	}
}

// withoutCoordinates returns m as it would be if hubs had no coordinates in their tables of free slots.
func (g *gangs) withoutCoordinates(m wire.Message) wire.Message {
	erase := func(rows []wire.Row) []wire.Row {
		rows = slices.Clone(rows)
		for i := range rows {
			t := *rows[i].Table
			author := *rows[i].Table.Author
			t.Coordinate = nil
			t.Author = &author
			author.Signature = g.byID[t.Hub].sign(t.AppendSigned(nil))
			rows[i].Table = &t
		}
		return rows
	}

	switch m := m.(type) {
	case *wire.Tables:
		return &wire.Tables{Rows: erase(m.Rows)}
	case *wire.Found:
		return &wire.Found{Seq: m.Seq, Rows: erase(m.Rows), More: m.More}
	}
	return m
}

// bootPilots boots all pilots. If busy reports true for a machine, its owner occupies all its slots.
func (g *gangs) bootPilots(busy func(*spot) bool) {
	for _, s := range g.spots[1+g.hubs:] {
		g.k.After(g.k.Between(0, pilotsStart), func() {
			g.boot(s)
			if busy(s) {
				g.input(s.node, func(n *node) { n.core.Occupy(g.local(n), len(n.slots), 0) })
			}
		})
	}
}

// judge compares the gang's mean round-trip time with that of the best set of free slots, using the true
// times.
func (g *Gang) judge(w *gangs, j *jobState, idle map[*spot]bool) {
	room := make([]int, len(w.sites))
	got := make([]int, len(w.sites))
	for s := range idle {
		room[s.site.index]++
	}
	for _, id := range j.granted {
		got[w.byID[id].spot.site.index]++
	}
	g.MeanRTT = w.mean(got)
	g.BestRTT = min(g.MeanRTT, w.best(room, got))
	g.Ratio = 1
	if g.BestRTT > 0 {
		g.Ratio = g.MeanRTT / g.BestRTT
	}
}

// rttMillis returns the true round-trip time between two sites, or inside one, in milliseconds.
func (g *gangs) rttMillis(i, j int) float64 {
	d := g.sites[i].lan
	if i != j {
		d = g.sites[i].rtt[j]
	}
	return float64(d) / float64(time.Millisecond)
}

// mean returns the mean round-trip time over all pairs in a set that has at[i] nodes at site i.
func (g *gangs) mean(at []int) float64 {
	sum := 0.0
	n := 0
	for i, a := range at {
		n += a
		sum += g.rttMillis(i, i) * float64(a*(a-1)/2)
		for j, b := range at[:i] {
			sum += g.rttMillis(i, j) * float64(a*b)
		}
	}
	if n < 2 {
		return 0
	}
	return sum / float64(n*(n-1)/2)
}

// best searches for the set of free nodes, of the same size as got, with the lowest mean round-trip time,
// and returns that mean. It runs simulated annealing from got and from the best greedy sets around single
// sites. Each result is improved until no exchange of two nodes lowers the mean.
func (g *gangs) best(room, got []int) float64 {
	want := 0
	for _, n := range got {
		want += n
	}

	var used []int
	for i, n := range room {
		if n > 0 {
			used = append(used, i)
		}
	}

	starts := [][]int{got}
	for _, c := range used {
		order := slices.Clone(used)
		slices.SortStableFunc(order, func(a, b int) int {
			return int(math.Copysign(1, g.near(c, a)-g.near(c, b)))
		})
		at := make([]int, len(room))
		left := want
		for _, i := range order {
			at[i] = min(room[i], left)
			left -= at[i]
		}
		starts = append(starts, at)
	}
	slices.SortStableFunc(starts[1:], func(a, b []int) int { return int(math.Copysign(1, g.mean(a)-g.mean(b))) })

	least := math.Inf(1)
	for _, at := range starts[:min(len(starts), 9)] {
		a := newAnneal(g, used, room, at)
		a.run()
		least = min(least, g.mean(a.at))
	}
	return least
}

// near returns the key for sorting sites by distance from site i, with i itself first.
func (g *gangs) near(i, j int) float64 {
	if i == j {
		return 0
	}
	return g.rttMillis(i, j)
}

// anneal is the state of a simulated annealing search for a set of nodes with a lower mean round-trip
// time.
type anneal struct {
	w        *gangs
	used     []int // sites with free slots
	room, at []int
	sums     []float64 // sum of the round-trip times from each site to all nodes of the set
}

func newAnneal(w *gangs, used, room, at []int) *anneal {
	a := &anneal{w: w, used: used, room: room, at: slices.Clone(at), sums: make([]float64, len(at))}
	for i := range a.sums {
		for _, j := range used {
			a.sums[i] += w.rttMillis(i, j) * float64(at[j])
		}
	}
	return a
}

// gain returns how much the sum of round-trip times falls if one node moves between the two sites.
func (a *anneal) gain(from, to int) float64 {
	return a.sums[from] - a.w.rttMillis(from, from) - a.sums[to] + a.w.rttMillis(from, to)
}

func (a *anneal) move(from, to int) {
	a.at[from]--
	a.at[to]++
	for _, i := range a.used {
		a.sums[i] += a.w.rttMillis(i, to) - a.w.rttMillis(i, from)
	}
}

func (a *anneal) run() {
	if len(a.used) < 2 {
		return
	}

	const steps = 200_000
	r := a.w.k.Rand()
	best := a.w.mean(a.at)
	at := slices.Clone(a.at)
	for heat, step := best*10, 0; step < steps; step++ {
		heat *= 1 - 10.0/steps
		from := a.used[r.IntN(len(a.used))]
		to := a.used[r.IntN(len(a.used))]
		if from == to || a.at[from] == 0 || a.at[to] == a.room[to] {
			continue
		}
		if g := a.gain(from, to); g >= 0 || r.Float64() < math.Exp(g/heat) {
			a.move(from, to)
		}
		if step%1000 == 0 {
			if m := a.w.mean(a.at); m < best {
				best = m
				copy(at, a.at)
			}
		}
	}

	if a.w.mean(a.at) > best {
		*a = *newAnneal(a.w, a.used, a.room, at)
	}

	for {
		from := -1
		to := -1
		most := 1e-9
		for _, i := range a.used {
			for _, j := range a.used {
				if i != j && a.at[i] > 0 && a.at[j] < a.room[j] {
					if g := a.gain(i, j); g > most {
						from = i
						to = j
						most = g
					}
				}
			}
		}
		if from < 0 {
			return
		}
		a.move(from, to)
	}
}
