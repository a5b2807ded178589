package blame

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

const (
	minStreak    = 3       // the number of consecutive failures after which a host is first suspected
	maxUndecided = 100_000 // limit on the undecided failures of a host; older ones count against their tasks
)

// A Host is a machine that runs tasks.
type Host struct {
	Name string

	judge     *Judge
	workers   int
	untrusted bool
	counted   int  // the part of workers that is included in judge.referenceWorkers
	doubtful  bool // the host is in judge.doubtful

	proven    bool // a task has succeeded here
	faulty    bool // the host was convicted, and no task has succeeded here since
	recovered bool // the host is no longer faulty, which has yet to be reported

	// The streak consists of the failures since the last success. It omits tasks that had failed before.
	streak    int
	timeouts  int  // like streak, for tasks that reached their time limit
	threshold int  // the length of the streak at which the host is suspected
	tried     bool // a trial has covered the whole streak

	open   []*failure // undecided failures that no trial covers, oldest first
	trial  []*failure // the failures that the current trial decides, oldest first; empty if there is no trial
	chosen []*failure // the trial's evidence, once a comparison has started

	probe prober
}

// Workers returns the number of tasks that the host can run at once. It is 0 while the host is unavailable.
func (h *Host) Workers() int { return h.workers }

// SetWorkers sets the value of [Host.Workers].
func (h *Host) SetWorkers(n int) {
	h.workers = n
	h.recount()
}

// Untrusted reports whether the host's results prove nothing about other hosts.
func (h *Host) Untrusted() bool { return h.untrusted }

// SetUntrusted sets the value of [Host.Untrusted].
func (h *Host) SetUntrusted(untrusted bool) {
	h.untrusted = untrusted
	h.recount()
}

// recount updates the judge's count of workers after a change that affects [Host.isReference].
func (h *Host) recount() {
	h.judge.referenceWorkers -= h.counted
	h.counted = 0
	if h.isReference() {
		h.counted = h.workers
	}
	h.judge.referenceWorkers += h.counted
}

// Faulty reports whether the host was convicted, and no task has succeeded on it since.
func (h *Host) Faulty() bool { return h.faulty }

// Proven reports whether a task has succeeded on the host.
func (h *Host) Proven() bool { return h.proven }

// Suspicious reports whether so many tasks have failed in a row that the host is no reference for others.
func (h *Host) Suspicious() bool { return h.faulty || h.streak >= minStreak || h.hangs(minStreak) }

// Streak returns the number of consecutive failures since the host's last success.
func (h *Host) Streak() int { return h.streak + h.timeouts }

func (h *Host) failing() bool { return h.Streak() > 0 }

// failsOnTrial reports whether the streak that has led to a trial still lasts.
func (h *Host) failsOnTrial() bool { return len(h.trial) > 0 && len(h.open) == 0 && h.failing() }

// hangs reports whether all workers have timed out. Timeouts alone mean little, because the longest tasks end last.
func (h *Host) hangs(threshold int) bool { return h.timeouts >= max(threshold, h.workers) }

// credible reports whether a failure on h is evidence against the task.
func (h *Host) credible() bool { return !h.untrusted && !h.Suspicious() }

func (h *Host) isReference() bool { return h.workers > 0 && h.credible() }

func (h *Host) isSuspect() bool {
	if h.faulty || h.tried {
		return false
	}
	return h.streak >= h.threshold || h.hangs(h.threshold)
}

// succeeded ends the streak. The threshold shrinks again, because tasks that fail are often neighbours.
func (h *Host) succeeded() {
	h.proven = true
	h.recovered = h.recovered || h.faulty
	h.faulty = false
	h.streak = 0
	h.timeouts = 0
	h.threshold = max(minStreak, h.threshold-1)
	h.probe = prober{}
	h.recount()
}

// add adds an undecided failure, and returns the old ones that exceed the limit.
func (h *Host) add(f *failure, timedOut bool) (dropped []*failure) {
	list := &h.open
	if h.failsOnTrial() {
		list = &h.trial
	}
	*list = append(*list, f)
	extra := max(0, len(*list)-maxUndecided)
	dropped = (*list)[:extra]
	*list = (*list)[extra:]

	if f.first {
		h.tried = false
		if timedOut {
			h.timeouts++
		} else {
			h.streak++
		}
		h.recount()
	}
	return dropped
}

// startTrial begins a trial of the open failures, or adds them to the current one.
func (h *Host) startTrial(now mono.Instant) {
	h.trial = append(h.trial, h.open...)
	h.open = nil
	if h.probe.size == 0 {
		h.probe = newProber(now)
	}
}

// evidence returns the failures whose comparison decides the trial. They are those that were chosen before, and
// then the newest ones.
func (h *Host) evidence() []*failure {
	list := slices.Clone(h.chosen)
	for _, f := range slices.Backward(h.trial) {
		if len(list) == 2*majority-1 {
			break
		}
		if f.first && !slices.Contains(list, f) {
			list = append(list, f)
		}
	}
	return list
}

// keepEvidence prevents later failures from replacing the evidence.
func (h *Host) keepEvidence() { h.chosen = h.evidence() }

// acquit ends the trial in favour of the host, and returns the failures that are now decided. While the streak
// lasts, none is: the next trial may end differently.
func (h *Host) acquit() (decided []*failure) {
	h.threshold = max(h.threshold, 2*len(h.trial))
	h.probe = prober{}
	if h.failsOnTrial() {
		h.open = h.trial
		h.tried = true
	} else {
		decided = h.trial
	}
	h.trial = nil
	h.chosen = nil
	return decided
}

// convict ends the trial against the host, and returns the failures that the host has caused. A host that has had a
// success meanwhile is not paused.
func (h *Host) convict() (spoiled []*failure) {
	spoiled = h.trial
	h.faulty = h.failsOnTrial()
	h.trial = nil
	h.chosen = nil
	h.threshold = minStreak
	h.recount()
	return spoiled
}

// probeBackoff paces the probes of a paused host.
var probeBackoff = backoff.Policy{First: 2 * time.Second, Max: 5 * time.Minute}

// A prober schedules the probes of a paused host. A task that succeeds may take hours, so the probes double in size as
// long as they run for longer than the failed tasks did.
type prober struct {
	at    mono.Instant // when the next probe is due
	size  int          // the number of tasks in the next probe; 0 if the host was not suspected
	delay time.Duration
	took  time.Duration // the run time of the latest failure
	sent  bool          // a probe was started, and none has failed since
}

func newProber(now mono.Instant) prober {
	return prober{at: now.Add(probeBackoff.First), size: 1, delay: probeBackoff.First}
}

const maxProbe = 1 << 16 // limit on the tasks of one probe

func (p *prober) started(now mono.Instant) {
	p.at = now.Add(max(p.delay, 2*p.took))
	p.size = min(2*p.size, maxProbe)
	p.sent = true
}

func (p *prober) failed(now mono.Instant, a Attempt) {
	if p.size == 0 {
		return
	}
	if p.sent {
		p.delay = probeBackoff.Next(p.delay)
	}
	*p = prober{at: now.Add(p.delay), size: 1, delay: p.delay, took: a.End.Sub(a.Start)}
}
