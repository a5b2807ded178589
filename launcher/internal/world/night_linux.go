package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// A Night is a story that [GenerateNight] has made up. The user starts a job, waits until the run says that it can
// continue, and is away for long. The faults happen in that time.
type Night struct {
	Scenario
	Busy    time.Duration // for how long the clusters start no job at first
	Evening time.Duration // how long the user stays after the run's statement
	Length  time.Duration
	Killed  bool // the launcher is killed, and the user runs gc and attach in the morning; otherwise the laptop sleeps
}

// nightFaults are the faults at the sites.
var nightFaults = []FaultKind{HubPaused, PilotPaused, HostOffline, JobsSuspended, QueueBusy, PilotKilled, HubKilled, NodeFails, JobPreempted}

// FullNight is the length of a night in which the sites have their default wall times and lifetimes.
const FullNight = 8 * time.Hour

// GenerateNight returns the night of a seed. The times of the job are in proportion to the night's length.
func GenerateNight(seed uint64, length time.Duration) Night {
	r := rand.New(rand.NewPCG(seed, 1))
	n := Night{
		Scenario: Scenario{Seed: seed},
		Evening:  between(r, 0, time.Minute),
		Length:   length,
		Killed:   r.IntN(2) == 0,
	}

	cluster := ShortQueue
	if length >= FullNight {
		cluster = Cluster
	}
	choices := [][]SiteKind{{cluster}, {cluster}, {OneHost}, {Cloud}, {ManyHosts, cluster}, {cluster, Cloud}, {ManyHosts, cluster, Cloud}}
	n.Sites = choices[r.IntN(len(choices))]
	if r.IntN(2) == 0 {
		n.Busy = between(r, time.Minute, length/2)
	}

	n.Job = n.generateJob(r)
	n.Job.Takes = between(r, length/30, length/10)
	if n.Job.Checkpoint { // the program may outlast a pilot
		n.Job.Takes = between(r, length/6, length/2)
		n.Job.Tasks = min(n.Job.Tasks, 4)
	}

	for range r.IntN(maxFaults) {
		f := Fault{
			After: between(r, time.Second, length/4),
			Kind:  nightFaults[r.IntN(len(nightFaults))],
			Site:  n.Sites[r.IntN(len(n.Sites))],
			Which: r.IntN(6),
			For:   between(r, 5*time.Second, maxDelay),
		}
		if n.allows(f) {
			n.Faults = append(n.Faults, f)
		}
	}

	// A launcher that has taken over does not replace instances.
	losesInstance := length >= FullNight || n.Has(PilotKilled, NodeFails)
	if slices.Equal(n.Sites, []SiteKind{Cloud}) && losesInstance {
		n.Killed = false
	}
	return n
}

func (n Night) String() string {
	return fmt.Sprintf("%v\n  the queues are busy for %v; the user leaves after %v, for %v (launcher killed: %v)",
		n.Scenario, n.Busy, n.Evening, n.Length, n.Killed)
}

// Play plays the night in a world.
func (n Night) Play(w *World) {
	w.Logf("%s", n)
	sites := make(map[SiteKind]*Site)
	for _, kind := range n.Sites {
		sites[kind] = kind.add(w)
		if sites[kind].queue != nil && n.Busy > 0 {
			go sites[kind].Occupy(n.Busy)
		}
	}

	run := w.Start(n.Job)
	w.expect("a site to be ready", n.Length, func() bool { return len(run.ready) > 0 || run.result != nil })
	if slices.Contains(n.Sites, Cloud) {
		run.AwaitStarts(1) // only a launcher rents
	}
	w.Sleep(n.Evening)

	if !run.Ended() {
		n.stayAway(run, sites)
	}
	run.Succeeds()
}

func (n Night) stayAway(run *Launch, sites map[SiteKind]*Site) {
	w, morning := run.w, time.After(n.Length)
	if n.Killed {
		run.Launcher().Kill()
	} else {
		go w.CloseLaptop(n.Length)
	}

	for _, f := range n.Faults {
		w.Sleep(f.After)
		f.apply(run, sites[f.Site])
	}
	<-morning

	if n.Killed && !run.Ended() {
		w.GC()
		w.Require(run.Attach(), "the run cannot be attached")
	}
}
