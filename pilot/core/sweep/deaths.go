package sweep

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/blame"
)

// A task can kill its pilot, for example by exceeding the memory of the batch job. The tasks that were running are
// then suspects. Those that are present at a second death run in small groups, and finally alone. A task is guilty
// if yet another pilot dies while it runs alone, on another host if there is one. More deaths are required where pilots also die by chance.
const (
	deathsToIsolate = 2
	deathsToConvict = 3
	maxDeaths       = 6 // a task that has run alone is guilty after this many deaths, whatever the chance
	groupDivisor    = 8 // each death makes the groups of suspects this many times smaller

	progressTime = time.Hour // see [Deaths.maySuspect]

	// causeTimeout is how long a guilty task waits for the scheduler's reason, and for the other suspects to run. Schedulers
	// are polled once a minute.
	causeTimeout = 75 * time.Second
)

// Deaths is the part of a [Dispatcher] that finds the tasks that kill their pilots.
type Deaths struct {
	*state
	suspects map[uint32]*suspect
	guilty   []uint32 // the tasks that have yet to be given up

	ended     int // attempts that have ended without a death
	bystander int // attempts that were lost in a death whose tasks have all been cleared since
}

type suspect struct {
	losses []*loss      // the deaths at which the task was present
	since  mono.Instant // when the task was found guilty; 0 if it was not
}

// A loss is the end of a pilot that was running tasks.
type loss struct {
	host      *host
	tasks     []uint32
	suspects  int  // the number of those tasks that are not cleared
	counted   bool // the loss counts as a death
	scheduled bool // a scheduler may explain the loss, and has not done so yet
	cause     wire.Reason
	memory    int64 // the memory of the pilot, in bytes
}

// isDeath reports whether a pilot that is gone for the given reason may have been killed by a task. A pilot that
// gets a signal first is more often preempted or cancelled, so only the scheduler can make that a death.
func isDeath(why wire.Reason) bool {
	switch why.Code {
	case wire.ReasonKilled, wire.ReasonEnded, wire.ReasonDisconnected, wire.ReasonSilent, wire.ReasonReportedGone, wire.ReasonUnreachable:
		return true
	}
	return false
}

// interrupted records that the end of p has interrupted task i.
func (ds *Deaths) interrupted(p *pilot, i uint32) {
	if p.guest {
		return
	}
	if p.loss == nil {
		p.loss = &loss{host: p.host, scheduled: p.inBatchJob, memory: p.memory}
	}
	if !slices.Contains(p.loss.tasks, i) { // both the pilot and its hub may report the attempt
		p.loss.tasks = append(p.loss.tasks, i)
	}
}

// lost records that p is gone. It must be called while p still has its tasks. pace is the usual duration of a
// task, or 0.
func (ds *Deaths) lost(now mono.Instant, p *pilot, why wire.Reason, pace time.Duration, fx *Effects) {
	if !isDeath(why) {
		return
	}

	// Pilots report only the ends of tasks, and only after a delay. Tasks that run again start before all others.
	started := p.mostSlots + p.exited
	if pace > 0 {
		started += p.mostSlots * int((maxBundleWait+p.refillTime())/pace)
	}

	seen := make(map[uint32]bool)
	for _, i := range p.order {
		if !ds.has(p, i) || seen[i] {
			continue
		}
		if len(seen) < started || ds.tasks[i].again {
			seen[i] = true
			ds.interrupted(p, i)
		}
	}

	ds.count(now, p, fx)
}

// Explain records the scheduler's reason for the end of a pilot. Its code is [wire.ReasonPilotMemory] or
// [wire.ReasonOutlastsPilots] if the pilot has exceeded such a limit, and otherwise [wire.ReasonKillsPilots].
func (ds *Deaths) Explain(now mono.Instant, id wire.NodeID, cause wire.Reason, fx *Effects) {
	p := ds.index[id]
	if p == nil || p.loss == nil {
		return
	}
	p.loss.cause = cause
	p.loss.scheduled = false
	if cause.Code != wire.ReasonKillsPilots {
		ds.count(now, p, fx)
	}
}

