package executor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A worker exits shortly before or after its pilot is preempted. The test checks how classify classifies
// the exit, and when it returns.
func TestPreemptionClassifiesExit(t *testing.T) {
	t.Parallel()
	const (
		never  = time.Hour
		moment = PreemptionTime / 10
		ran    = time.Millisecond // the worker's run time
	)
	exit := func(code int32, signal uint8) wire.Exit {
		return wire.Exit{Reason: wire.ExitProgram, Code: code, Signal: signal}
	}
	taken := func(code int32, signal uint8) wire.Exit {
		return wire.Exit{Reason: wire.ExitDrained, Code: code, Signal: signal, Why: wire.Reason{Code: wire.ReasonSignal}}
	}
	for name, c := range map[string]struct {
		given time.Duration // time of the preemption, relative to the worker's exit
		asked time.Duration // time of the call of classify, relative to the worker's exit
		exit  wire.Exit
		want  wire.Exit
		at    time.Duration // time at which classify must return
	}{
		"signal, then notice":    {moment, 0, exit(-1, 15), taken(-1, 15), moment},
		"status, then notice":    {moment, 0, exit(143, 0), taken(143, 0), moment},
		"just in time":           {PreemptionTime - 1, 0, exit(1, 0), taken(1, 0), PreemptionTime - 1},
		"too late":               {PreemptionTime + 1, 0, exit(1, 0), exit(1, 0), PreemptionTime},
		"notice, then signal":    {-moment, 0, exit(-1, 10), taken(-1, 10), 0},
		"notice, then much work": {-20 * PreemptionTime, 0, exit(1, 0), taken(1, 0), 0},
		"no notice":              {never, 0, exit(-1, 9), exit(-1, 9), PreemptionTime},
		"slow to collect":        {never, 3 * PreemptionTime, exit(3, 0), exit(3, 0), 3 * PreemptionTime},
		"partly":                 {never, PreemptionTime / 2, exit(3, 0), exit(3, 0), PreemptionTime},
		"success":                {never, 0, exit(0, 0), exit(0, 0), PreemptionTime},
		"success, then notice":   {PreemptionTime - 1, 0, exit(0, 0), taken(0, 0), PreemptionTime - 1},
		"success long before":    {PreemptionTime + 1, 0, exit(0, 0), exit(0, 0), PreemptionTime},
		"classified late":        {PreemptionTime + 1, 3 * PreemptionTime, exit(0, 0), exit(0, 0), 3 * PreemptionTime},
		"in time, asked late":    {PreemptionTime - 1, 3 * PreemptionTime, exit(0, 0), taken(0, 0), 3 * PreemptionTime},
		"success after notice":   {-moment, 0, exit(0, 0), taken(0, 0), 0},
		"killed by us":           {-moment, 0, wire.Exit{Reason: wire.ExitKilled, Signal: 9}, wire.Exit{Reason: wire.ExitKilled, Signal: 9}, 0},
		"lost":                   {moment, 0, wire.Exit{Reason: wire.ExitLost}, wire.Exit{Reason: wire.ExitLost}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := NewPreemption(false)
				start := max(0, -c.given)
				time.AfterFunc(start+c.given, func() {
					n.Record(wire.Reason{Code: wire.ReasonSignal})
					n.Record(wire.Reason{Code: wire.ReasonSecondSignal})
				})
				time.Sleep(start) //nolint:forbidigo // it advances the fake clock
				ended := time.Now()
				time.Sleep(c.asked) //nolint:forbidigo // it advances the fake clock
				synctest.Wait()
				if d := cmp.Diff(c.want, n.classify(t.Context(), c.exit, ended, ran)); d != "" {
					t.Errorf("exit (-want +got):\n%s", d)
				}
				if at := time.Since(ended); at != c.at {
					t.Errorf("classify returned after %v, want %v", at, c.at)
				}
			})
		})
	}
	t.Run("cancelled context", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			began := time.Now()
			if e := NewPreemption(false).classify(ctx, exit(1, 0), began, ran); e != exit(1, 0) || time.Since(began) > 0 {
				t.Errorf("exit %+v after %v", e, time.Since(began))
			}
		})
	})
}

// An announced preemption begins with SIGCONT, although the pilot may get further signals seconds later.
func TestExpectedPreemptionBeginsWithAnnouncement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := NewPreemption(true)
		n.Expect()
		time.AfterFunc(time.Second, n.Expect)
		time.AfterFunc(expectTime-1, func() { n.Record(wire.Reason{Code: wire.ReasonSignal}) })

		e := n.classify(t.Context(), wire.Exit{Reason: wire.ExitProgram}, time.Now(), time.Minute)
		if e.Reason != wire.ExitDrained {
			t.Errorf("exit %+v, want it drained", e)
		}
	})
}

// A job that is only resumed also gets SIGCONT. Its exits are delayed for a limited time, and are not changed.
func TestExpectedPreemptionExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := NewPreemption(true)
		n.Expect()
		for _, want := range []time.Duration{expectTime, minPreemptionTime} {
			ended := time.Now()
			e := n.classify(t.Context(), wire.Exit{Reason: wire.ExitProgram}, ended, 0)
			if took := time.Since(ended); !e.OK() || took != want {
				t.Errorf("exit %+v after %v, want success after %v", e, took, want)
			}
		}
	})
}
