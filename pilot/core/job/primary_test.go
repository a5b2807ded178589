package job_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

var (
	self  = wire.NodeID{1}
	pilot = wire.NodeID{2}
	id    = wire.JobID{3}
)

func spec(want int) job.Spec {
	return job.Spec{ID: id, Want: want, Program: wire.Program{Argv: []string{"app"}}}
}

func start(t *testing.T, s job.Spec) (*job.Primary, *job.Effects) {
	t.Helper()
	p, err := job.NewPrimary(0, s, job.View{Self: self, Order: 1})
	if err != nil {
		t.Fatal(err)
	}
	fx := new(job.Effects)
	p.Tick(0, fx)
	p.Claim(0, pilot, "site", &wire.Claim{Job: id, Epoch: 1, Seq: 1, Workers: uint32(s.Want)}, fx)
	return p, fx
}

func status(rank, attempt uint32, exit wire.Exit) wire.Status {
	return wire.Status{Attempt: wire.Attempt{Rank: rank, Attempt: attempt}, State: wire.WorkerExited, Result: &wire.Result{Exit: exit}}
}

// TestExitStatus checks the exit statuses that scripts rely on.
func TestExitStatus(t *testing.T) {
	code := func(c int32) wire.Exit { return wire.Exit{Reason: wire.ExitProgram, Code: c} }
	signal := func(s uint8) wire.Exit { return wire.Exit{Reason: wire.ExitProgram, Signal: s} }
	lost := wire.Exit{Reason: wire.ExitLost}
	for name, tt := range map[string]struct {
		exits   []wire.Exit
		outcome job.Outcome
		status  int
	}{
		"all succeed":              {[]wire.Exit{code(0), code(0)}, job.OK, 0},
		"one fails":                {[]wire.Exit{code(0), code(3)}, job.App, 3},
		"all fail the same":        {[]wire.Exit{code(7), code(7), code(7)}, job.App, 7},
		"failures that differ":     {[]wire.Exit{code(7), code(3), code(7)}, job.App, 1},
		"a signal":                 {[]wire.Exit{signal(9), code(0)}, job.App, 137},
		"signal and equal code":    {[]wire.Exit{signal(9), code(137)}, job.App, 137},
		"status that zorilla uses": {[]wire.Exit{code(130)}, job.App, 130},
		"one is lost":              {[]wire.Exit{code(0), lost}, job.OK, 0},
		"one is lost, one fails":   {[]wire.Exit{code(5), lost}, job.App, 5},
		"all are lost":             {[]wire.Exit{lost, lost}, job.Sites, 3},
	} {
		s := spec(len(tt.exits))
		s.OnFailure = job.Ignore
		p, fx := start(t, s)
		for rank, exit := range tt.exits {
			p.Report(mono.At(time.Second), pilot, &wire.Report{Job: id, Epoch: 1, Seq: uint64(rank + 1), Workers: []wire.Status{status(uint32(rank), 1, exit)}}, fx)
		}
		for _, c := range fx.Collects {
			p.Collected(mono.At(2*time.Second), c.Node, c.ID(), "", fx)
		}
		if end := p.Ended(); end == nil || end.Outcome != tt.outcome || end.Exit != tt.status {
			t.Errorf("%s: %+v, want %v with exit status %d", name, end, tt.outcome, tt.status)
		}
	}
}

func TestCancel(t *testing.T) {
	for outcome, want := range map[job.Outcome]int{job.Limit: 4, job.Interrupted: 130, job.Sites: 3} {
		p, fx := start(t, spec(2))
		p.Cancel(mono.At(time.Second), outcome, false, fx)
		if end := p.Ended(); end == nil || end.Exit != want || end.Outcome != outcome {
			t.Errorf("%v: ended %+v, want exit status %d", outcome, end, want)
		}
		if p.Finished() {
			t.Errorf("%v: Finished() = true before the pilot acknowledged the end", outcome)
		}
		p.Ack(mono.At(time.Second), pilot, &wire.Ack{Job: id, Of: wire.KindClosed}, fx)
		if !p.Finished() {
			t.Errorf("%v: Finished() = false after the pilot acknowledged the end", outcome)
		}
	}
}

