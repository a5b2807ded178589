//go:build unix

package runner

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
)

var singleRate = flag.Int("single.rate", 400, "the tasks that end in a second in BenchmarkSingleTasks")

// The load of [BenchmarkSingleTasks].
const (
	singlePilots   = 200
	singleWarmUp   = 1500 // tasks before the measurement, during which the pilots join and the burst of commits is used up
	singleTasks    = 10_000
	singleMeasured = 2500
	inlineLimit    = 12 << 10 // as in package executor
)

// BenchmarkSingleTasks measures the CPU time that a launcher needs for a task that is reported alone, as long tasks are.
// The target is 300 µs. This process is the launcher, so -cpuprofile shows where the time goes. A child process has a
// hub and its pilots, which use the real agent and transport but run no programs.
func BenchmarkSingleTasks(b *testing.B) {
	for _, c := range []struct {
		name     string
		packLogs bool
		file     int // size of each task's output file; 0 for none
	}{
		{"packed", true, 0},                  // all tasks' stdout goes into one file
		{"stdout", false, 0},                 // each task gets a directory for its stdout
		{"file", false, 1 << 10},             // each task also has an output file, which fits into the report
		{"download", false, 2 * inlineLimit}, // the launcher must download that file
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				measureSingleTasks(b, c.packLogs, c.file)
			}
		})
	}
}

func measureSingleTasks(b *testing.B, packLogs bool, file int) {
	dir := b.TempDir()
	r, err := Up(context.WithoutCancel(b.Context()), Config{
		Name:      "test", // a named session saves its certificate authority
		SelfPilot: true,
		Sites:     []*sites.Site{sites.LocalSite()},
		Access:    sites.Access{Backends: []gat.Backend{local.Backend{}}, Home: dir},
		State:     filepath.Join(dir, "state"),
	})
	check(b, err)
	defer r.Down(true)

	socket := filepath.Join(dir, "s")
	l, err := system.ListenUnix(socket)
	check(b, err)
	go r.session.Endpoint.Serve(b.Context(), l, transport.Local)

	config, err := json.Marshal(imitatedSite{
		Authority: r.keys.Authority,
		Launcher:  socket,
		Dir:       b.TempDir(),
		File:      file,
		TaskTime:  singlePilots * time.Second / time.Duration(*singleRate),
	})
	check(b, err)
	ctx, stop := context.WithCancel(b.Context())
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestImitatedSite$")
	child.Env = append(os.Environ(), imitatedSiteEnv+"="+string(config))
	child.Stdout = os.Stdout
	child.Stderr = os.Stderr
	check(b, child.Start())
	defer child.Wait()
	defer stop()

	var ended int
	var began, finished usage
	onEvent := func(e record.Event) {
		done, ok := e.Data.(record.TasksEnded)
		if !ok || finished.tasks > 0 {
			return
		}
		ended += len(done.Tasks)
		if ended <= singleWarmUp {
			began = usageNow(ended)
		} else if ended >= singleWarmUp+singleMeasured {
			finished = usageNow(ended)
			stop()
		}
	}

	numbers := make([]int, singleTasks)
	for i := range numbers {
		numbers[i] = i + 1
	}
	job := workload.Job{
		App:     "sleep", // keeps the one real pilot from taking a share of the tasks
		Args:    []string{"600"},
		Runtime: "command",
		Sweep:   &tasks.Sweep{Numbers: numbers, PackLogs: packLogs},
		Out:     filepath.Join(dir, "out"),
	}
	running, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	result := r.RunJob(running, job, Options{Events: onEvent}, Stopper{})
	if finished.tasks == 0 {
		b.Fatalf("the sweep ended after %d tasks: %+v", ended, result)
	}

	n := float64(finished.tasks - began.tasks)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64((finished.cpu-began.cpu).Microseconds())/n, "µs-launcher/task")
	b.ReportMetric(n/finished.at.Sub(began.at).Seconds(), "tasks/s")
}

// A usage is the CPU time of this process after some number of tasks.
type usage struct {
	tasks int
	at    time.Time
	cpu   time.Duration
}

