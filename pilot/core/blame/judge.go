package blame

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// A Judge holds the evidence about the hosts of one job. The zero value is ready to use. It is not safe for
// concurrent use.
type Judge struct {
	byName map[string]*Host
	hosts  []*Host          // in order of arrival
	tasks  map[uint32]*task // the tasks that have undecided failures, or that have failed and will run again

	doubtful []*Host // the hosts that Review must examine, in a deterministic order

	referenceWorkers int // the workers of all hosts with which others can be compared
}

// An Attempt is one run of a task. Its times are on the clock of the Judge's caller.
type Attempt struct {
	Task       uint32
	Start, End mono.Instant

	// The remaining fields describe a failure.
	Final    bool // the task has no retries left
	TimedOut bool // the task has reached its time limit
}

// A task has failed at least once.
type task struct {
	id       uint32
	failures []*failure
	final    bool // the task runs again only after a verdict
}

// A failure is a failed attempt.
type failure struct {
	task *task
	host *Host
	end  mono.Instant

	first     bool // the task had not failed before
	decided   bool
	spoiled   bool // the host was at fault
	compared  bool // the task was sent to another host because of this failure
	elsewhere outcome
}

// An outcome is the result of a failed task on another host.
type outcome uint8

const (
	unknown outcome = iota
	succeeded
	failed
)

// A Verdict is a decision about a host.
type Verdict struct {
	Kind  Kind
	Host  *Host
	Tasks []uint32
}

// A Kind says what the caller must do about a [Verdict].
type Kind uint8

// The kinds of verdict. A listed task may already be waiting or running again. The caller then does not start it twice.
const (
	// Compare asks the caller to run the listed tasks again, even if they have no retries left.
	Compare Kind = iota + 1

	// Convict reports that the host is at fault. The caller runs the listed tasks again. A task is listed once for
	// each attempt that must not count as a retry. If the host has had a success meanwhile, it is not [Host.Faulty].
	Convict

	// Recover reports that a task has succeeded on a host that was at fault.
	Recover
)

// Host returns the host with the given name, and adds it if it is new.
func (j *Judge) Host(name string) *Host {
	h := j.byName[name]
	if h == nil {
		if j.byName == nil {
			j.byName = make(map[string]*Host)
			j.tasks = make(map[uint32]*task)
		}
		h = &Host{Name: name, judge: j, threshold: minStreak}
		j.byName[name] = h
		j.hosts = append(j.hosts, h)
	}
	return h
}

// Succeeded records that an attempt has succeeded on h.
func (j *Judge) Succeeded(h *Host, a Attempt) {
	if t := j.tasks[a.Task]; t != nil {
		delete(j.tasks, a.Task)
		for _, f := range t.failures {
			f.setOutcome(f.host != h && !h.untrusted)
		}
	}

	h.succeeded()
	n := 0
	for n < len(h.open) && h.open[n].end <= a.Start {
		n++
	}
	j.decide(h.open[:n])
	h.open = h.open[n:]
}

// setOutcome records that the task of f has now succeeded. A success that proves nothing about the host of f
// counts in favour of that host.
func (f *failure) setOutcome(proves bool) {
	if !proves {
		f.elsewhere = failed
		return
	}
	if f.elsewhere == failed { // the host that had confirmed the failure was broken too
		f.host.threshold = minStreak
		f.host.tried = false
	}
	f.elsewhere = succeeded
}

// Failed records that an attempt has failed on h. It reports whether h is known to be at fault. The caller then runs
// the task again, and does not count the attempt as a retry.
func (j *Judge) Failed(now mono.Instant, h *Host, a Attempt) (spoiled bool) {
	t := j.tasks[a.Task]
	if t == nil {
		t = &task{id: a.Task}
		j.tasks[a.Task] = t
	}
	first := !slices.ContainsFunc(t.failures, func(f *failure) bool { return !f.spoiled })
	for _, f := range t.failures {
		if f.elsewhere != unknown {
			continue
		}
		if f.compared || (f.host != h && h.credible()) {
			f.elsewhere = failed
		}
	}

	f := &failure{task: t, host: h, end: a.End, first: first, decided: h.faulty, spoiled: h.faulty}
	t.failures = append(t.failures, f)
	t.final = a.Final && !h.faulty
	h.probe.failed(now, a)
	if h.faulty {
		return true
	}

	j.decide(h.add(f, a.TimedOut))
	if !h.doubtful {
		h.doubtful = true
		j.doubtful = append(j.doubtful, h)
	}
	return false
}

// Drop records that a task has ended for good, for a reason that says nothing about any host.
func (j *Judge) Drop(id uint32) {
	if t := j.tasks[id]; t != nil {
		delete(j.tasks, id)
		for _, f := range t.failures {
			f.setOutcome(false)
		}
	}
}

// decide marks failures as decided, and forgets the tasks that will not run again.
func (j *Judge) decide(list []*failure) {
	for _, f := range list {
		f.decided = true
		t := f.task
		if t.final && j.tasks[t.id] == t && !slices.ContainsFunc(t.failures, func(f *failure) bool { return !f.decided }) {
			delete(j.tasks, t.id)
		}
	}
}

