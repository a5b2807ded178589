package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestPilotKilledAlone(t *testing.T) {
	farm, b := ownFarm(t)
	x := startTwo(b, farm, e2e.Waiting, nil)
	before := strings.Fields(b.Exec(farm.Plain, "pgrep", "-u", "alice", "-f", "app-"))
	killed := time.Now()
	kill(b, farm.Plain, b.Agents(farm.Plain, x.Name, "pilot")...)
	e2e.Eventually(t, "the workers of the killed pilot are dead", time.Minute, func() bool {
		return b.Exec(farm.Plain, "sh", "-c", "kill -0 "+strings.Join(before, " ")+" 2>/dev/null && echo alive || :") == ""
	})
	t.Logf("workers dead after %v", time.Since(killed))
	_, lost := x.Worker(1, 1, record.WorkerLost, 20*time.Second)
	_, at := x.Worker(1, 2, record.WorkerRunning, 20*time.Second)
	t.Logf("loss detected after %v, worker restarted after another %v", lost.Sub(killed), at.Sub(lost))
	b.OpenGates()
	b.WantFinished(x.End(30*time.Second), 2)
	b.WantClean(x.Name)
}

func TestGuardKilled(t *testing.T) {
	farm, b := ownFarm(t)
	x := startTwo(b, farm, e2e.Waiting, nil)
	killed := time.Now()
	kill(b, farm.Plain, strings.Fields(b.Exec(farm.Plain, "pgrep", "-u", "alice", "-f", "pilot guard"))...)
	for rank := range 2 {
		_, lost := x.Worker(rank, 1, record.WorkerLost, 10*time.Second)
		_, at := x.Worker(rank, 2, record.WorkerRunning, 10*time.Second)
		t.Logf("rank %d: loss detected after %v, worker restarted after another %v", rank, lost.Sub(killed), at.Sub(lost))
		if bound := load.Stretch(2 * time.Second); lost.Sub(killed) > bound {
			t.Errorf("the loss was detected after %v, want at most %v", lost.Sub(killed), bound)
		}
	}
	b.OpenGates()
	b.WantFinished(x.End(30*time.Second), 2)
	if n := x.Restarts(); n != 2 {
		t.Errorf("got %d worker restarts, want 2", n)
	}
	b.WantClean(x.Name)
}

func TestWorkerKilled(t *testing.T) {
	farm, b := ownFarm(t)
	x := startTwo(b, farm, e2e.Waiting, nil)
	var pid string
	e := x.Await("output of rank 1", time.Minute, func(e record.Event) bool {
		o, ok := e.Data.(record.OutputWritten)
		return ok && o.Rank == 1
	})
	fmt.Sscanf(string(e.Data.(record.OutputWritten).Data), "rank 1 attempt 1 pid %s on", &pid)
	kill(b, farm.Plain, pid)
	w, _ := x.Worker(1, 1, record.WorkerDone, 10*time.Second)
	if w.Signal != "SIGKILL" || w.Exit == nil || *w.Exit != 137 {
		t.Errorf("worker 1 ended with %+v, want SIGKILL and 137", w)
	}
	b.OpenGates()
	r := x.End(30 * time.Second)
	if r.Outcome != record.OutcomeApp || r.Exit != 137 {
		t.Errorf("outcome %q, exit %d, error %v; want app, 137", r.Outcome, r.Exit, r.Err)
	}
	if got := b.Stdout(r, 0); !strings.HasSuffix(got, "done\n") {
		t.Errorf("rank 0 printed %q", got)
	}
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	b.WantClean(x.Name)
}

func TestHubKilled(t *testing.T) {
	farm, b := ownFarm(t)
	sites := fmt.Sprintf("[defaults]\nslots = 1\n[site.plain]\nurl = %q\n[site.cluster]\nurl = %q\nhosts = [\"inner[1-2]\"]\n", b.URL(farm.Plain), b.URL(farm.Bastion))
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 3}, sites, nil)
	x.Running(3)
	killed := time.Now()
	for _, h := range []*testbed.Host{farm.Plain, farm.Bastion} {
		kill(b, h, b.Agents(h, x.Name, "hub")...)
	}
	again := make(map[string]int)
	e := x.Await("two more hubs", time.Minute, func(e record.Event) bool {
		if p, ok := e.Data.(record.PilotChanged); ok && p.Role == wire.RoleHub && p.State == record.PilotUp {
			again[p.Site]++
		}
		return again["plain"] == 2 && again["cluster"] == 2
	})
	t.Logf("hubs up again after %v", e.Time.Sub(killed))
	x.OutputAfter(3, e.Time, 20*time.Second)
	b.OpenGates()
	r := x.End(30 * time.Second)
	e2e.WantOK(t, r)
	b.WantCounted(r, 3)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	b.WantClean(x.Name)
}

// TestAllAgentsKilled kills all processes of a session on a host at once, except the workers. The new
// agents kill the old workers.
func TestAllAgentsKilled(t *testing.T) {
	farm, b := ownFarm(t)
	x := startTwo(b, farm, e2e.Waiting, nil)
	workers := strings.Fields(b.Exec(farm.Plain, "pgrep", "-u", "alice", "-f", "app-"))
	at := time.Now()
	// Kill the guards first, because they exit by themselves when their pilot is gone.
	kill(b, farm.Plain, strings.Fields(b.Exec(farm.Plain, "sh", "-c", `pgrep -u alice -f "zorilla-pilot guard"; pgrep -u alice -f "zorilla-pilot agent"`))...)
	_, running := x.Worker(1, 2, record.WorkerRunning, 40*time.Second)
	t.Logf("replaced after %v", running.Sub(at))
	if got := b.Exec(farm.Plain, "sh", "-c", "kill -0 "+strings.Join(workers, " ")+" 2>/dev/null && echo alive || :"); got != "" {
		t.Errorf("the workers of the killed pilot are still running when their replacements start")
	}
	b.OpenGates()
	b.WantFinished(x.End(30*time.Second), 2)
	b.WantClean(x.Name)
}

// TestLocalPilotKilled kills the pilot on this machine.
func TestLocalPilotKilled(t *testing.T) {
	_, b := ownFarm(t)
	here := filepath.Join(b.Dir, "gate")
	body := strings.ReplaceAll(e2e.Waiting, e2e.Gate, here)
	x := b.Start(workload.Job{App: b.Script(body), Workers: 2}, "[site.here]\nurl = \"local:\"\nslots = 2\n", nil)
	x.Running(2)
	at := time.Now()
	killed := 0
	for _, p := range e2e.LocalProcesses(x.Name) {
		if strings.Contains(p.Args, "agent "+x.Name) {
			agent, err := os.FindProcess(p.PID)
			if err != nil {
				t.Fatal(err)
			}
			if err := agent.Kill(); err != nil {
				t.Fatal(err)
			}
			killed++
		}
	}
	if killed != 1 {
		t.Fatalf("found %d pilots on this machine, want 1", killed)
	}
	_, lost := x.Worker(0, 1, record.WorkerLost, 20*time.Second)
	_, running := x.Worker(0, 2, record.WorkerRunning, 20*time.Second)
	t.Logf("loss detected after %v, worker restarted after another %v", lost.Sub(at), running.Sub(lost))
	if bound := load.Stretch(10 * time.Second); lost.Sub(at) > bound {
		t.Errorf("the loss was detected after %v, want at most %v", lost.Sub(at), bound)
	}
	if err := os.WriteFile(here, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	b.WantFinished(x.End(30*time.Second), 2)
	b.WantClean(x.Name)
}
