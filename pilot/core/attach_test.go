package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// attach returns a launcher that takes over a job from a killed one. It has links to the hub and the pilot of the
// job's site, and to the hub of another site.
func attach(t *testing.T, spec job.Spec, recorded ...job.EarlierWorker) *inviter {
	t.Helper()
	cfg := core.Config{Config: member.Config{ID: launcher.ID, Role: wire.RoleLauncher}}
	l := &inviter{Node: linkedNode(t, cfg, hubH, evilHub), now: mono.At(2 * time.Second)}

	spec.ID = jobID("J")
	spec.Epoch = 2
	spec.Managers = func(string) job.Terms { return job.Terms{Lease: time.Hour} }
	spec.Earlier = &job.Earlier{Sites: []string{hubH.Site, evilHub.Site}, Workers: recorded}
	if err := l.Submit(l.now, spec); err != nil {
		t.Fatal(err)
	}

	l.LinkUp(l.now, pilotA)
	l.receive(pilotA, &wire.Hello{Version: wire.ProtocolVersion, Offer: pilotA.Offer, Platform: "linux/amd64"})
	return l
}

// runningWorker returns the status of an attempt that belongs to the gang's start with the given number.
func runningWorker(rank, attempt, start uint32) wire.Status {
	s := wire.Status{Attempt: wire.Attempt{Rank: rank, Attempt: attempt}, State: wire.WorkerRunning}
	s.Origin.Generation = wire.Generation{Start: start, By: hubH.ID}
	return s
}

// finishedWorker is like runningWorker, for an attempt that has succeeded.
func finishedWorker(rank, attempt, start uint32) wire.Status {
	s := runningWorker(rank, attempt, start)
	s.State = wire.WorkerExited
	s.Result = &wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}}
	return s
}

func (l *inviter) report(from wire.Peer, workers ...wire.Status) core.Effects {
	l.seq++
	return l.receive(from, &wire.Report{Job: jobID("J"), Epoch: 2, Seq: l.seq, Workers: workers})
}

// The record of a killed launcher has no generations, and no node for a result that it has found at a hub. Its
// successor keeps a recorded worker, whether or not the other worker reports first.
func TestAttachKeepsRecordedWorkers(t *testing.T) {
	atHub := job.EarlierWorker{Attempt: wire.Attempt{Attempt: 1}, Change: job.Running, Site: hubH.Site}
	atPilot := atHub
	atPilot.Node = pilotA.ID

	held := finishedWorker(0, 1, 1)
	held.Of = pilotB.ID
	replacement := []wire.Status{runningWorker(1, 2, 1)}
	restarted := []wire.Status{runningWorker(1, 2, 2)}

	for name, tt := range map[string]struct {
		recorded job.EarlierWorker
		before   []wire.Status // what the pilot reports first
		from     wire.Peer
		worker   wire.Status
		kept     bool
	}{
		"result at the hub":                      {atHub, nil, hubH, held, true},
		"result at the hub, after a replacement": {atHub, replacement, hubH, held, true},
		"result at the hub of another site":      {atHub, nil, evilHub, held, false},
		"result after a replacement":             {atPilot, replacement, pilotA, finishedWorker(0, 1, 1), true},
		"running worker after a replacement":     {atPilot, replacement, pilotA, runningWorker(0, 1, 1), true},
		"result after a restart":                 {atPilot, restarted, pilotA, finishedWorker(0, 1, 1), true},
		"running worker after a restart":         {atPilot, restarted, pilotA, runningWorker(0, 1, 1), false},
	} {
		l := attach(t, job.Spec{Want: 2, Program: program}, tt.recorded)
		sends := slices.Concat(l.report(pilotA, tt.before...).Sends, l.report(tt.from, tt.worker).Sends)

		if stopped := len(sentTo[*wire.Stop](sends, tt.from)) > 0; stopped == tt.kept {
			t.Errorf("%s: the launcher discards the attempt: %t, want %t", name, stopped, !tt.kept)
		}
	}
}

// Two primaries may each have started the gang with the same number. A launcher keeps the workers of only one of them.
func TestStartsOfTwoPrimariesAreNotMixed(t *testing.T) {
	for name, tt := range map[string]struct {
		by   wire.Peer
		kept bool
	}{
		"the same primary": {hubH, true},
		"another primary":  {evilHub, false},
	} {
		l := attach(t, job.Spec{Want: 2, Program: program})
		l.report(pilotA, runningWorker(0, 1, 1))

		second := runningWorker(1, 1, 1)
		second.Origin.Generation.By = tt.by.ID
		if stopped := len(sentTo[*wire.Stop](l.report(pilotA, second).Sends, pilotA)) > 0; stopped == tt.kept {
			t.Errorf("%s: the launcher discards the second worker: %t, want %t", name, stopped, !tt.kept)
		}
	}
}

