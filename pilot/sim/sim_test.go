package sim_test

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

func run(t *testing.T, cfg sim.Config) sim.Result {
	t.Helper()
	r, err := sim.Run(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Violations) > 0 {
		t.Errorf("%d violations:\n%s\nreplay with: %s --log", len(r.Violations), strings.Join(r.Violations, "\n"), cfg.Command())
	}
	return r
}

// skipIfShort skips a long simulation in short mode. Such a test takes minutes under the race detector,
// which can find nothing in the single goroutine of a simulation.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long simulation")
	}
}

// TestSeeds runs complete sessions under faults. Add every seed that finds a bug to the seeds that
// always run.
func TestSeeds(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	seeds := append([]uint64{36, 60}, long.Amount(nil, []uint64{1, 2, 3})...)
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := run(t, sim.Config{Nodes: 120, Seconds: 120, Seed: seed})
			if r.Faults < 10 || len(r.Jobs) < 3 {
				t.Errorf("only %d faults and %d jobs, too few for a useful test", r.Faults, len(r.Jobs))
			}
		})
	}
}

// With this seed, a fault schedules a new pilot for a minute after the session's end. That pilot must not
// start.
func TestNoBootAfterTheEnd(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	run(t, sim.Config{Nodes: 200, Seconds: 60, Seed: 267164423})
}

func TestSameDigestTwice(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Nodes: long.Amount(30, 100), Seconds: 60, Seed: 7}
	a := run(t, cfg)
	b := run(t, cfg)
	if d := cmp.Diff(a, b); d != "" {
		t.Errorf("two runs with the same seed differ (-first +second):\n%s", d)
	}
	cfg.Seed++
	if c := run(t, cfg); c.Digest == a.Digest {
		t.Errorf("seeds 7 and 8 have the same digest %s", c.Digest)
	}
}

// Without faults, no worker is lost and none outlives its job.
func TestNothingLostWithoutFaults(t *testing.T) {
	t.Parallel()
	for seed := range long.Amount[uint64](2, 4) {
		r := run(t, sim.Config{Nodes: 60, Seconds: 60, Seed: seed, Calm: true})
		for _, j := range r.Jobs {
			if j.Lost > 0 && j.Outcome == "ok" {
				t.Errorf("seed %d: job %s lost %d workers without any fault", seed, j.ID, j.Lost)
			}
		}
	}
}

// TestSmallSessions runs many small sessions, in which single nodes matter more.
func TestSmallSessions(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	step := long.Amount[uint64](4, 1)
	for seed := uint64(0); seed < 30; seed += step {
		run(t, sim.Config{Nodes: 6 + int(seed), Seconds: 120, Seed: seed})
	}
}

// TestFreshSeed runs a new seed each time. On failure it prints the command that replays the run.
func TestFreshSeed(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Nodes: 60, Seconds: 90, Seed: uint64(time.Now().UnixNano())})
}

// TestSweep runs five seeds, or as many as ZORILLA_SIM_SWEEP specifies.
func TestSweep(t *testing.T) {
	long.Require(t)
	n, err := strconv.ParseUint(os.Getenv("ZORILLA_SIM_SWEEP"), 10, 32)
	if err != nil {
		n = 5
	}
	for seed := range n {
		run(t, sim.Config{Nodes: 40 + int(seed%5)*20, Seconds: 120, Seed: 1000 + seed})
	}
}

// A simulation has the same digest in another process, where memory addresses and map order differ.
func TestSameDigestInAnotherProcess(t *testing.T) {
	t.Parallel()
	const child = "ZORILLA_SIM_DIGEST"
	cfg := sim.Config{Nodes: long.Amount(30, 60), Seconds: 30, Seed: 11}
	if os.Getenv(child) != "" {
		fmt.Printf("digest %s\n", run(t, cfg).Digest)
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestSameDigestInAnotherProcess$")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if want := "digest " + run(t, cfg).Digest + "\n"; !strings.Contains(string(out), want) {
		t.Errorf("want %q in the output of the other process:\n%s", want, out)
	}
}

// The state of an idle node, including its information about other nodes, takes at most 16 KiB. If the
// test fails, take a heap profile of [sim.IdleBytes] with -memprofilerate 1 to see what has grown.
func TestIdleNode(t *testing.T) {
	// The test is not parallel, because it measures the heap of the whole process.
	skipIfShort(t)
	const limit = 16 << 10
	b := sim.IdleBytes(150)
	t.Logf("%d bytes", b)
	if b <= 0 || b > limit {
		t.Errorf("an idle node takes %d bytes, want at most %d", b, limit)
	}
}

func TestConfig(t *testing.T) {
	for _, cfg := range []sim.Config{{Nodes: 3, Seconds: 1}, {Nodes: sim.MaxNodes + 1, Seconds: 1}, {Nodes: 10}, {Nodes: 10, Seconds: -1}} {
		if _, err := sim.Run(cfg); err == nil {
			t.Errorf("Run(%+v) succeeded, want an error", cfg)
		}
	}
}

func BenchmarkRun(b *testing.B) {
	for i := range b.N {
		r, err := sim.Run(sim.Config{Nodes: 200, Seconds: 60, Seed: uint64(i)})
		if err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(r.Events), "events/op")
	}
}
