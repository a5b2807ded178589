package job_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Each step is one of: a pilot's claim for two workers (a1 is pilot 1 of site a), the pilot's death (-a1),
// a report about a rank (0:ok), or wait. Workers obey a Stop, and their outputs are collected immediately.
func TestProgramRunsOnlyInWorkerZero(t *testing.T) {
	results := map[string]wire.Result{
		"ok":    {Exit: wire.Exit{Reason: wire.ExitProgram}},
		"fail":  {Exit: wire.Exit{Reason: wire.ExitProgram, Code: 7}},
		"limit": {Exit: wire.Exit{Reason: wire.ExitLimit}},
		"drain": {Exit: wire.Exit{Reason: wire.ExitDrained}, Root: wire.Digest{1}, FullWalltime: true},
		"unfit": {Exit: wire.Exit{Reason: wire.ExitStartFailed}, Unfit: wire.UnfitSite},
	}
	for _, c := range []struct {
		retries     int
		steps, want string // want has the outcome, the exit status, and the attempt and pilot of the last rank
	}{
		{0, "a1 b1 0:run 0:ok", "ok 0 1 b1"},
		{0, "a1 b1 0:run 3:ok 0:ok", "ok 0 1 b1"},
		{0, "a1 b1 0:run 0:fail", "app 7 1 b1"},
		{1, "a1 b1 0:run 0:fail a1 b1 0:run 0:fail", "app 7 2 b1"},
		{1, "a1 b1 0:run 2:limit 0:fail", "limit 4 1 b1"},
		{0, "a1 b1 0:run -b1 0:fail", "sites 3 1 b1"},
		{0, "a1 b1 0:run -b1 wait", "sites 3 1 b1"},
		{0, "a1 b1 0:run -a1", "sites 3 1 b1"},
		{1, "a1 b1 0:run -b1 c1 a1 0:run 0:ok", "ok 0 2 c1"},
		{1, "a1 b1 0:run -a1 -b1 c1 d1 0:run -d1 wait", "sites 3 2 d1"},
		{1, "a1 b1 0:run 2:drain a1 c1 0:ok", "ok 0 2 c1"},
		{0, "a1 b1 0:run 2:drain", "limit 4 1 b1"},
		{0, "a1 b1 -b1 a1 c1 0:ok", "ok 0 2 c1"},
		{0, "a1 b1 2:unfit a1 b1 b2 c1 0:ok", "ok 0 2 c1"},
	} {
		s := spec(4)
		s.Program.Once = new(wire.Once)
		s.Retries = c.retries
		p, err := job.NewPrimary(0, s, job.View{Self: self, Order: 1})
		if err != nil {
			t.Fatal(err)
		}
		var fx job.Effects
		var ranks [4]job.Update
		report := func(rank uint32, state wire.WorkerState, r *wire.Result) {
			a := wire.Attempt{Rank: rank, Attempt: ranks[rank].Key.Attempt}
			p.Report(1, ranks[rank].Node, &wire.Report{Workers: []wire.Status{{Attempt: a, State: state, Result: r}}}, &fx)
		}
		collect := func() {
			for _, c := range fx.Collects {
				p.Collected(1, c.Node, c.ID(), "", &fx)
			}
		}
		for i, step := range strings.Fields(c.steps) {
			switch fx = (job.Effects{}); {
			case step == "wait":
				p.Tick(mono.At(11*time.Second), &fx)
			case step[0] == '-':
				p.PilotsDown(1, []wire.NodeID{{step[1], step[2]}}, wire.Reason{Code: wire.ReasonKilled}, &fx)
			case step[1:] == ":run":
				report(0, wire.WorkerRunning, nil)
			case step[1] == ':':
				report(uint32(step[0]-'0'), wire.WorkerExited, new(results[step[2:]]))
			default:
				p.Claim(1, wire.NodeID{step[0], step[1]}, step[:1], &wire.Claim{Seq: uint64(i + 1), Workers: 2}, &fx)
			}
			collect()
			for _, send := range fx.Sends {
				if stop, ok := send.Msg.(*wire.Stop); ok && stop.Keep {
					report(stop.Workers[0].Rank, wire.WorkerExited, &wire.Result{Exit: wire.Exit{Reason: wire.ExitKilled}})
				}
			}
			collect()
			for _, u := range fx.Updates {
				ranks[u.Key.Rank] = u
			}
		}
		got := "no end"
		if end := p.Ended(); end != nil && p.Counts().Live == 0 {
			got = fmt.Sprintf("%s %d %d %s", end.Outcome, end.Exit, ranks[3].Key.Attempt, ranks[3].Node[:2])
		}
		if got != c.want {
			t.Errorf("%s with %d retries: %s, want %s", c.steps, c.retries, got, c.want)
		}
	}
}
