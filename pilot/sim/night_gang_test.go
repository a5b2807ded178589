package sim

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A gangNight is a [night] with a gang. It observes the primaries' events and the pilots' processes, and checks
// that the gang never runs as two halves, and that its results come from one run.
//
// A run begins when a primary that has no workers grants some. Replacements belong to the run of the workers that
// their primary has. Workers that have exited count only for a manager, which keeps their results for the launcher,
// and not in a program that runs once.
type gangNight struct {
	*night
	runs     int
	attempts []*gangAttempt
	views    map[*node]map[uint32]*gangAttempt // the attempts that each primary regards as live
	follows  map[*node]wire.NodeID             // the primary of each pilot
	record   map[uint32]job.EarlierWorker      // the launchers' record
	counted  []*gangAttempt                    // the attempts whose results the launchers have collected
	rivalsAt mono.Instant                      // since when two primaries have acted for one run; 0 if they do not
	repairs  int                               // replacements that managers have granted
}

// A gangAttempt is a worker that some primary has granted.
type gangAttempt struct {
	key     wire.Key
	pilot   *node
	primary *node
	run     int
	exited  map[*node]bool // the primaries that know of its exit
	reused  bool           // it had no process when another primary granted the same key at the same pilot

	recordedFor *node // a new launcher that knows the attempt only from its record, and has not adopted it
}

func (a *gangAttempt) running() bool {
	return !a.reused && a.pilot.alive && a.pilot.processes[a.key] != nil
}

// gangNightConfig describes the sites and the job of a gangNight. Each site has three pilots with two slots.
type gangNightConfig struct {
	sites  int
	apart  bool          // the sites reach each other only through the launcher
	queued bool          // the pilots have not started
	lease  time.Duration // 0 means nodeLease
	spec   job.Spec
	runs   time.Duration
}

func newGangNight(seed uint64, cfg gangNightConfig, log func(mono.Instant, string)) *gangNight {
	sweep := SweepConfig{Sites: cfg.sites, Slots: 6 * cfg.sites, Cores: 2, RTT: 100 * time.Millisecond}
	l := sweep.layout()
	for i := range l.Sites {
		if cfg.apart {
			l.Sites[i].Reach = closed
			l.Sites[i].Groups[0].Reach = closed
		}
	}

	w := newWorld(worldConfig{Seed: seed, Layout: l, Skew: true, Lease: cfg.lease, Alone: nightLease, ReliableTransfers: true, Log: log})
	w.codec = 61
	x := &gangNight{
		night:   &night{world: w, managers: make(map[*node]bool)},
		views:   make(map[*node]map[uint32]*gangAttempt),
		follows: make(map[*node]wire.NodeID),
		record:  make(map[uint32]job.EarlierWorker),
	}
	w.onEvent = x.event
	w.onEffects = x.effects
	x.restore = x.restoreGang

	for _, s := range w.spots {
		if s.role != wire.RolePilot || !cfg.queued {
			w.boot(s)
		}
	}
	w.k.Run(mono.At(5 * time.Second))

	spec := cfg.spec
	spec.ID = w.jobID()
	spec.Lease = cmp.Or(cfg.lease, nodeLease)
	spec.Alone = nightLease
	spec.Beat = gangBeat
	spec.Epoch = 1
	spec.Program.Argv = []string{"app"}
	spec.Program.Network = wire.NetworkJob
	spec.Managers = func(string) job.Terms { return job.Terms{Lease: nightLease, Queue: true} }
	x.job = w.submit(spec, cfg.runs)
	w.k.After(time.Second, x.checkHalves)
	return x
}

// gangBeat is the heartbeat interval that users get. A shorter one would change its relation to the other timeouts.
const gangBeat = 10 * time.Second

func (x *gangNight) bootPilots() {
	for _, s := range x.spots[1+x.hubs:] {
		x.k.After(x.k.Between(0, 2*time.Second), func() { x.boot(s) })
	}
}

func (x *gangNight) effects(n *node, fx *core.Effects) {
	for _, w := range fx.RosterWatches {
		x.follows[n] = w.Primary
	}
	if len(fx.Takeovers) > 0 {
		delete(x.views, n)
	}
}