// count counts the loss of p against its tasks.
func (ds *Deaths) count(now mono.Instant, p *pilot, fx *Effects) {
	l := p.loss
	if l == nil || l.counted {
		return
	}
	l.counted = true

	isolated := 0
	for _, i := range l.tasks {
		if !ds.maySuspect(now, l, i) {
			continue
		}

		s := ds.suspects[i]
		if s == nil {
			s = new(suspect)
			ds.suspects[i] = s
		}
		s.losses = append(s.losses, l)
		l.suspects++

		if len(s.losses) == deathsToIsolate {
			ds.markAgain(i)
			isolated++
		}
		if len(l.tasks) == 1 && len(s.losses) >= ds.deathsNeeded(s) && !s.isGuilty() {
			s.since = max(now, 1)
			ds.guilty = append(ds.guilty, i)
		}
	}

	if i := l.tasks[0]; ds.suspects[i] != nil { // the host may be the cause too; one death is one failure
		p.host.latest = p
		ds.judge.Failed(now, p.host.Host, blame.Attempt{Task: i, Start: now, End: now})
		ds.markAgain(i)
	}
	if isolated > 0 {
		fx.Notices = append(fx.Notices, Notice{p.id, wire.Reason{Code: wire.ReasonIsolating, Number: int64(isolated)}})
	}
}

// maySuspect reports whether loss l counts against task i. A task with checkpoints that has run for long has probably
// made progress, and would meet many deaths in its life.
func (ds *Deaths) maySuspect(now mono.Instant, l *loss, i uint32) bool {
	t := &ds.tasks[i]
	progressed := ds.spec.Checkpoints && seconds(now.Elapsed())-t.since > seconds(progressTime)
	return t.state <= taskAssigned && (!progressed || !l.cause.IsZero())
}

// returned records that p is alive. If it was considered dead, only its connection had failed.
func (ds *Deaths) returned(p *pilot) {
	if p.loss == nil || !p.loss.counted {
		return
	}
	for _, i := range p.loss.tasks {
		if s := ds.suspects[i]; s != nil {
			s.losses = slices.DeleteFunc(s.losses, func(l *loss) bool { return l == p.loss })
			s.since = 0
		}
	}
	p.loss = nil
}

// cleared records that task i has ended without killing its pilot.
func (ds *Deaths) cleared(i uint32) {
	ds.ended++
	s := ds.suspects[i]
	if s == nil {
		return
	}
	delete(ds.suspects, i)
	for _, l := range s.losses {
		l.suspects--
		if l.suspects == 0 {
			ds.bystander += len(l.tasks)
		}
	}
}

// deathsNeeded returns after how many deaths the task of s is guilty. By chance, that must happen to fewer than one task
// in a hundred sweeps.
func (ds *Deaths) deathsNeeded(s *suspect) int {
	chance := float64(ds.bystander) / float64(ds.bystander+ds.ended+1)
	n := deathsToConvict
	if s.mayBeSitesFault() {
		n++
	}
	for n < maxDeaths && float64(len(ds.tasks))*math.Pow(chance, float64(n)) > 0.01 {
		n++
	}
	return n
}

// mayBeSitesFault reports whether the task has died on several hosts, on none of which any task has succeeded, and no
// scheduler has named a limit. Each new instance of a broken site would otherwise count against the first task, which a
// working site could run. See TestTaskOutlivesBrokenSite.
func (s *suspect) mayBeSitesFault() bool {
	isEvidence := func(l *loss) bool {
		exceededLimit := l.cause.Code == wire.ReasonPilotMemory || l.cause.Code == wire.ReasonOutlastsPilots
		return l.host.Proven() || exceededLimit
	}
	elsewhere := func(l *loss) bool { return l.host != s.losses[0].host }
	return slices.ContainsFunc(s.losses, elsewhere) && !slices.ContainsFunc(s.losses, isEvidence)
}

