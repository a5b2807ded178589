//go:build unix

package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

const (
	inputSize     = 64 << 10
	tasksPerPilot = 4
	taskTime      = 500 * time.Millisecond
	phaseTimeout  = 2 * time.Minute // in virtual time
	largeSession  = 5000            // pilots
	maxGrowth     = 1.3             // of the memory for each pilot, in a session of ten times the size
)

var onlyPilots = flag.Int("pilots", 0, "the number of pilots in the only session of TestScale, and in the large one of BenchmarkScale")

// TestScale measures a session whose pilots are behind two hubs. They join, run a parallel job with a shared input, run
// a sweep, and exit. Everything is real except the clock, the network and the workers' processes. The figures are sums
// over all nodes. For the share of each role, add -cpuprofile FILE and run "go tool pprof -tags FILE".
//
// With ZORILLA_LONG=1, it checks that a pilot needs about as much memory in a large session as in a small one.
func TestScale(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(14 << 30))
	if *onlyPilots > 0 || os.Getenv("ZORILLA_LONG") == "" {
		measure(t, cmp.Or(*onlyPilots, 40))
		return
	}

	small := measure(t, largeSession/10) // first, because the runtime retains memory for every goroutine that it has had
	ratio := measure(t, largeSession) / small
	t.Logf("memory for each pilot: %.2f times that of the small session", ratio)
	if ratio > maxGrowth {
		t.Errorf("the memory for each pilot grew more than %v times", maxGrowth)
	}
}

// BenchmarkScale reports the CPU time for each pilot in the session of [TestScale], and its ratio to that in a session of a
// tenth of the size. Each session has its own process, because a benchmark cannot use a virtual clock.
func BenchmarkScale(b *testing.B) {
	millisecondsEach := func(pilots int) float64 {
		cmd := exec.CommandContext(b.Context(), must(os.Executable()), "-test.run=^TestScale$", fmt.Sprint("-pilots=", pilots))
		output, err := cmd.CombinedOutput()
		if err != nil {
			b.Fatalf("%d pilots: %v\n%s", pilots, err, output)
		}
		cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		return float64(cpu.Milliseconds()) / float64(pilots)
	}

	pilots := cmp.Or(*onlyPilots, largeSession)
	for b.Loop() { // the speed of a shared machine varies, so the small session runs before and after the large one
		before := millisecondsEach(pilots / 10)
		large := millisecondsEach(pilots)
		after := millisecondsEach(pilots / 10)
		b.ReportMetric(large, "cpu-ms/pilot")
		b.ReportMetric(2*large/(before+after), "cpu-ratio")
	}
}

// measure runs a session. It returns the most memory in bytes that was in use after any phase, divided by the number of pilots.
func measure(t *testing.T, pilots int) (memory float64) {
	t.Logf("%d pilots", pilots)
	inWorld(t, func(_ *testing.T, w *world) {
		b := newBenchmark(w, pilots)
		b.run()
		memory = float64(b.maxMemory) / float64(pilots)
	})
	return memory
}

type benchmark struct {
	*world
	pilots    int
	dir       string
	maxMemory uint64

	// Every worker of the parallel job runs until all do, so that all their streams are open together.
	allRunning chan struct{}

	// Used only on the launcher's loop.
	joined, left, running, workersDone, tasksDone, jobsDone int
}

func newBenchmark(w *world, pilots int) *benchmark {
	b := &benchmark{world: w, pilots: pilots, dir: w.t.TempDir(), allRunning: make(chan struct{})}
	w.onLauncher(func(mono.Instant, *core.Node) { w.onEvent = b.count })
	return b
}

func (b *benchmark) count(e core.Event) {
	switch e := e.(type) {
	case core.PeerUp:
		b.joined++
	case core.PeersDown:
		b.left += len(e.Peers)
	case core.WorkerChanged:
		switch e.Change {
		case job.Running:
			b.running++
		case job.Done:
			b.workersDone++
		case job.Lost, job.Failed:
			b.t.Errorf("worker %d is %v: %v", e.Key.Rank, e.Change, e.Reason)
		}
	case core.TasksDone:
		b.tasksDone += len(e.Bundle.Ended)
	case core.JobEnded:
		b.jobsDone++
		if e.Outcome != job.OK {
			b.t.Errorf("a job ended with outcome %s: %v", e.Outcome, e.Reason)
		}
	case LimitReached, core.Misbehaved:
		b.t.Errorf("the launcher got %T %+v", e, e)
	}
}