// A job that is stopped gracefully ends even if no pilot answers.
func TestGracefulCancelTimesOut(t *testing.T) {
	p, fx := start(t, spec(2))
	p.Cancel(mono.At(time.Second), job.Interrupted, true, fx)
	for now := mono.At(time.Second); p.Ended() == nil; now = max(now+1, p.Next()) {
		if now > mono.At(2*time.Minute) {
			t.Fatal("the job has not ended after two minutes")
		}
		p.Tick(now, fx)
	}
}

// The user is told, once, that a job waits for workers that use their grace period. The job outlasts that period.
func TestLingeringWorkers(t *testing.T) {
	p, fx := start(t, spec(2))
	running := wire.Status{Attempt: wire.Attempt{Rank: 1, Attempt: 1}, State: wire.WorkerRunning}
	p.Report(0, pilot, &wire.Report{Job: id, Epoch: 1, Seq: 1, Workers: []wire.Status{running}}, fx)
	p.Cancel(0, job.Interrupted, true, fx)

	for now := mono.Instant(0); now < mono.At(wire.GracePeriod+10*time.Second); now = max(now+1, p.Next()) {
		p.Tick(now, fx)
	}
	if fx.Lingering != 1 || p.Ended() != nil {
		t.Errorf("%d workers were reported, and the end is %+v; want 1 worker and no end", fx.Lingering, p.Ended())
	}
}

// A job in a hurry kills its workers, and does not wait for their files. It still collects a worker that had finished.
func TestHurryCollectsFinishedWorker(t *testing.T) {
	stopped := wire.Exit{Reason: wire.ExitKilled, Why: wire.Reason{Code: wire.ReasonJobEnded}}
	p, fx := start(t, spec(3))
	p.Cancel(0, job.Interrupted, true, fx)
	p.Report(0, pilot, &wire.Report{Job: id, Epoch: 1, Seq: 1, Workers: []wire.Status{status(0, 1, stopped)}}, fx)

	fx = new(job.Effects)
	p.Hurry(0, fx)
	orders := 0
	for _, s := range fx.Sends {
		if m, ok := s.Msg.(*wire.Stop); ok && m.Now && m.Keep {
			orders++
		}
	}
	if orders != 2 {
		t.Errorf("got %d orders to kill a worker at once and keep its files, want 2", orders)
	}

	finished := wire.Exit{Reason: wire.ExitProgram}
	p.Report(0, pilot, &wire.Report{Job: id, Epoch: 1, Seq: 2, Workers: []wire.Status{status(1, 1, stopped), status(2, 1, finished)}}, fx)
	if len(fx.Collects) != 1 || p.Ended() != nil {
		t.Fatalf("got the downloads %+v and the end %+v, want only a download for the finished worker", fx.Collects, p.Ended())
	}
	p.Collected(0, pilot, fx.Collects[0].ID(), "", fx)
	if p.Ended() == nil {
		t.Error("the job still waits for the files of a stopped worker")
	}
}

// A pilot repeats a claim until it gets an answer. The repetition must not get it another worker.
func TestRepeatedClaim(t *testing.T) {
	s := spec(2)
	s.Min = 1
	p, err := job.NewPrimary(0, s, job.View{Self: self, Order: 1})
	if err != nil {
		t.Fatal(err)
	}
	fx := new(job.Effects)
	p.Tick(0, fx)

	claim := &wire.Claim{Job: id, Epoch: 1, Seq: 1, Workers: 1}
	for i, want := range []int{1, 0} {
		if got := p.Claim(0, pilot, "site", claim, fx); got != want {
			t.Errorf("copy %d of the claim offers %d new workers, want %d", i+1, got, want)
		}
	}
}