// Review returns the verdicts that are due. Call it after attempts have ended, and when hosts come or go.
//
// finished reports whether a host has ended its tasks while none waits. No later success can clear such a host, so
// a single failure is enough to suspect it.
func (j *Judge) Review(now mono.Instant, finished func(*Host) bool) (list []Verdict) {
	for _, h := range j.doubtful {
		if h.recovered {
			h.recovered = false
			list = append(list, Verdict{Kind: Recover, Host: h})
		}
		hasUntriedFailure := h.streak > 0 && !h.tried && !h.faulty
		if h.isSuspect() || (hasUntriedFailure && finished(h)) {
			h.startTrial(now)
		}
		if len(h.trial) > 0 {
			list = j.try(h, list)
		}
	}

	j.doubtful = slices.DeleteFunc(j.doubtful, func(h *Host) bool {
		h.doubtful = h.faulty || h.failing() || len(h.trial) > 0
		return !h.doubtful
	})
	return list
}

// majority is the number of equal comparisons that decide a trial.
const majority = 2

// try advances the trial of h, and appends its verdicts to list.
func (j *Judge) try(h *Host, list []Verdict) []Verdict {
	var count [failed + 1]int
	var wanted []*failure
	for _, f := range h.evidence() {
		if max(count[succeeded], count[failed])+count[unknown] >= majority {
			break
		}
		count[f.elsewhere]++
		if f.elsewhere == unknown && !f.compared {
			wanted = append(wanted, f)
		}
	}

	switch {
	case count[succeeded] >= majority:
		return append(list, Verdict{Convict, h, j.convict(h)})
	case count[unknown] == 0:
		j.decide(h.acquit())
	case len(wanted) > 0 && j.HasReference(h):
		v := Verdict{Kind: Compare, Host: h}
		for _, f := range wanted {
			f.compared = true
			f.task.final = false
			v.Tasks = append(v.Tasks, f.task.id)
		}
		h.keepEvidence()
		return append(list, v)
	}
	return list
}

// convict marks h as faulty, and returns the tasks to repeat.
func (j *Judge) convict(h *Host) (tasks []uint32) {
	spoiled := h.convict()
	for _, f := range spoiled {
		f.spoiled = true
		if j.tasks[f.task.id] == f.task { // otherwise the task has succeeded meanwhile
			f.task.final = false
			tasks = append(tasks, f.task.id)
		}
	}
	j.decide(spoiled)
	return tasks
}

// HasReference reports whether there is another host with which h can be compared.
func (j *Judge) HasReference(h *Host) bool { return j.ReferenceWorkers(h) > 0 }

// ReferenceWorkers returns the number of workers on the other hosts with which h can be compared.
func (j *Judge) ReferenceWorkers(h *Host) int { return j.referenceWorkers - h.counted }

// Paused reports whether h may only get probes.
func (j *Judge) Paused(h *Host) bool {
	if h.faulty {
		return true
	}
	return h.failsOnTrial() && !h.credible() && j.HasReference(h)
}

// Probes returns how many tasks a paused host may start now. The caller must report them with [Judge.Probed].
// If it returns 0, next is the time of the next probe.
func (j *Judge) Probes(now mono.Instant, h *Host) (n int, next mono.Instant) {
	if now < h.probe.at {
		return 0, h.probe.at
	}
	return h.probe.size, now
}

// Probed records that a paused host has got tasks.
func (j *Judge) Probed(now mono.Instant, h *Host) { h.probe.started(now) }

// Avoids reports whether a task must wait for another host than h. A task that has failed runs again on a
// host where it has not failed, if there is one that seems healthy.
func (j *Judge) Avoids(h *Host, id uint32) bool {
	t := j.tasks[id]
	if t == nil {
		return false
	}
	suits := func(h *Host) bool {
		return h.isReference() && !slices.ContainsFunc(t.failures, func(f *failure) bool { return f.host == h && !f.spoiled })
	}
	if suits(h) || !j.HasReference(h) {
		return false
	}
	return !h.isReference() || slices.ContainsFunc(j.hosts, suits)
}

// Compares reports whether a trial waits for the outcome of a task.
func (j *Judge) Compares(id uint32) bool {
	t := j.tasks[id]
	return t != nil && slices.ContainsFunc(t.failures, func(f *failure) bool { return f.compared && f.elsewhere == unknown })
}

// Undecided reports whether a verdict may still ask for a failed task to run again.
func (j *Judge) Undecided(id uint32) bool {
	t := j.tasks[id]
	return t != nil && slices.ContainsFunc(t.failures, func(f *failure) bool { return !f.decided })
}

// Disputed returns the number of tasks without retries whose failure is probably caused by their host: the host is on
// trial or has had no success, and there is another to compare it with.
func (j *Judge) Disputed() (n int) {
	for _, h := range j.doubtful {
		if !j.HasReference(h) {
			continue
		}
		list := h.trial
		if !h.proven {
			list = slices.Concat(list, h.open)
		}
		for _, f := range list {
			isLatest := f == f.task.failures[len(f.task.failures)-1]
			if f.task.final && isLatest && f.first {
				n++
			}
		}
	}
	return n
}

// Stalled returns the hosts whose trial cannot proceed until another host has workers.
func (j *Judge) Stalled() (list []*Host) {
	for _, h := range j.doubtful {
		if len(h.trial) > 0 && !j.HasReference(h) {
			list = append(list, h)
		}
	}
	return list
}