func (x *gangNight) event(n *node, event core.Event) {
	e, ok := event.(core.WorkerChanged)
	if !ok {
		return
	}
	x.logf("%s: worker %d.%d %s at %s (adopted: %v) %v", n.spot.name(), e.Key.Rank, e.Key.Attempt, e.Change, x.nameOf(e.Peer.ID), e.Adopted, e.Reason)
	if x.views[n] == nil {
		x.views[n] = make(map[uint32]*gangAttempt)
	}

	view := x.views[n]
	switch {
	case e.Change == job.Granted && e.Adopted:
		x.adopted(n, e)
	case e.Change == job.Granted:
		x.granted(n, e)
	case e.Change == job.Exited && view[e.Key.Rank] != nil:
		view[e.Key.Rank].exited[n] = true
	case e.Change == job.Done:
		x.counted = append(x.counted, view[e.Key.Rank])
		fallthrough
	case e.Change.Final():
		delete(view, e.Key.Rank)
	}

	if n == x.launcher() {
		w := job.EarlierWorker{Attempt: wire.Attempt{Rank: e.Key.Rank, Attempt: e.Key.Attempt}, Change: e.Change, Node: e.Peer.ID, Exit: e.Result.Exit}
		if holder := x.byID[e.Peer.ID]; holder != nil {
			w.Site = holder.spot.site.name
		}
		x.record[w.Rank] = w
	}
}

func (x *gangNight) nameOf(id wire.NodeID) string {
	if n := x.byID[id]; n != nil {
		return n.spot.name()
	}
	return "an unknown node"
}

func (x *gangNight) granted(n *node, e core.WorkerChanged) {
	a := &gangAttempt{key: e.Key, pilot: x.byID[e.Peer.ID], primary: n, exited: make(map[*node]bool)}
	keepsExited := n != x.launcher() && x.job.spec.Program.Once == nil
	for _, other := range x.views[n] {
		if keepsExited || !other.exited[n] {
			a.run = max(a.run, other.run)
		}
	}
	if a.run == 0 {
		x.runs++
		a.run = x.runs
	}
	if e.Key.Attempt > 1 && n != x.launcher() {
		x.repairs++
	}

	for _, earlier := range x.attempts {
		if earlier.key == a.key && earlier.pilot == a.pilot && !earlier.running() {
			earlier.reused = true
		}
	}
	x.attempts = append(x.attempts, a)
	x.views[n][e.Key.Rank] = a
}

func (x *gangNight) adopted(n *node, e core.WorkerChanged) {
	holder := x.byID[e.Peer.ID]
	for _, a := range slices.Backward(x.attempts) {
		if a.key != e.Key || (a.pilot != holder && (holder.spot.role != wire.RoleHub || a.pilot.spot.site != holder.spot.site)) {
			continue
		}
		for _, other := range x.views[n] {
			isAdopted := other.recordedFor != n
			if other.run != a.run && isAdopted && other.running() && a.running() {
				x.violate("%s mixes worker %d of run %d with worker %d of run %d", n.spot.name(), a.key.Rank, a.run, other.key.Rank, other.run)
			}
		}
		if a.recordedFor == n {
			a.recordedFor = nil
		}
		x.views[n][e.Key.Rank] = a
		return
	}
	x.violate("%s adopts worker %d.%d, which nobody has granted", n.spot.name(), e.Key.Rank, e.Key.Attempt)
}

func (x *gangNight) restoreGang() {
	earlier := &job.Earlier{Sites: x.siteNames()}
	for _, rank := range slices.Sorted(maps.Keys(x.record)) {
		earlier.Workers = append(earlier.Workers, x.record[rank])
	}
	x.views[x.launcher()] = maps.Clone(x.views[x.job.primary])
	for _, a := range x.views[x.launcher()] {
		a.recordedFor = x.launcher()
	}
	x.job.spec.Earlier = earlier
}

