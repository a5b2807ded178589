package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A Scenario is a story that [Generate] has made up.
type Scenario struct {
	Seed    uint64
	Sites   []SiteKind
	Job     Job
	Session bool // the job runs in a session of "zorilla up"
	Faults  []Fault
}

// A SiteKind is a kind of site. Its value is the site's name.
type SiteKind string

// The kinds of site.
const (
	OneHost    SiteKind = "solo"  // an SSH host with two slots
	ManyHosts  SiteKind = "lab"   // three SSH hosts behind a login host
	Cluster    SiteKind = "das"   // three nodes behind a batch queue
	ShortQueue SiteKind = "short" // a cluster whose wall time ends during the job
	Cloud      SiteKind = "sky"
)

// A Fault is one event of a [Scenario].
type Fault struct {
	After time.Duration // from the start of the previous fault, or of the first program
	Kind  FaultKind
	Site  SiteKind
	Which int           // chooses one of the site's pilots or machines
	For   time.Duration // how long the fault lasts, if it does
}

// A FaultKind describes a fault in words.
type FaultKind string

// Faults that only delay. They may overlap.
const (
	LaptopSleeps   FaultKind = "the laptop sleeps"
	LaptopOffline  FaultKind = "the laptop is offline"
	LauncherPaused FaultKind = "the launcher is paused"
	HubPaused      FaultKind = "a hub is paused"
	PilotPaused    FaultKind = "a pilot is paused"
	HostFrozen     FaultKind = "a host is frozen"
	HostOffline    FaultKind = "a host is offline"
	HeadCutOff     FaultKind = "the login host is cut off from its nodes"
	JobsSuspended  FaultKind = "the batch jobs are suspended"
	QueueBusy      FaultKind = "the queue is busy"
)

// Faults that end something.
const (
	PilotKilled    FaultKind = "a pilot is killed"
	HubKilled      FaultKind = "a hub is killed"
	NodeFails      FaultKind = "a node loses power"
	JobPreempted   FaultKind = "a batch job is preempted"
	LauncherKilled FaultKind = "the launcher is killed, and the user runs gc and attach"
	Interrupted    FaultKind = "the user interrupts the sweep, and reruns it"
)

// The choices of faults for [Generate].
var (
	Delays    = []FaultKind{LaptopSleeps, LaptopOffline, LauncherPaused, HubPaused, PilotPaused, HostFrozen, HostOffline, HeadCutOff, JobsSuspended, QueueBusy}
	Losses    = []FaultKind{PilotKilled, HubKilled, NodeFails, JobPreempted, LauncherKilled, Interrupted}
	AllFaults = slices.Concat(Delays, Losses)
)

// Limits of a generated scenario.
const (
	maxFaults     = 3
	maxDelay      = 5 * time.Minute
	maxSuspension = time.Hour
	shortWalltime = 8 * time.Minute
)

// Generate returns the scenario of a seed, with faults of the given kinds. Its job should succeed in spite of them.
func Generate(seed uint64, kinds []FaultKind) Scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	s := Scenario{Seed: seed, Session: r.IntN(6) == 0}

	all := []SiteKind{OneHost, ManyHosts, Cluster, Cluster, ShortQueue, Cloud}
	for range 1 + r.IntN(2) {
		if kind := all[r.IntN(len(all))]; !slices.Contains(s.Sites, kind) {
			s.Sites = append(s.Sites, kind)
		}
	}

	s.Job = s.generateJob(r)
	for want, tries := 1+r.IntN(maxFaults), 0; len(s.Faults) < want && tries < 100; tries++ {
		f := Fault{
			After: between(r, time.Second, 2*time.Minute),
			Kind:  kinds[r.IntN(len(kinds))],
			Site:  s.Sites[r.IntN(len(s.Sites))],
			Which: r.IntN(6),
			For:   between(r, 5*time.Second, maxDelay),
		}
		if f.Kind == JobsSuspended && r.IntN(4) == 0 {
			f.For = between(r, maxDelay, maxSuspension)
		}
		if s.allows(f) {
			s.Faults = append(s.Faults, f)
		}
	}
	return s
}

func (s Scenario) generateJob(r *rand.Rand) Job {
	job := Job{Checkpoint: r.IntN(3) == 0}
	if r.IntN(2) == 0 {
		job.Tasks, job.Takes = 4+r.IntN(12), between(r, 20*time.Second, 2*time.Minute)
		if r.IntN(4) == 0 {
			job.AtOnce = 1 + r.IntN(3)
		}
	} else {
		job.Workers, job.Takes = 1+r.IntN(2), between(r, 2*time.Minute, 5*time.Minute)
	}

	if first := s.Sites[0]; first != Cloud && r.IntN(5) == 0 {
		job.OutAt = string(first)
	}
	return job
}

// between returns a whole number of seconds in a range.
func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(r.Int64N(int64(most-least)))).Round(time.Second)
}