func (b *benchmark) run() {
	began := cpuTime()
	sites := []wire.SiteRate{{Site: "east"}, {Site: "west"}}
	nodes := b.pilots + len(sites)
	b.launcher.Swarms().SetSites(b.t.Context(), sites, 0, "")

	b.phase("join", func() {
		hubs := []*testHub{b.startHub(sites[0].Site), b.startHub(sites[1].Site)}
		for i := range b.pilots {
			b.startPilot(hubs[i%2], func(p *testNode) { b.addExecutor(p, hubs[i%2].site) })
			<-time.After(time.Millisecond)
		}
		b.await("nodes that have joined", &b.joined, nodes)
	})

	parallel := wire.JobID{1}
	b.phase("start of the parallel job", func() {
		input := b.buildInput()
		b.launcher.Offer(parallel, input)
		b.submit(job.Spec{ID: parallel, Want: b.pilots, Program: wire.Program{
			Argv:    []string{"app"},
			Root:    input.Root(),
			Holders: []wire.NodeID{b.launcher.endpoint.ID()},
			Swarm:   inputSize,
			Network: wire.NetworkHost,
		}})
		b.await("running workers", &b.running, b.pilots)
	})
	b.phase("end of the parallel job", func() {
		close(b.allRunning)
		b.await("finished workers", &b.workersDone, b.pilots)
		b.await("finished jobs", &b.jobsDone, 1)
		b.launcher.Swarms().Withdraw(parallel)
	})

	b.phase("sweep", func() {
		tasks := b.pilots * tasksPerPilot
		b.submit(job.Spec{
			ID:      wire.JobID{2},
			Want:    b.pilots,
			Program: wire.Program{Argv: []string{"app"}, Table: "tasks"},
			Sweep:   &sweep.Spec{Tasks: tasks},
		})
		b.await("finished tasks", &b.tasksDone, tasks)
		b.await("finished jobs", &b.jobsDone, 2)
		b.await("nodes that have left", &b.left, 0)
	})

	b.phase("exit", func() {
		b.onLauncher(func(now mono.Instant, n *core.Node) { n.Retire(now, "", wire.ErrorReason("the benchmark is over")) })
		b.await("nodes that have left", &b.left, nodes)
		b.world.running.Wait()
	})

	b.t.Logf("%-26s %6.1f s of CPU", "total", (cpuTime() - began).Seconds())
}

// phase runs f, and logs its cost and the memory that is in use afterwards.
func (b *benchmark) phase(name string, f func()) {
	began := time.Now()
	cpu := cpuTime()
	f()
	cpu = cpuTime() - cpu

	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	memory := m.HeapAlloc + m.StackInuse
	b.maxMemory = max(b.maxMemory, memory)
	b.t.Logf("%-26s %6.1f s of CPU, %5.1f s of virtual time, %5d MiB, %6d goroutines",
		name, cpu.Seconds(), time.Since(began).Seconds(), memory>>20, runtime.NumGoroutine())
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// await waits until a counter of the launcher's loop has a value.
func (b *benchmark) await(what string, counter *int, want int) {
	b.t.Helper()
	for began := time.Now(); ; <-time.After(50 * time.Millisecond) {
		var got int
		b.onLauncher(func(mono.Instant, *core.Node) { got = *counter })
		if got == want {
			return
		}
		if got > want || b.t.Failed() || time.Since(began) > phaseTimeout {
			b.t.Fatalf("%s after %v: %d, want %d", what, time.Since(began), got, want)
		}
	}
}

func (b *benchmark) submit(spec job.Spec) {
	b.onLauncher(func(now mono.Instant, n *core.Node) {
		if err := n.Submit(now, spec); err != nil {
			b.t.Error(err)
		}
	})
}

func (b *benchmark) buildInput() *staging.Set {
	path := filepath.Join(b.dir, "input")
	data := make([]byte, inputSize)
	rand.Read(data)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		b.t.Fatal(err)
	}
	return must(staging.Build(b.t.Context(), []staging.Input{{Src: path}}, staging.BuildOptions{})).Set
}

// A fakeExecutor downloads inputs and waits for the roster as the real one does, but starts no processes.
type fakeExecutor struct {
	*testNode
	b    *benchmark
	site string

	leaveSwarm context.CancelFunc
	bundles    uint64
	busyUntil  time.Time // when the queued tasks will have ended
}