// checkHalves runs every second.
func (x *gangNight) checkHalves() {
	x.k.After(time.Second, x.checkHalves)
	running := slices.DeleteFunc(slices.Clone(x.attempts), func(a *gangAttempt) bool { return !a.running() || x.isGivenUp(a) })

	// The workers of a run that follow one primary are a part. No two parts may each have replaced a worker of the other.
	type pair struct{ by, of wire.NodeID }
	replaced := make(map[pair]bool)
	rivals := false
	for i, older := range running {
		for _, newer := range running[i+1:] {
			p := pair{x.follows[newer.pilot], x.follows[older.pilot]}
			if older.run != newer.run || p.by == p.of {
				continue
			}
			if older.key.Rank == newer.key.Rank && !x.isStranded(older) && !x.isStranded(newer) {
				replaced[p] = true
			}
			if replaced[p] && replaced[pair{p.of, p.by}] {
				x.violate("run %d has two halves, under %s and %s", older.run, x.nameOf(p.by), x.nameOf(p.of))
			}
			rivals = rivals || (x.acts(p.by, newer) && x.acts(p.of, older))
		}
	}

	// A primary needs a moment to notice that it has lost its majority.
	switch {
	case !rivals:
		x.rivalsAt = 0
	case x.rivalsAt == 0:
		x.rivalsAt = x.k.Now()
	case x.k.Now() > x.rivalsAt.Add(3*gangBeat):
		x.violate("two primaries have acted for the workers of one run since %v", x.rivalsAt)
	}
}

// isGivenUp reports whether the primary that a's pilot follows does not have a as a worker, and so will stop it.
func (x *gangNight) isGivenUp(a *gangAttempt) bool {
	return x.views[x.byID[x.follows[a.pilot]]][a.key.Rank] != a
}

// isStranded reports whether a's pilot is cut off from all other nodes, and no primary acts for it. The other
// nodes cannot tell such a pilot from a dead one, so it is no half of a run. Its workers stop when it returns.
func (x *gangNight) isStranded(a *gangAttempt) bool {
	return a.pilot.spot.cut && !x.acts(x.follows[a.pilot], a)
}

// acts reports whether a node acts as the primary of a.
func (x *gangNight) acts(id wire.NodeID, a *gangAttempt) bool {
	n := x.byID[id]
	return n != nil && n.alive && n.spot.paused <= x.k.Now() && x.views[n][a.key.Rank] == a && n.core.Stats(x.local(n)).Acts > 0
}

// end waits for the end of the job, and checks its results.
func (x *gangNight) end() {
	x.until(x.k.Now().Add(endBound).Add(10 * time.Minute))
	x.checkEnded()
	if x.job.ended && x.job.end.Outcome != job.OK && len(x.violations) == 0 && !x.mayFail() {
		x.violate("the job ends with %s: %s", x.job.end.Outcome, x.job.end.Reason)
	}
	for _, a := range x.counted {
		if first := x.counted[0]; x.job.spec.Program.Once != nil && a.run != first.run {
			x.violate("worker %d counts from run %d, and worker %d from run %d", first.key.Rank, first.run, a.key.Rank, a.run)
		}
	}
}

// mayFail reports whether faults can make the job fail. A program that runs once is not restarted after some of its
// workers have delivered results.
func (x *gangNight) mayFail() bool {
	return x.result.Faults > 0 && (x.job.spec.Program.Once != nil || x.job.spec.OnFailure == job.Cancel)
}

func (x *gangNight) fault() {
	k := x.k
	switch k.Rand().IntN(8) {
	case 0: // the sites are divided, and the launcher is with some of them
		groups := make([]int, len(x.sites))
		for i := range groups {
			groups[i] = k.Rand().IntN(2)
		}
		x.partition(groups, k.Between(10*time.Second, 3*time.Minute))
	case 1:
		x.cutSpot(x.spots[1+k.Rand().IntN(len(x.spots)-1)], k.Between(30*time.Second, 2*time.Minute))
	case 2:
		x.leave(k.Between(20*time.Second, 3*time.Minute))
	default:
		x.night.fault()
		return
	}
	x.result.Faults++
}

