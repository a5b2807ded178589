package world

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
)

// Limits of a generated scenario.
const (
	maxEvents     = 3
	maxAbsences   = 4
	maxDelay      = 5 * time.Minute
	maxSuspension = time.Hour
	shortWalltime = 8 * time.Minute
)

// FullNight is the length of a night in which the clusters have their default wall time.
const FullNight = 8 * time.Hour

// A generator makes the random choices of one scenario.
type generator struct{ *rand.Rand }

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// between returns a whole number of seconds in a range.
func (g generator) between(least, most time.Duration) time.Duration {
	return (least + time.Duration(g.Int64N(int64(most-least)))).Round(time.Second)
}

// anyMoment returns a time of at most the given length. Each order of magnitude is equally likely, so that it can
// fall into the start of a site or into a reconnection.
func (g generator) anyMoment(most time.Duration) time.Duration {
	const least = 100 * time.Millisecond
	factor := math.Pow(float64(most)/float64(least), g.Float64())
	return time.Duration(factor * float64(least)).Round(time.Millisecond)
}

func pick[T any](g generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// Generate returns the scenario of a seed. It lasts some minutes, and has events of the given kinds.
func Generate(seed uint64, kinds []EventKind) Scenario {
	g := generator{rand.New(rand.NewPCG(seed, 0))}
	var sites []SiteKind
	for range 1 + g.IntN(2) {
		if kind := pick(g, OneHost, NoHub, ManyHosts, Cluster, Cluster, ShortQueue, Cloud); !slices.Contains(sites, kind) {
			sites = append(sites, kind)
		}
	}

	s := g.scenario(seed, sites, 10*time.Minute)
	s.Session = g.oneIn(6)
	s.Start = pick(g, AtCommand, AtProgram, AtProgram, AtProgram)
	s.Job.Takes = g.between(2*time.Minute, 5*time.Minute)
	if s.Job.Tasks > 0 {
		s.Job.Takes = g.between(20*time.Second, 2*time.Minute)
	}

	for range 1 + g.IntN(maxEvents) {
		e := g.event(s, kinds, 2*time.Minute)
		if !e.Kind.isAction() {
			s.Faults = append(s.Faults, e)
			continue
		}
		if g.oneIn(3) {
			e.After = g.anyMoment(2 * time.Minute)
		}
		s.Actions = append(s.Actions, e)
	}
	return s
}

// nightFaults are the faults that occur while the user is away.
var nightFaults = []EventKind{
	HubPaused, PilotPaused, HostOffline, JobsSuspended, QueueBusy, QueueRefuses, SyncFails, SiteSyncFails, HomeIsFull,
	PilotKilled, HubKilled, PilotTerminated, HubTerminated, NodeFails, JobPreempted, JobCancelled,
}

// GenerateNight returns the night of a seed. The user waits until the run says that it can continue, and is then away
// for about the given time, with some brief returns. The times of the job are in proportion to that time.
func GenerateNight(seed uint64, length time.Duration) Scenario {
	g := generator{rand.New(rand.NewPCG(seed, 1))}
	cluster := ShortQueue
	bare := BareQueue
	if length >= FullNight { // no step of the program would fit into a short wall time
		cluster = Cluster
		bare = NoHub
	}
	sites := pick(g, [][]SiteKind{
		{cluster}, {cluster}, {OneHost}, {NoHub}, {bare}, {Cloud},
		{OneHost, cluster}, {ManyHosts, cluster}, {cluster, Cloud}, {ManyHosts, cluster, Cloud},
	}...)

	s := g.scenario(seed, sites, length)
	s.Start = AtStatement
	s.Job.Takes = g.between(length/30, length/10)
	if s.Job.Checkpoint { // the program may outlast a pilot
		s.Job.Takes = g.between(length/6, length/2)
		s.Job.Tasks = min(s.Job.Tasks, 4)
	}

	for range g.IntN(maxEvents + 1) {
		s.Faults = append(s.Faults, g.event(s, nightFaults, length/4))
	}
	s.Actions = g.absences(length)

	// Only a launcher rents. Most users of a cloud stay for as long as the statement asks, but some leave at once.
	if slices.Contains(sites, Cloud) && !g.oneIn(4) {
		s.Start = AtRented
	}
	if !sites[0].hasHub() { // the run makes no statement about such a site
		s.Start = AtProgram
	}
	return s
}

// absences returns the user's actions during a night, and in the morning.
func (g generator) absences(length time.Duration) (list []Event) {
	n := 1 + g.IntN(maxAbsences)
	for range n {
		list = append(list, Event{
			After: g.anyMoment(time.Minute),
			Kind:  pick(g, LaptopSleeps, LaptopSleeps, LaptopSleeps, LauncherKilled),
			Which: g.IntN(6),
			For:   g.between(length/2, length*3/2) / time.Duration(n),
			Late:  g.lateness(),
		})
	}

	if g.oneIn(2) {
		morning := Event{After: g.anyMoment(time.Minute), Kind: pick(g, Interrupted, Interrupted, ShutDown, PlainGC), Which: g.IntN(6), For: time.Minute}
		list = append(list, morning)
	}
	return list
}

// lateness returns how long the network is missing after the laptop has woken or started.
func (g generator) lateness() time.Duration {
	if g.oneIn(2) {
		return 0
	}
	return g.between(time.Second, 2*time.Minute)
}

// scenario returns a scenario without events, for a job that takes about the given time.
func (g generator) scenario(seed uint64, sites []SiteKind, length time.Duration) Scenario {
	s := Scenario{Seed: seed, Sites: sites, Joined: len(sites) > 1 && g.oneIn(2), Job: g.job(sites[0])}
	if g.oneIn(3) {
		s.Slow = Slowness{Login: g.anyMoment(2 * time.Second), Scheduler: g.anyMoment(5 * time.Second)}
	}

	hasCloud := slices.Contains(sites, Cloud)
	if hasCloud || g.oneIn(3) {
		s.Busy = g.between(length/4, length/2)
	}
	if hasCloud {
		// The cap pays for one to four instances during the job, and for their traffic.
		hours := max(length, 30*time.Minute).Hours() * (1 + 3*g.Float64())
		s.Cap = iaas.Money(hours * float64(cloudtest.Price))
	}
	return s
}

func (g generator) job(first SiteKind) Job {
	job := Job{Checkpoint: g.oneIn(3)}
	if g.oneIn(3) {
		job.Workers = 1 + g.IntN(2)
	} else {
		job.Tasks = 4 + g.IntN(12)
	}

	if job.Tasks > 0 && g.oneIn(4) {
		job.AtOnce = 1 + g.IntN(3)
	}
	canWriteOutput := first != Cloud && first.hasHub()
	if canWriteOutput && g.oneIn(5) {
		job.OutAt = string(first)
	}
	return job
}

// event returns an event of one of the kinds that is possible in the scenario, at most after the given time.
func (g generator) event(s Scenario, kinds []EventKind, within time.Duration) Event {
	for {
		e := Event{
			After: g.between(time.Second, within),
			Kind:  pick(g, kinds...),
			Site:  pick(g, s.Sites...),
			Which: g.IntN(6),
			For:   g.between(5*time.Second, maxDelay),
			Late:  g.lateness(),
		}
		if e.Kind == JobsSuspended && g.oneIn(4) {
			e.For = g.between(maxDelay, maxSuspension)
		}
		if e.Kind == HostOffline && g.oneIn(4) {
			e.For = g.between(silenceLimit, 2*silenceLimit)
		}
		if slices.Contains(launcherAbsences, e.Kind) && !g.oneIn(3) { // a program ends meanwhile
			e.For = max(e.For, s.Job.Takes+time.Minute)
		}
		if s.allows(e) {
			return e
		}
	}
}

// allows reports whether a further event is possible at its site, and leaves the site enough machines for the job.
func (s Scenario) allows(e Event) bool {
	switch e.Kind {
	case JobsSuspended, QueueBusy, QueueRefuses, JobPreempted, JobCancelled, HomeIsFull:
		return e.Site.hasQueue()
	case HeadCutOff:
		return e.Site.hasQueue() || e.Site == ManyHosts
	case NodeFails:
		hasOtherNodes := e.Site != OneHost && e.Site != NoHub
		return hasOtherNodes && !s.Has(NodeFails)
	case HubPaused, HubKilled, HubTerminated:
		return e.Site.hasHub()
	}
	return true
}