func (b *benchmark) addExecutor(p *testNode, site string) {
	x := &fakeExecutor{testNode: p, b: b, site: site, leaveSwarm: func() {}}
	p.Handle(x.apply)
}

func (x *fakeExecutor) apply(ctx context.Context, fx core.Effects) {
	for _, f := range fx.Fetches {
		ctx, cancel := context.WithCancel(ctx)
		x.leaveSwarm = cancel
		x.Go(func() { x.fetch(ctx, f) })
	}
	for _, s := range fx.Starts {
		x.Go(func() { x.runWorker(ctx, s) })
	}
	for _, batch := range fx.TaskBatches {
		if !batch.Batch.Recall { // the tasks count as started
			x.queueTasks(ctx, batch)
		}
	}
	for _, k := range fx.Kills {
		x.Go(func() { x.exited(k.Key, wire.Exit{Reason: wire.ExitKilled, Signal: 9, Why: k.Reason}) })
	}
	if len(fx.DroppedJobs) > 0 {
		x.leaveSwarm()
	}
}

func (x *fakeExecutor) fetch(ctx context.Context, f core.Fetch) {
	store := must(staging.OpenStore(filepath.Join(x.b.dir, x.host.Addr().String()), 1<<30))
	defer store.Close()
	var serving sync.WaitGroup
	defer serving.Wait()

	member := x.JoinSwarm(ctx, swarm.Config{Job: f.Job, Root: f.Root, Store: store, Origin: f.From[0], Site: x.site, Go: serving.Go})
	request := staging.Request{
		Job:     f.Job,
		Set:     staging.Name{Root: f.Root, Times: f.Times},
		Holders: f.From,
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			return x.OpenStream(ctx, holder, wire.StreamFetch)
		},
	}
	failure := ""
	if err := store.FetchWith(ctx, request, staging.FetchOptions{Swarm: member, Large: f.Swarm, Size: f.Size}); err != nil {
		failure = err.Error()
	}
	x.Do(func(now mono.Instant, n *core.Node) { n.Fetched(now, f.Job, f.Root, failure) })
	<-ctx.Done()
}

func (x *fakeExecutor) runWorker(ctx context.Context, s core.Start) {
	started := func(now mono.Instant, n *core.Node) { n.Started(now, s.Key, 1, wire.Sandbox{}) }
	if s.Program.Table != "" {
		x.Do(started)
		return // the worker of a sweep runs until it is killed
	}

	if _, err := x.Rosters().Job(s.Key.Job).Wait(ctx, (*roster.Table).Complete); err != nil {
		return
	}
	x.Do(started)
	select {
	case <-x.b.allRunning:
	case <-ctx.Done():
		return
	}

	exit := wire.Exit{Reason: wire.ExitProgram}
	if err := x.print(ctx, s); err != nil {
		exit = wire.Exit{Reason: wire.ExitStartFailed, Why: wire.ReasonOf(err)}
	}
	x.exited(s.Key, exit)
}

// print sends a line of output to the launcher.
func (x *fakeExecutor) print(ctx context.Context, s core.Start) error {
	stream, err := x.OpenStream(ctx, s.Primary, wire.StreamOutput)
	if err != nil {
		return err
	}
	defer stream.Close()
	_, err = fmt.Fprintln(stream, "worker", s.Key.Rank)
	return err
}

func (x *fakeExecutor) exited(key wire.Key, exit wire.Exit) {
	x.Do(func(now mono.Instant, n *core.Node) { n.Exited(now, key, wire.Result{Exit: exit}) })
}

// queueTasks reports a batch of tasks as one bundle, after the time that they take.
func (x *fakeExecutor) queueTasks(ctx context.Context, batch core.TaskBatch) {
	var ended []wire.TaskEnd
	for _, r := range batch.Batch.Ranges {
		for i := range r.Count {
			ended = append(ended, wire.TaskEnd{Index: r.First + i, Attempt: batch.Batch.Attempt, Exit: wire.Exit{Reason: wire.ExitProgram}, Took: taskTime})
		}
	}
	wait := max(0, time.Until(x.busyUntil)) + time.Duration(len(ended))*taskTime
	x.busyUntil = time.Now().Add(wait)
	x.bundles++
	bundle := wire.Bundle{Seq: x.bundles, Ended: ended}

	x.Go(func() {
		if backoff.Sleep(ctx, wait) {
			x.Do(func(now mono.Instant, n *core.Node) { n.TasksEnded(now, batch.Job, bundle) })
		}
	})
}
