package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file cancels tasks, and judges the promise [Cancelled].

const (
	cancelTimeout = 10 * time.Second // how long the command waits for its launcher
	cancelDelay   = time.Second      // how long after the command's answer a program may still run
)

// A cancellation is what the user was told about a cancelled task.
type cancellation struct {
	isDropped bool
	answered  time.Time        // zero until the command has answered
	unaware   []string         // the sites that the answer has named as unconfirmed
	stopped   []wire.SessionID // earlier runs whose nodes have missed their stop
}

// Cancel runs "zorilla cancel RUN SELECTOR" for a run that has a launcher.
func (l *Launch) Cancel(request control.CancelRequest) (control.CancelReply, error) {
	w := l.w
	w.Logf("$ zorilla cancel RUN %v, drop: %t", request.Selector, request.Drop)
	client, err := control.OpenRun(w.state(), l.ID())
	if err != nil {
		return control.CancelReply{}, err
	}

	ctx, cancel := context.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	earlier := len(Events[record.TasksCancelled](l))
	reply, err := client.On(l.Launcher()).CancelTasks(ctx, request)
	w.Logf("zorilla: %+v, %v", reply, err)
	if err != nil || reply.Changed == 0 {
		return reply, err
	}

	answered := time.Now()
	own := wire.SessionID(l.record().Owner())
	var stopped []wire.SessionID
	for _, p := range w.find(func(p *Process) bool { return p.session != own }) {
		stopped = append(stopped, p.session)
	}

	w.settle()
	events := Events[record.TasksCancelled](l)[earlier:]
	w.Require(len(events) > 0, "the cancellation has no event")
	w.locked(func() {
		for _, e := range events {
			for _, number := range e.Numbers {
				l.cancelled[tasks.Name(number)] = cancellation{e.Dropped, answered, reply.Unaware, stopped}
			}
		}
	})
	w.noteProtected(Cancelled)
	return reply, nil
}

// noteCancelled records the tasks of an event. The caller holds w.mu.
func (l *Launch) noteCancelled(e record.TasksCancelled) {
	for _, number := range e.Numbers {
		c := l.cancelled[tasks.Name(number)]
		c.isDropped = e.Dropped
		l.cancelled[tasks.Name(number)] = c
	}
}

// isCancelled reports whether the user has cancelled or dropped the task. The caller holds w.mu.
func (u unit) isCancelled() bool {
	_, found := u.run.cancelled[u.name]
	return found
}

// hasSucceeded reports whether a result of the task has reached the output directory, or must do so. The caller holds w.mu.
func (u unit) hasSucceeded() bool {
	return slices.ContainsFunc(u.run.attempts(), func(a *attempt) bool { return a.unit == u && (a.synced || a.isProtected()) })
}

// countCancelled returns the number of tasks that must have the state cancelled when the job has ended.
func (l *Launch) countCancelled() (n int) {
	l.w.locked(func() {
		for name, c := range l.cancelled {
			if !c.isDropped && !(unit{l, name}).hasSucceeded() {
				n++
			}
		}
	})
	return n
}

// successStatus returns the status with which the job must end if all its other tasks succeed.
func (l *Launch) successStatus() int {
	if l.countCancelled() > 0 {
		return record.ExitCancelled
	}
	return 0
}

// checkCounts checks the tally of a sweep that has ended with [Launch.successStatus].
func (l *Launch) checkCounts(got *record.TasksStatus) {
	var hasCancelled bool
	l.w.locked(func() { hasCancelled = len(l.cancelled) > 0 })
	if !hasCancelled || got == nil {
		return
	}
	if want := l.countCancelled(); got.Cancelled != want || got.Left() != 0 {
		l.w.breach(Cancelled, "the run counts %+v, want %d cancelled tasks and none left", *got, want)
	}
}

// checkCancelled checks that no program has run after its cancellation was confirmed.
func (w *World) checkCancelled() {
	var late []*attempt
	w.locked(func() {
		for _, a := range w.history.attempts {
			c := a.run.cancelled[a.name]
			isExempt := slices.Contains(c.unaware, a.site().Name) || slices.Contains(c.stopped, a.pilot.session)
			if c.answered.IsZero() || isExempt {
				continue
			}
			if a.ended.IsZero() || a.ended.After(c.answered.Add(cancelDelay)) {
				late = append(late, a)
			}
		}
	})
	for _, a := range late {
		w.breach(Cancelled, "%s has run after its cancellation", a)
	}
}

// WithCancels returns the scenario as a sweep whose user also cancels tasks, often just before another action.
func (s Scenario) WithCancels() Scenario {
	g := generator{rand.New(rand.NewPCG(s.Seed, 2))}
	if s.Job.Tasks == 0 {
		s.Job.Workers = 0
		s.Job.Tasks = 4 + g.IntN(6)
	}

	s.Actions = slices.Clone(s.Actions)
	for range 1 + g.IntN(2) {
		at := g.IntN(len(s.Actions) + 1)
		if at < len(s.Actions) && g.oneIn(2) {
			s.Actions[at].After = 0
		}
		e := Event{After: g.anyMoment(s.Job.Takes), Kind: TasksCancelled, Which: g.IntN(1000)}
		s.Actions = slices.Insert(s.Actions, at, e)
	}
	return s
}

// cancelRequest returns the request of an event of the kind [TasksCancelled].
func (e Event) cancelRequest(job Job) control.CancelRequest {
	first := 1 + e.Which%job.Tasks
	word := fmt.Sprintf("%d-%d", first, min(first+e.Which%5, job.Tasks))
	if e.Which%7 == 0 {
		word = "state=running"
	}
	return control.CancelRequest{Selector: []string{word}, Drop: e.Which%3 == 0}
}