func (s *suspect) isGuilty() bool { return s != nil && s.since != 0 }

// groupSize returns how many tasks may share a pilot that runs task i. It is 0 if the task need not be isolated.
func (ds *Deaths) groupSize(i uint32) int {
	s := ds.suspects[i]
	if s == nil || len(s.losses) < deathsToIsolate {
		return 0
	}
	return max(1, len(s.losses[len(s.losses)-1].tasks)/groupDivisor)
}

// allows reports whether p may take task i.
func (ds *Deaths) allows(p *pilot, i uint32) bool {
	size := ds.groupSize(i)
	switch {
	case ds.suspects[i].isGuilty(), size > 0 && (p.host.Untrusted() || ds.needsOtherHost(p, i)):
		return false
	case p.assigned == 0:
		return true
	case size == 0:
		return p.isolates == 0
	}
	return p.assigned < min(size, p.isolates)
}

// needsOtherHost reports whether all deaths of task i were on the host of p, and another host could tell whether
// that was their cause.
func (ds *Deaths) needsOtherHost(p *pilot, i uint32) bool {
	elsewhere := func(l *loss) bool { return l.host != p.host }
	return !slices.ContainsFunc(ds.suspects[i].losses, elsewhere) && ds.judge.HasReference(p.host.Host)
}

// assigned records that p is about to get task i.
func (ds *Deaths) assigned(p *pilot, i uint32) {
	size := ds.groupSize(i)
	if p.assigned == 0 || size < p.isolates {
		p.isolates = size
	}
}

// isolating reports whether p runs suspects, and no other tasks.
func (p *pilot) isolating() bool { return p.isolates > 0 && p.assigned > 0 }

// verdict returns the exit of a guilty task, and whether the scheduler may still explain it better.
func (s *suspect) verdict() (exit wire.Exit, provisional bool) {
	why := wire.Reason{Code: wire.ReasonKillsPilots}
	for _, l := range s.losses {
		provisional = provisional || l.scheduled
		if why.Code == wire.ReasonKillsPilots && !l.cause.IsZero() {
			why = l.cause
		}
	}
	why.Number = int64(len(s.losses))
	why.Total = s.losses[len(s.losses)-1].memory

	const sigkill = 9
	if why.Code == wire.ReasonOutlastsPilots {
		return wire.Exit{Reason: wire.ExitLimit, Why: why}, false
	}
	return wire.Exit{Reason: wire.ExitProgram, Signal: sigkill, Why: why}, provisional && why.Code == wire.ReasonKillsPilots
}

// convict calls giveUp for each guilty task whose cause is known or overdue. It returns when it is due again, or 0.
func (ds *Deaths) convict(now mono.Instant, giveUp func(uint32, wire.Exit)) (next mono.Instant) {
	hasOpenSuspects := len(ds.suspects) > len(ds.guilty)
	ds.guilty = slices.DeleteFunc(ds.guilty, func(i uint32) bool {
		s := ds.suspects[i]
		if !s.isGuilty() || ds.tasks[i].state > taskAssigned {
			return true
		}

		// The other suspects may have shown that many pilots die by chance. Without this, a series of accidents would fail
		// a harmless task. See TestSweepUnderFaults.
		if len(s.losses) < ds.deathsNeeded(s) {
			s.since = 0
			return true
		}

		exit, provisional := s.verdict()
		mayChange := provisional || hasOpenSuspects
		if due := s.since.Add(causeTimeout); mayChange && now < due && ds.stopped.IsZero() {
			next = cmp.Or(next, due)
			return false
		}

		if exit.Why.Code == wire.ReasonPilotMemory && ds.spec.NextMemory {
			exit.Signal = 0
			exit.Why = wire.Reason{Code: wire.ReasonOverMemory, Total: exit.Why.Total}
		}

		delete(ds.suspects, i)
		giveUp(i, exit)
		return true
	})
	return next
}
