package benchmarks_test

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e/busy"
)

// TestBusyClusters compares a sweep with a job array on each of the [shapes], by day and with the launcher asleep. It prints
// a line for each comparison, and fails if one misses its target:
//
//	ZORILLA_TESTBED=install ZORILLA_LONG=1 go test ./launcher/e2e/benchmarks -v -run BusyClusters -parallel 6 -timeout 30m
//
// It is a test because benchmarks cannot run side by side. Select shapes and contenders as in -run 'BusyClusters/gap/(array|day)'.
//
// ZORILLA_BASELINE names a directory with another build of zorilla and zorilla-pilot. The shape with a large input is compared
// with that build, and has no target without it.
func TestBusyClusters(t *testing.T) {
	long.Require(t)
	testbed.Require(t)
	r := &race{programs: busy.Programs(t), baseline: os.Getenv("ZORILLA_BASELINE")}
	fmt.Println("calls are", busy.CallsLegend)

	for _, s := range shapes() {
		t.Run(s.name, func(t *testing.T) {
			if !s.needsProcessors {
				t.Parallel()
			}
			r.compare(t, s)
		})
	}
}

// A race runs the contenders of all shapes.
type race struct {
	programs  string
	baseline  string
	turnstile busy.Turnstile
}

// compare runs the contenders of a shape, each on a cluster of its own, and judges their results.
func (r *race) compare(t *testing.T, s shape) {
	var running sync.WaitGroup
	var theirs, day, night *busy.Result // nil if the contender is not selected, or could not start
	enter := func(name string, result **busy.Result, contender func(*testing.T) busy.Result) {
		running.Go(func() {
			t.Run(name, func(t *testing.T) { *result = new(contender(t)) })
		})
		if s.needsProcessors {
			running.Wait()
		}
	}

	rival := "array"
	hasBaseline := s.sweep.InputSize > 0 && r.baseline != ""
	if hasBaseline {
		rival = "baseline"
		enter(rival, &theirs, func(t *testing.T) busy.Result { return r.start(t, s, r.baseline).Wait(t) })
	} else {
		enter(rival, &theirs, func(t *testing.T) busy.Result { return r.array(t, s) })
	}
	enter("day", &day, func(t *testing.T) busy.Result { return r.start(t, s, r.programs).Wait(t) })
	enter("night", &night, func(t *testing.T) busy.Result { return r.night(t, s) })
	running.Wait()

	if theirs == nil {
		t.Fatalf("there is no result of the contender %s to compare with", rival)
	}
	if theirs.Err != nil {
		t.Fatalf("%s: %v", rival, theirs.Err)
	}

	judge := func(when string, ours *busy.Result, target busy.Target) {
		if ours == nil {
			return
		}
		misses := target.Misses(s.sweep, *ours, *theirs)
		lacksBaseline := s.sweep.InputSize > 0 && !hasBaseline
		verdict := "target met"
		switch {
		case lacksBaseline && ours.Err == nil:
			verdict = "no target without ZORILLA_BASELINE"
		case len(misses) > 0:
			verdict = "MISSED: " + strings.Join(misses, "; ")
			t.Fail()
		}
		fmt.Printf("shape %-14s %-5s | %s %s | %s %v | %s\n", s.name, when, rival, theirs.Cost(), zorilla, ours, verdict)
	}
	judge("day", day, s.target)

	// The launcher sleeps before the first task has ended, so no pilot has prefetched any. All wait once for the hub.
	afterTakeover := s.target
	afterTakeover.Slack += takeover
	afterTakeover.ChargeSlack = takeover * time.Duration(s.cluster.Nodes*s.cluster.Cores)
	judge("night", night, afterTakeover)
}

// takeover is the time from the launcher's last message until a hub assigns tasks in its place.
const takeover = 35 * time.Second

func (r *race) array(t *testing.T, s shape) busy.Result {
	var array *busy.Array
	r.turnstile.Pass(func() { array = s.submitArray(t) })
	return array.Wait(t)
}

func (r *race) start(t *testing.T, s shape, programs string) *busy.Run {
	var run *busy.Run
	r.turnstile.Pass(func() { run = s.cluster.Start(t).StartRun(t, programs, s.sweep) })
	return run
}

func (r *race) night(t *testing.T, s shape) busy.Result {
	run := r.start(t, s, r.programs)
	err := run.Sleep(t)
	if err != nil {
		t.Fatal(err)
	}
	return run.WaitAsleep(t)
}

// submitArray starts a cluster of the shape, and submits the sweep there as a job array.
func (s shape) submitArray(t testing.TB) *busy.Array {
	array, err := s.cluster.Start(t).SubmitArray(t, s.sweep)
	if err != nil {
		t.Fatal(err)
	}
	return array
}

// jobArray is the table's name for the contender that runs a sweep with sbatch --array.
const jobArray = "Slurm job array"

// slurmTime returns the measurement of a row that compares the times of a shape by day.
func (t *tableRun) slurmTime(name string) func(*testing.B) []timing {
	return func(b *testing.B) []timing {
		ours, theirs := t.slurm(b, name)
		return []timing{{zorilla, ours.Took}, {jobArray, theirs.Took}}
	}
}

// slurmCharge is like slurmTime, but compares the core time for which Slurm has allocated cores.
func (t *tableRun) slurmCharge(name string) func(*testing.B) []timing {
	return func(b *testing.B) []timing {
		ours, theirs := t.slurm(b, name)
		return []timing{{zorilla, ours.Charge}, {jobArray, theirs.Charge}}
	}
}

// slurm runs the named shape with Zorilla and as a job array.
func (t *tableRun) slurm(b *testing.B, name string) (ours, theirs busy.Result) {
	t.debian(b, "Slurm", "slurm-wlm")
	s := shapeNamed(b, name)

	array := s.submitArray(b)
	if s.needsProcessors {
		array.Wait(b)
	}
	ours = s.cluster.Start(b).StartRun(b, t.dir, s.sweep).Wait(b)
	theirs = array.Wait(b)

	must(b, ours.Err)
	must(b, theirs.Err)
	fmt.Printf("%s: array %s | %s %v\n", b.Name(), theirs.Cost(), zorilla, ours)
	return ours, theirs
}