// leave suspends or kills the launcher for the duration d.
func (x *gangNight) leave(d time.Duration) {
	switch {
	case !x.launcher().alive || x.spots[0].cut:
	case x.k.Chance(0.6):
		x.sleep(d)
	default:
		x.crash(x.launcher(), x.k.Chance(0.5))
		x.k.After(d, x.resume)
	}
}

func runGangNight(seed uint64, log func(mono.Instant, string)) *gangNight {
	cfg := gangNightConfig{sites: 1 + int(seed%3), apart: seed%7 == 0, queued: seed%2 == 0, runs: 2 * time.Minute}
	cfg.spec.Want = []int{1, 4, 2 + 2*cfg.sites, 5 * cfg.sites}[seed/3%4]
	switch seed / 12 % 4 {
	case 1:
		cfg.spec.Program.Once = new(wire.Once)
		cfg.spec.Retries = 100
	case 2:
		cfg.spec.Min = 1
	case 3:
		cfg.spec.OnFailure = []job.FailurePolicy{job.Cancel, job.Replace}[seed/48%2]
	}

	x := newGangNight(seed, cfg, log)
	k := x.k
	x.job.steady = false
	x.noise = 0.01
	k.After(k.Between(0, 6*time.Second), func() { x.leave(k.Between(time.Minute, 5*time.Minute)) })
	k.After(k.Between(0, time.Minute), x.bootPilots)

	end := k.Now().Add(4 * time.Minute)
	for at := k.Now().Add(k.Between(0, time.Minute)); at < end; at = at.Add(k.Between(2*time.Second, time.Minute)) {
		k.At(at, x.fault)
	}
	x.until(end.Add(3 * time.Minute))
	x.resume()
	x.endFaults()
	x.end()
	return x
}

// Gangs of every kind run while launchers sleep and die, managers and pilots come and go, and the network splits.
// Set ZORILLA_SEED to see the log of one seed.
func TestGangNights(t *testing.T) {
	t.Parallel()
	if seed, err := strconv.ParseUint(os.Getenv("ZORILLA_SEED"), 10, 64); err == nil {
		x := runGangNight(seed, func(now mono.Instant, text string) { t.Log(now.Elapsed().Round(time.Millisecond), text) })
		if len(x.violations) > 0 {
			t.Error(x.violations)
		}
		return
	}

	seeds := uint64(48)
	parts := uint64(4)
	if os.Getenv("ZORILLA_LONG") != "" {
		seeds = 10_000
	}
	if n, err := strconv.ParseUint(os.Getenv("ZORILLA_NIGHTS"), 10, 64); err == nil {
		seeds = n
	}
	for part := range parts {
		t.Run(fmt.Sprint(part), func(t *testing.T) {
			t.Parallel()
			var faults, repairs, managers, launchers int
			for seed := part * seeds / parts; seed < (part+1)*seeds/parts; seed++ {
				x := runGangNight(seed, nil)
				if len(x.violations) > 0 {
					t.Errorf("ZORILLA_SEED=%d go test ./pilot/sim -v -run TestGangNights: %s", seed, x.violations[0])
				}
				faults = faults + x.result.Faults
				repairs = repairs + x.repairs
				managers = managers + len(x.managers)
				launchers = launchers + x.result.Launchers
			}
			t.Logf("%d runs: %d faults, %d managers, %d workers replaced by managers, %d new launchers", seeds/parts, faults, managers, repairs, launchers)
			if managers == 0 || launchers == 0 {
				t.Error("the runs lack managers or new launchers")
			}
		})
	}
}

// count returns the number of the gang's processes that run now.
func (x *gangNight) count() (n int) {
	for _, a := range x.attempts {
		if a.running() {
			n++
		}
	}
	return n
}