// A report about a superseded attempt is answered with a Stop and has no other effect.
func TestOldAttempt(t *testing.T) {
	p, fx := start(t, spec(1))
	p.PilotsDown(mono.At(time.Second), []wire.NodeID{pilot}, wire.Reason{Code: wire.ReasonKilled}, fx)
	other := wire.NodeID{9}
	p.Claim(mono.At(2*time.Second), other, "site", &wire.Claim{Job: id, Seq: 1, Workers: 1}, fx)
	*fx = job.Effects{}
	p.Report(mono.At(3*time.Second), pilot, &wire.Report{Job: id, Seq: 1, Workers: []wire.Status{status(0, 1, wire.Exit{Reason: wire.ExitProgram})}}, fx)
	if len(fx.Collects) != 0 || len(fx.Updates) != 0 {
		t.Errorf("the report of the old attempt had effects: %+v", fx)
	}
	stopped := false
	for _, s := range fx.Sends {
		if m, ok := s.Msg.(*wire.Stop); ok && s.To == pilot && m.Workers[0] == (wire.Attempt{Rank: 0, Attempt: 1}) {
			stopped = true
		}
	}
	if !stopped {
		t.Errorf("the old attempt is not stopped: %+v", fx.Sends)
	}
}

// A rank whose attempts are repeatedly lost ends the job.
func TestRepeatedLossesEndJob(t *testing.T) {
	p, fx := start(t, spec(1))
	now := mono.At(time.Second)
	for attempt := uint32(1); p.Ended() == nil; attempt++ {
		if attempt > job.MaxFails {
			t.Fatalf("attempt %d was started, want at most MaxFails", attempt)
		}
		n := wire.NodeID{2, byte(attempt)}
		p.Report(now, lastGranted(t, fx), &wire.Report{Job: id, Seq: 1, Workers: []wire.Status{status(0, attempt, wire.Exit{Reason: wire.ExitKilled, Why: wire.Reason{Code: wire.ReasonOverMemory}})}}, fx)
		now = now.Add(time.Second)
		p.Claim(now, n, "site", &wire.Claim{Job: id, Seq: 1, Workers: 1}, fx)
	}
	if end := p.Ended(); end.Outcome != job.Sites || end.Exit != job.ExitSites || end.Reason.Code != wire.ReasonAttemptLost {
		t.Errorf("the job ended with %+v, want outcome sites because of a lost attempt", end)
	}
}

func lastGranted(t *testing.T, fx *job.Effects) wire.NodeID {
	t.Helper()
	for i := len(fx.Updates) - 1; i >= 0; i-- {
		if fx.Updates[i].Change == job.Granted {
			return fx.Updates[i].Node
		}
	}
	t.Fatal("nothing was granted")
	return wire.NodeID{}
}

func TestInvalidSpecIsRejected(t *testing.T) {
	for name, change := range map[string]func(*job.Spec){
		"no identity":         func(s *job.Spec) { s.ID = wire.JobID{} },
		"no workers":          func(s *job.Spec) { s.Want = 0 },
		"too many workers":    func(s *job.Spec) { s.Want = wire.MaxRanks + 1 },
		"minimum over wanted": func(s *job.Spec) { s.Min = 3 },
		"negative minimum":    func(s *job.Spec) { s.Min = -1 },
		"unknown policy":      func(s *job.Spec) { s.OnFailure = "restart" },
		"negative retries":    func(s *job.Spec) { s.Retries = -1 },
		"tiny lease":          func(s *job.Spec) { s.Lease = time.Millisecond },
		"no program":          func(s *job.Spec) { s.Program.Argv = nil },
		"bad requirements":    func(s *job.Spec) { s.Needs.Memory = -1 },
	} {
		s := spec(2)
		change(&s)
		if _, err := job.NewPrimary(0, s, job.View{Self: self, Order: 1}); err == nil {
			t.Errorf("%s: NewPrimary succeeded, want an error", name)
		}
	}
}