// allows reports whether a further fault makes sense, and leaves the job enough machines.
func (s Scenario) allows(f Fault) bool {
	// A launcher that has taken over does not replace instances.
	with := Scenario{Faults: append(slices.Clip(s.Faults), f)}
	if slices.Equal(s.Sites, []SiteKind{Cloud}) && with.Has(LauncherKilled) && with.Has(PilotKilled, NodeFails) {
		return false
	}

	hasQueue := f.Site == Cluster || f.Site == ShortQueue
	switch f.Kind {
	case JobsSuspended, QueueBusy, JobPreempted:
		return hasQueue
	case HeadCutOff:
		return hasQueue || f.Site == ManyHosts
	case NodeFails:
		return f.Site != OneHost && !s.Has(NodeFails)
	case Interrupted:
		return s.Job.Tasks > 0 && !s.Session
	}
	return true
}

// Has reports whether the scenario has a fault of one of the kinds.
func (s Scenario) Has(kinds ...FaultKind) bool {
	return slices.ContainsFunc(s.Faults, func(f Fault) bool { return slices.Contains(kinds, f.Kind) })
}

func (s Scenario) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: at %v, zorilla run %s", s.Seed, s.Sites, s.Job)
	if s.Session {
		b.WriteString(", in a session")
	}
	for _, f := range s.Faults {
		fmt.Fprintf(&b, "\n  after %v: %s (site %s, choice %d, for %v)", f.After, f.Kind, f.Site, f.Which, f.For)
	}
	return b.String()
}

// Play plays the scenario in a world.
func (s Scenario) Play(w *World) {
	w.Logf("%s", s)
	sites := make(map[SiteKind]*Site)
	for _, kind := range s.Sites {
		sites[kind] = kind.add(w)
	}

	start := w.Start
	var session *Session
	if s.Session {
		session = w.Up(2)
		start = session.Start
	}
	run := start(s.Job)
	run.AwaitStarts(1)

	for _, f := range s.Faults {
		w.Sleep(f.After)
		if run.Ended() {
			break
		}
		if !f.apply(run, sites[f.Site]) {
			return
		}
	}

	run.Succeeds()
	if session != nil && session.launcher == run.Launcher() {
		session.Down()
	}
}

func (k SiteKind) add(w *World) *Site {
	name := string(k)
	switch k {
	case OneHost:
		return w.Host(name, 2)
	case ManyHosts:
		return w.Hosts(name, 3)
	case Cluster:
		return w.Cluster(name, 3)
	case ShortQueue:
		return w.Cluster(name, 3, fmt.Sprintf("walltime = '%v'", shortWalltime))
	}
	return w.Cloud(name, 500*iaas.Dollar, "pilots = 2")
}

// apply starts the fault. It reports false if the run cannot continue afterwards, and Zorilla has said so.
func (f Fault) apply(run *Launch, s *Site) bool {
	w := run.w
	onPilot := func(do func(*Process)) { choose(s.Pilots(), f.Which, do) }
	pause := func(p *Process) { go p.Pause(f.For) }

	switch f.Kind {
	case LaptopSleeps:
		go w.CloseLaptop(f.For)
	case LaptopOffline:
		go w.Laptop.Disconnect(f.For)
	case LauncherPaused:
		pause(run.Launcher())
	case HubPaused:
		choose(s.Hubs(), f.Which, pause)
	case PilotPaused:
		onPilot(pause)
	case HostFrozen:
		choose(s.Machines(), f.Which, func(m *Machine) { go m.Freeze(f.For) })
	case HostOffline:
		choose(s.Machines(), f.Which, func(m *Machine) { go m.Disconnect(f.For) })
	case HeadCutOff:
		go s.Head.Disconnect(f.For, s.Nodes...)
	case JobsSuspended:
		go s.Suspend(f.For)
	case QueueBusy:
		go s.Occupy(f.For)

	case PilotKilled:
		onPilot((*Process).Kill)
	case HubKilled:
		choose(s.Hubs(), f.Which, (*Process).Kill)
	case NodeFails:
		onPilot(func(p *Process) { p.machine.Crash() })
	case JobPreempted:
		onPilot((*Process).Preempt)
	case LauncherKilled:
		return f.killLauncher(run)
	case Interrupted:
		run.Interrupt()
		if run.Wait().Exit != 0 {
			rerunWhenOnline(run)
		}
	}
	return true
}

// rerunWhenOnline reruns an interrupted sweep as soon as the user can log in. A site that has missed the interruption
// still runs tasks, so the user first follows the run's advice to clean it up.
func rerunWhenOnline(run *Launch) {
	run.w.awaitLoginHosts()
	if slices.ContainsFunc(Events[record.SiteChanged](run), func(e record.SiteChanged) bool { return e.State == record.SiteUnclean }) {
		run.Discard()
	}
	run.Rerun()
}

func (f Fault) killLauncher(run *Launch) bool {
	w := run.w
	run.Launcher().Kill()
	w.Sleep(f.For)
	w.AwaitLaptop()
	if f.Which%2 == 0 {
		w.GC()
	}
	return run.Ended() || run.Attach()
}

// choose calls f with one element of list, unless that is empty.
func choose[T any](list []T, which int, f func(T)) {
	if len(list) > 0 {
		f(list[which%len(list)])
	}
}