func TestGangWithoutLauncher(t *testing.T) {
	t.Parallel()
	const night = 20 * time.Minute
	pass := func(x *gangNight, d time.Duration) { x.until(x.k.Now().Add(d)) }
	expect := func(t *testing.T, what string, got, want int) {
		t.Helper()
		if got != want {
			t.Errorf("%s: got %d, want %d", what, got, want)
		}
	}
	startAndFinish := func(t *testing.T, x *gangNight) {
		x.bootPilots()
		pass(x, time.Minute)
		expect(t, "running workers", x.count(), x.job.spec.Want)
		pass(x, 10*time.Minute)
		expect(t, "pilots that hold their allocation after the job", len(x.pilots()), 0)
	}

	for name, tt := range map[string]struct {
		cfg      gangNightConfig
		asleep   func(t *testing.T, x *gangNight)
		attempts int
	}{
		"one site":    {gangNightConfig{sites: 1, queued: true, spec: job.Spec{Want: 4}}, startAndFinish, 4},
		"three sites": {gangNightConfig{sites: 3, queued: true, spec: job.Spec{Want: 16}}, startAndFinish, 16},
		"mpirun": {
			gangNightConfig{sites: 2, queued: true, spec: job.Spec{Want: 8, Program: wire.Program{Once: new(wire.Once)}}},
			startAndFinish, 8,
		},
		"only one of two separate sites starts": {gangNightConfig{sites: 2, apart: true, queued: true, spec: job.Spec{Want: 4}}, startAndFinish, 4},
		"a pilot dies": {
			gangNightConfig{sites: 2, spec: job.Spec{Want: 10}},
			func(t *testing.T, x *gangNight) {
				pass(x, time.Minute)
				x.crash(x.attempts[9].pilot, true)
				pass(x, 30*time.Second)
				expect(t, "running workers", x.count(), 10)
			}, 12,
		},
		"a pilot dies before a manager takes over": {
			gangNightConfig{sites: 2, spec: job.Spec{Want: 10}},
			func(t *testing.T, x *gangNight) {
				x.crash(x.attempts[9].pilot, true)
				pass(x, time.Minute)
				expect(t, "running workers", x.count(), 10)
			}, 12,
		},
		"the manager sees a death before the pilot's own hub": {
			gangNightConfig{sites: 2, spec: job.Spec{Want: 10}},
			func(t *testing.T, x *gangNight) {
				pass(x, time.Minute)
				manager := x.managing()[0].spot.site
				pilot := x.attempts[slices.IndexFunc(x.attempts, func(a *gangAttempt) bool { return a.pilot.spot.site != manager })].pilot
				x.crash(pilot, false)
				x.starve(x.spots[1+pilot.spot.site.index], 3*time.Second, x.k.Now().Add(8*time.Second))
				pass(x, 30*time.Second)
				expect(t, "running workers", x.count(), 10)
			}, 11,
		},
		"a pilot dies after its site's hub": {
			gangNightConfig{sites: 3, spec: job.Spec{Want: 14}, runs: 10 * time.Minute},
			func(t *testing.T, x *gangNight) {
				pass(x, time.Minute)
				manager := x.managing()[0].spot.site
				pilot := x.attempts[slices.IndexFunc(x.attempts, func(a *gangAttempt) bool { return a.pilot.spot.site != manager })].pilot
				hub := x.spots[1+pilot.spot.site.index]
				x.crash(hub.node, false)
				pass(x, time.Minute)
				x.crash(pilot, true)
				pass(x, time.Minute)
				expect(t, "running workers", x.count(), 14)
				x.k.After(night-3*time.Minute, func() { x.boot(hub) })
			}, 16,
		},
		"a pilot succeeds the hub": {
			gangNightConfig{sites: 1, queued: true, spec: job.Spec{Want: 4}, runs: 10 * time.Minute},
			func(t *testing.T, x *gangNight) {
				x.bootPilots()
				pass(x, time.Minute)
				x.crash(x.spots[1].node, true)
				pass(x, 90*time.Second)
				managers := x.managing()
				if len(managers) != 1 || managers[0].core.Stats(x.local(managers[0])).Acts != 1 {
					t.Errorf("%d managers, want one pilot that acts", len(managers))
				}
				x.k.After(night-3*time.Minute, func() { x.boot(x.spots[1]) })
			}, 4,
		},
		"the wall time ends": {
			gangNightConfig{sites: 1, spec: job.Spec{Want: 2}},
			func(t *testing.T, x *gangNight) {
				pass(x, 45*time.Second)
				resumed := 0
				x.onEffects = func(n *node, fx *core.Effects) {
					x.effects(n, fx)
					for _, s := range fx.Starts {
						if !s.From.Root.IsZero() {
							resumed++
						}
					}
				}
				x.wallTime(x.attempts[0].pilot.spot)
				pass(x, 30*time.Second)
				expect(t, "workers that continue from saved files", resumed, 2)
			}, 4,
		},
		"separate sites do not replace each other": {
			gangNightConfig{sites: 2, apart: true, spec: job.Spec{Want: 8}, runs: 15 * time.Minute},
			func(*testing.T, *gangNight) {}, 8,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if tt.cfg.runs == 0 {
				tt.cfg.runs = 3 * time.Minute
			}
			x := newGangNight(1, tt.cfg, func(now mono.Instant, text string) { t.Log(now.Elapsed().Round(time.Millisecond), text) })
			pass(x, 3*time.Second)
			x.sleep(night)
			wakes := x.k.Now().Add(night)
			tt.asleep(t, x)

			x.until(wakes.Add(time.Minute))
			if !x.job.ended {
				t.Error("the job has not ended a minute after the launcher woke")
			}
			x.end()
			expect(t, "attempts", len(x.attempts), tt.attempts)
			for _, v := range x.violations {
				t.Error(v)
			}
		})
	}
}