// A launcher that only collects for an ended job accepts no other result for a worker that has been delivered.
func TestCollectionKeepsDeliveredWorker(t *testing.T) {
	for recorded, want := range map[job.Change]bool{job.Running: true, job.Done: false} {
		worker := job.EarlierWorker{Attempt: wire.Attempt{Attempt: 1}, Change: recorded, Site: pilotA.Site, Node: pilotA.ID}
		worker.Exit.Reason = wire.ExitProgram
		l := attach(t, job.Spec{Want: 2, Program: program, OnlyCollects: true}, worker)

		fx := l.report(pilotA, finishedWorker(0, 99, 1))
		if got := len(fx.Collects) > 0; got != want {
			t.Errorf("worker recorded as %v: the launcher downloads a newer attempt: %t, want %t", recorded, got, want)
		}
	}
}

// A site cannot fill the run's record with reports of lost results.
func TestReportsOfLossesAreLimited(t *testing.T) {
	const sent = 10_000
	l := attach(t, job.Spec{Want: 2, Program: program})

	reported := 0
	for range sent {
		for _, e := range l.receive(evilHub, &wire.ResultsLost{Job: jobID("J"), Site: evilHub.Site, Count: 1}).Events {
			if _, ok := e.(core.ResultsLost); ok {
				reported++
			}
		}
	}
	if reported == 0 || reported == sent {
		t.Errorf("the launcher has passed on %d of %d reports", reported, sent)
	}
}

// A new launcher gives up the recorded workers of a program that runs once, and then learns that a manager has restarted
// it. The one result of that run must not count beside the workers of a further run.
func TestRestartedOnceIsNotMixed(t *testing.T) {
	var recorded []job.EarlierWorker
	for rank := range uint32(2) {
		attempt := wire.Attempt{Rank: rank, Attempt: 1}
		recorded = append(recorded, job.EarlierWorker{Attempt: attempt, Change: job.Running, Site: pilotB.Site, Node: pilotB.ID})
	}
	once := program
	once.Once = new(wire.Once)
	l := attach(t, job.Spec{Want: 2, Program: once, Retries: 3}, recorded...)
	wait := func() (collects int) {
		for range 45 {
			l.now = l.now.Add(time.Second)
			l.Tick(l.now)
			collects += len(l.effects().Collects)
			for _, peer := range []wire.Peer{hubH, evilHub, pilotA} {
				collects += len(l.receive(peer, &wire.Pong{}).Collects)
			}
		}
		return collects
	}
	wait()

	held := finishedWorker(1, 2, 2)
	held.Of = pilotB.ID
	if collects := len(l.report(hubH, held).Collects) + wait(); collects > 0 {
		t.Error("the launcher downloads a result of a run whose other worker is missing")
	}
}

// Only a manager that follows the first of its site leaves the results of foreign tasks to the launcher.
func TestManagerSpecMarksSuccessors(t *testing.T) {
	for place, want := range map[uint8]bool{1: false, 2: true} {
		spec := job.ManagerSpec(&wire.Appointment{Tasks: 1, Place: place}, pilotA.ID)
		if got := spec.Sweep.SucceedsHub; got != want {
			t.Errorf("the manager at place %d succeeds a hub: %t, want %t", place, got, want)
		}
	}
}

// A hub's answer stands for the reports of its site only if it names no work. Otherwise those reports are still to come.
func TestOnlyIdleHubAnswersForItsSite(t *testing.T) {
	some := wire.TaskSetOf([]wire.Range{{First: 0, Count: 1}})
	for name, tt := range map[string]struct {
		from    wire.Peer
		answer  wire.SiteTasks
		awaited bool
	}{
		"idle hub":         {hubH, wire.SiteTasks{Share: some}, false},
		"hub with tasks":   {hubH, wire.SiteTasks{Tasks: some}, true},
		"hub with results": {hubH, wire.SiteTasks{Finished: some}, true},
		"pilot":            {pilotA, wire.SiteTasks{}, true},
	} {
		l := attach(t, job.Spec{Want: 2, Program: sweepProgram, Sweep: &sweep.Spec{Tasks: 3, Earlier: []string{hubH.Site}}})
		tt.answer.Job = jobID("J")
		l.receive(tt.from, &tt.answer)

		if got := len(l.Dispatcher(jobID("J")).Takeover.Unheard()) > 0; got != tt.awaited {
			t.Errorf("%s: the launcher still waits for the site: %t, want %t", name, got, tt.awaited)
		}
	}
}
