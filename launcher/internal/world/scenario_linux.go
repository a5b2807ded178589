package world

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// A Scenario is a story that [Generate] or [GenerateNight] has made up.
type Scenario struct {
	Seed    uint64
	Sites   []SiteKind
	Spare   SiteKind      // a further site that the user may add; empty if there is none
	Joined  bool          // the sites reach each other
	Slow    Slowness      // of all sites but the cloud
	Busy    time.Duration // for how long the clusters start no job at first
	Cap     iaas.Money
	Job     Job
	Session bool // the job runs in a session of "zorilla up"

	// The faults and the user's actions are two independent sequences, which both begin at Start.
	Start   Moment
	Faults  []Event
	Actions []Event
}

// A Moment is a point in the progress of a job.
type Moment string

// The moments at which the events of a scenario can begin.
const (
	AtCommand   Moment = "the command"
	AtProgram   Moment = "the first start of the program"
	AtStatement Moment = "the statement that the run can continue"   // the start of a night
	AtRented    Moment = "a statement that names no further renting" // the same, for a user who reads all of it
)

// A SiteKind is a kind of site. Its value is the site's name.
type SiteKind string

// The kinds of site.
const (
	OneHost    SiteKind = "solo"  // an SSH host with two slots
	NoHub      SiteKind = "bare"  // the same, with hub = "none"
	ManyHosts  SiteKind = "lab"   // three SSH hosts behind a login host
	Cluster    SiteKind = "das"   // three nodes behind a batch queue
	ShortQueue SiteKind = "short" // a cluster whose wall time ends during the job
	BareQueue  SiteKind = "plain" // the same, with hub = "none"
	Cloud      SiteKind = "sky"
)

func (k SiteKind) hasQueue() bool { return k == Cluster || k == ShortQueue || k == BareQueue }
func (k SiteKind) hasHub() bool   { return k != NoHub && k != BareQueue }

// An Event is a fault or an action of the user.
type Event struct {
	After time.Duration // from the start of the previous fault, or from the end of the previous action
	Kind  EventKind
	Site  SiteKind
	Which int           // chooses one of the site's pilots or machines, or a variant of the event
	For   time.Duration // how long the event lasts, if it does
	Late  time.Duration // how long after the laptop's waking its network returns
}

// An EventKind describes an event in words.
type EventKind string

// Faults that only delay. They may overlap.
const (
	LaptopOffline  EventKind = "the laptop is offline"
	LauncherPaused EventKind = "the launcher is paused"
	HubPaused      EventKind = "a hub is paused"
	PilotPaused    EventKind = "a pilot is paused"
	HostFrozen     EventKind = "a host is frozen"
	HostOffline    EventKind = "a host is offline"
	HeadCutOff     EventKind = "the login host is cut off from its nodes"
	JobsSuspended  EventKind = "the batch jobs are suspended"
	QueueBusy      EventKind = "the queue is busy"
	QueueRefuses   EventKind = "the scheduler refuses submissions"
	SyncFails      EventKind = "a sync on the laptop fails"
	SiteSyncFails  EventKind = "a sync on the host of a hub fails"
	HomeIsFull     EventKind = "the quota of a cluster's home is used up"
	WritesFail     EventKind = "the output directory is unavailable"
)

// Faults that end something.
const (
	PilotKilled     EventKind = "a pilot is killed"
	HubKilled       EventKind = "a hub is killed"
	PilotTerminated EventKind = "a pilot is terminated"
	HubTerminated   EventKind = "a hub is terminated"
	NodeFails       EventKind = "a node loses power, or its instance is reclaimed"
	JobPreempted    EventKind = "batch jobs are preempted"
	JobCancelled    EventKind = "an administrator cancels a batch job"
)

// The actions of the user.
const (
	LaptopSleeps   EventKind = "the laptop sleeps"
	LauncherKilled EventKind = "the launcher is killed"
	ShutDown       EventKind = "the laptop shuts down"
	Interrupted    EventKind = "the user presses Ctrl-C"
	PlainGC        EventKind = "the user runs gc"
	TasksCancelled EventKind = "the user cancels tasks" // see [Scenario.WithCancels]

	// See [Scenario.WithUpdates].
	LimitChanged  EventKind = "the user changes -j"
	SiteAdded     EventKind = "the user adds the spare site"
	SiteDropped   EventKind = "the user drops a site"
	PilotsChanged EventKind = "the user changes the pilots of a site"
)

// The choices of events for [Generate].
var (
	Delays = []EventKind{
		LaptopSleeps, LaptopOffline, LauncherPaused, HubPaused, PilotPaused, HostFrozen, HostOffline, HeadCutOff,
		JobsSuspended, QueueBusy, QueueRefuses, SyncFails, SiteSyncFails, WritesFail, PlainGC,
	}
	Losses = []EventKind{
		PilotKilled, HubKilled, PilotTerminated, HubTerminated, NodeFails, JobPreempted, JobCancelled,
		LauncherKilled, ShutDown, Interrupted,
	}
	AllEvents = slices.Concat(Delays, Losses)
)

func (k EventKind) isAction() bool {
	return slices.Contains([]EventKind{LaptopSleeps, LauncherKilled, ShutDown, Interrupted, PlainGC, TasksCancelled}, k)
}

// launcherAbsences are the events during which a running job has no launcher.
var launcherAbsences = []EventKind{LaptopSleeps, LaptopOffline, LauncherPaused, LauncherKilled}

// Has reports whether the scenario has an event of one of the kinds.
func (s Scenario) Has(kinds ...EventKind) bool {
	return slices.ContainsFunc(slices.Concat(s.Faults, s.Actions), func(e Event) bool { return slices.Contains(kinds, e.Kind) })
}

// Applies reports whether the scenario is meant to put a promise to the test. Every promise is checked in any case.
func (s Scenario) Applies(p Promise) bool {
	switch p {
	case Kept:
		return s.Has(launcherAbsences...)
	case Checkpoints:
		losesPilot := s.Has(PilotKilled, PilotTerminated, NodeFails, JobPreempted, JobCancelled)
		endsEarly := s.Job.Tasks == 0 && s.Has(Interrupted, ShutDown) // only a sweep is run again
		return s.Job.Checkpoint && losesPilot && !endsEarly
	case Continues:
		return s.Start == AtStatement || s.Start == AtRented
	case Cancelled:
		return s.Has(TasksCancelled)
	case Dropped:
		return s.Has(SiteDropped)
	case Cap, Idle:
		return slices.Contains(s.Sites, Cloud)
	}
	return true
}

func (s Scenario) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: at %v, zorilla run %s", s.Seed, s.Sites, s.Job)
	if s.Spare != "" {
		fmt.Fprintf(&b, ", with the spare site %s", s.Spare)
	}
	if s.Session {
		b.WriteString(", in a session")
	}
	fmt.Fprintf(&b, "\n  one network: %v; the queues are busy for %v; the cap is %v; delays: %+v", s.Joined, s.Busy, s.Cap, s.Slow)

	fmt.Fprintf(&b, "\n  the events begin with %s", s.Start)
	for _, e := range s.Faults {
		fmt.Fprintf(&b, "\n  fault after %v: %s (site %s, choice %d, for %v)", e.After, e.Kind, e.Site, e.Which, e.For)
	}
	for _, e := range s.Actions {
		fmt.Fprintf(&b, "\n  action after %v: %s (site %s, choice %d, for %v, network %v later)", e.After, e.Kind, e.Site, e.Which, e.For, e.Late)
	}
	return b.String()
}