// An MPI program ends overnight. When the launcher wakes, the site of worker 0 answers minutes after the other one.
func TestSlowSiteAfterTheNight(t *testing.T) {
	t.Parallel()
	spec := job.Spec{Want: 8, Program: wire.Program{Once: new(wire.Once)}}
	x := newGangNight(1, gangNightConfig{sites: 2, lease: job.DefaultLease, spec: spec, runs: time.Hour}, nil)
	x.until(x.k.Now().Add(3 * time.Second))
	x.sleep(5 * time.Minute)
	x.until(x.k.Now().Add(time.Minute))

	first := x.attempts[slices.IndexFunc(x.attempts, func(a *gangAttempt) bool { return a.key.Rank == 0 })]
	x.world.end(first.pilot, first.pilot.processes[first.key], wire.Exit{Reason: wire.ExitProgram})
	x.until(x.k.Now().Add(3 * time.Minute))
	x.cutSite(first.pilot.spot.site, 4*time.Minute)

	x.end()
	if len(x.attempts) != 8 || len(x.violations) > 0 {
		t.Errorf("%d attempts, want 8; violations: %q", len(x.attempts), x.violations)
	}
}

// A job has lost all its workers, and waits in the queues of two sites that do not reach each other.
func TestOneSiteStartsAgain(t *testing.T) {
	t.Parallel()
	x := newGangNight(1, gangNightConfig{sites: 2, apart: true, spec: job.Spec{Want: 4}, runs: 5 * time.Minute}, nil)
	x.until(x.k.Now().Add(3 * time.Second))
	for _, n := range x.pilots() {
		x.crash(n, false)
	}
	x.until(x.k.Now().Add(30 * time.Second))
	x.sleep(10 * time.Minute)
	x.bootPilots()

	x.until(x.k.Now().Add(2 * time.Minute))
	if x.count() != 4 {
		t.Errorf("%d workers run, want 4", x.count())
	}
}

// If the launcher loses most workers behind a partition, it restarts the others instead of repairing its half.
func TestLauncherInTheMinority(t *testing.T) {
	t.Parallel()
	x := newGangNight(1, gangNightConfig{sites: 2, spec: job.Spec{Want: 8}, runs: 20 * time.Minute}, nil)
	x.until(x.k.Now().Add(10 * time.Second))

	larger, want := x.largerSite(t)
	x.cutSite(larger, 10*time.Minute)
	x.until(x.k.Now().Add(9 * time.Minute))
	if x.count() != want {
		t.Errorf("%d workers run during the partition, want only the %d of the majority", x.count(), want)
	}
	x.endFaults()
	x.end()
	for _, v := range x.violations {
		t.Error(v)
	}
}