func usageNow(tasks int) usage {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return usage{tasks, time.Now(), time.Duration(u.Utime.Nano() + u.Stime.Nano())}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const imitatedSiteEnv = "ZORILLA_TEST_IMITATED_SITE"

// An imitatedSite configures the child process of [BenchmarkSingleTasks].
type imitatedSite struct {
	Authority []byte
	Launcher  string // the launcher's socket
	Dir       string
	TaskTime  time.Duration
	File      int // size of each task's output file; 0 for none
}

// TestImitatedSite is the child process of [BenchmarkSingleTasks]. It runs until it is killed.
func TestImitatedSite(t *testing.T) {
	config := os.Getenv(imitatedSiteEnv)
	if config == "" {
		t.Skip("only BenchmarkSingleTasks runs this")
	}
	var site imitatedSite
	check(t, json.Unmarshal([]byte(config), &site))
	authority, err := ca.ParseAuthority(site.Authority)
	check(t, err)

	start := func(a *agent.Agent, role wire.Role, name, socket string) *transport.Endpoint {
		identity, err := authority.Identity(role, "cluster")
		check(t, err)
		ep, err := transport.New(transport.Config{Identity: identity, Handlers: a.Handlers()})
		check(t, err)

		cfg := agent.Member(system.Real{}, identity)
		cfg.Name = name
		cfg.Runtimes = runtimes.Names()
		cfg.Platform = runtime.GOOS + "/" + runtime.GOARCH
		if role == wire.RolePilot {
			cfg.Offer = wire.Offer{Slots: 1, Cores: 1}
		}
		go a.Run(t.Context(), ep, cfg)

		conn, err := net.Dial("unix", socket)
		check(t, err)
		_, err = ep.Connect(t.Context(), conn, transport.Local, transport.Options{})
		check(t, err)
		return ep
	}

	hub := agent.New(system.Real{}, nil, nil)
	socket := filepath.Join(site.Dir, "s")
	l, err := system.ListenUnix(socket)
	check(t, err)
	go start(hub, wire.RoleHub, "head", site.Launcher).Serve(t.Context(), l, transport.Local)

	for i := range singlePilots {
		p := &imitatedPilot{t: t, site: &site, agent: agent.New(system.Real{}, nil, nil)}
		p.agent.Handle(p.apply)
		start(p.agent, wire.RolePilot, fmt.Sprint("node", i), socket)
		go p.work(site.TaskTime * time.Duration(i) / singlePilots)
	}
	<-hub.Done()
}

// An imitatedPilot has one worker, which reports each task in a bundle of its own.
type imitatedPilot struct {
	t     *testing.T
	site  *imitatedSite
	agent *agent.Agent

	// Only the agent's loop uses the following fields.
	job      wire.JobID
	waiting  []wire.TaskEnd
	recalled []wire.TaskEnd
	seq      uint64 // of the last bundle
}

// apply imitates an executor.
func (p *imitatedPilot) apply(_ context.Context, fx core.Effects) {
	for _, f := range fx.Fetches {
		go p.agent.Do(func(now mono.Instant, n *core.Node) { n.Fetched(now, f.Job, f.Root, "") })
	}
	for _, s := range fx.Starts {
		go p.agent.Do(func(now mono.Instant, n *core.Node) { n.Started(now, s.Key, 1, wire.Sandbox{}) })
	}

	for _, h := range fx.TaskBatches {
		p.job = h.Job
		for _, r := range h.Batch.Ranges {
			if h.Batch.Recall {
				p.recall(r)
				continue
			}
			for i := range r.Count {
				p.waiting = append(p.waiting, wire.TaskEnd{Index: r.First + i, Attempt: h.Batch.Attempt})
			}
		}
	}
}

func (p *imitatedPilot) recall(r wire.Range) {
	p.waiting = slices.DeleteFunc(p.waiting, func(e wire.TaskEnd) bool {
		if e.Index < r.First || e.Index-r.First >= r.Count {
			return false
		}
		e.Exit.Reason = wire.ExitDrained
		p.recalled = append(p.recalled, e)
		return true
	})

	go p.agent.Do(func(now mono.Instant, n *core.Node) {
		for ended := range slices.Chunk(p.recalled, wire.MaxEnded) {
			p.report(now, n, wire.Bundle{Ended: ended})
		}
		p.recalled = nil
	})
}

func (p *imitatedPilot) report(now mono.Instant, n *core.Node, b wire.Bundle) {
	p.seq++
	b.Seq = p.seq
	n.TasksEnded(now, p.job, b)
}

// work ends tasks at a constant rate. The offset spreads the reports of all pilots evenly.
func (p *imitatedPilot) work(offset time.Duration) {
	period := p.site.TaskTime
	<-time.After(time.Until(time.Now().Truncate(period).Add(period + offset)))
	for range time.Tick(period) {
		p.agent.Do(p.endTask)
	}
}

func (p *imitatedPilot) endTask(now mono.Instant, n *core.Node) {
	if len(p.waiting) == 0 {
		return
	}
	e := p.waiting[0]
	p.waiting = p.waiting[1:]
	e.Exit.Reason = wire.ExitProgram
	e.Took = p.site.TaskTime

	output := sweep.Output{Index: e.Index, Attempt: e.Attempt, Stdout: []byte("42\n")}
	b := wire.Bundle{
		Ended:   []wire.TaskEnd{e},
		Root:    wire.Digest{1}, // never fetched, because the report has the outputs
		Outputs: output.Append(nil),
	}
	if p.site.File > 0 {
		if err := p.addFile(&b); err != nil {
			p.t.Error(err)
		}
	}
	p.report(now, n, b)
}

// addFile gives a bundle's task an output file.
func (p *imitatedPilot) addFile(b *wire.Bundle) error {
	name := strconv.Itoa(int(b.Ended[0].Index))
	file := filepath.Join(p.site.Dir, name)
	pack := filepath.Join(p.site.Dir, name+".pack")
	data := make([]byte, p.site.File)
	rand.Read(data)
	if err := errors.Join(os.WriteFile(file, data, 0o600), os.WriteFile(pack, b.Outputs, 0o600)); err != nil {
		return err
	}

	inputs := []staging.Input{{Src: file, Dst: name + "/result"}, {Src: pack, Dst: sweep.PackName}}
	set, err := staging.Build(p.t.Context(), inputs, staging.BuildOptions{})
	if err != nil {
		return err
	}
	p.agent.Library().Add(p.job, set)
	b.Root = set.Name().Root
	b.Times = set.Name().Times
	b.Outputs = nil
	b.Bulky = true
	b.Blobs = set.Blobs(p.t.Context(), inlineLimit)
	return nil
}