// largerSite returns the site that has most of the workers.
func (x *gangNight) largerSite(t *testing.T) (site *siteState, workers int) {
	bySite := make(map[*siteState]int)
	for _, a := range x.attempts {
		bySite[a.pilot.spot.site]++
	}
	for site, workers := range bySite {
		if 2*workers > len(x.attempts) {
			return site, workers
		}
	}
	t.Fatalf("no site has most workers: %v", bySite)
	return nil, 0
}

// awaitLink runs the simulation until just after a node has connected to another.
func (x *gangNight) awaitLink(t *testing.T, from, to *node) {
	const step = 100 * time.Millisecond
	for end := x.k.Now().Add(time.Minute); from.links[to.id] == nil; x.until(x.k.Now().Add(step)) {
		if x.k.Now() > end {
			t.Fatalf("%s has not connected to %s", from.spot.name(), to.spot.name())
		}
	}
	x.until(x.k.Now().Add(step))
}

// A site's pilots have moved to the hub of another site when the network splits. That hub declares them dead, but
// they follow their own hub again.
func TestPartitionAfterPilotsChangedHubs(t *testing.T) {
	t.Parallel()
	for name, asleep := range map[string]bool{"launcher": false, "manager": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := newGangNight(1, gangNightConfig{sites: 2, spec: job.Spec{Want: 8}, runs: 20 * time.Minute}, nil)
			x.until(x.k.Now().Add(10 * time.Second))
			larger, _ := x.largerSite(t)
			if asleep {
				x.sleep(15 * time.Minute)
			}

			hub := x.spots[1+larger.index].node
			x.cutSpot(hub.spot, 40*time.Second)
			x.until(x.k.Now().Add(39 * time.Second))
			if !asleep {
				x.awaitLink(t, x.launcher(), hub)
			}

			x.cutSite(larger, 10*time.Minute)
			x.until(x.k.Now().Add(40 * time.Second))
			if len(x.attempts) != 8 {
				t.Errorf("the minority has replaced %d workers", len(x.attempts)-8)
			}

			x.until(x.k.Now().Add(15 * time.Minute))
			x.endFaults()
			x.end()
			for _, v := range x.violations {
				t.Error(v)
			}
		})
	}
}

// A pilot has taken over while it was cut off, and its workers have been replaced. Its ranks are outdated, so it must
// resign as soon as it reaches its hub.
func TestReturningPilotResigns(t *testing.T) {
	t.Parallel()
	x := newGangNight(1, gangNightConfig{sites: 1, spec: job.Spec{Want: 4}, runs: 20 * time.Minute}, nil)
	x.until(x.k.Now().Add(10 * time.Second))
	pilot := x.attempts[0].pilot
	hub := x.spots[1].node

	x.cutSpot(pilot.spot, 90*time.Second)
	x.until(x.k.Now().Add(89 * time.Second))
	if !slices.Contains(x.managing(), pilot) {
		t.Fatal("the pilot has not taken over")
	}

	x.sleep(5 * time.Minute) // its heartbeats would make the pilot resign too
	x.awaitLink(t, pilot, hub)
	if slices.Contains(x.managing(), pilot) {
		t.Error("the pilot is still a manager")
	}
}

// A pilot is cut off just after it has heard that the gang's only other pilot has died. It has all remaining votes,
// but the launcher replaces its workers too.
func TestIsolatedPilotDoesNotAct(t *testing.T) {
	t.Parallel()
	x := newGangNight(1, gangNightConfig{sites: 1, spec: job.Spec{Want: 3}, runs: 20 * time.Minute}, nil)
	x.until(x.k.Now().Add(10 * time.Second))
	full := x.attempts[0].pilot
	isolated := x.attempts[2].pilot

	x.crash(full, false)
	for end := x.k.Now().Add(time.Minute); len(x.attempts) == 3 && x.k.Now() < end; {
		x.until(x.k.Now().Add(time.Millisecond))
	}
	x.cutSpot(isolated.spot, 5*time.Minute)
	x.until(x.k.Now().Add(2 * time.Minute))

	if !slices.Contains(x.managing(), isolated) {
		t.Fatal("the pilot has not taken over")
	}
	if isolated.core.Stats(x.local(isolated)).Acts > 0 {
		t.Error("the pilot acts")
	}
}
