package page_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// BenchmarkPage measures the figures for which the page has targets. All times end when the browser has the
// content in its document.
func BenchmarkPage(b *testing.B) {
	b.Run("million-tasks", millionTasks)
	b.Run("open-page", openPage)
	b.Run("event-delay", eventDelay)
}

// report reports a figure, and fails the benchmark if it is not below its target.
func report(b *testing.B, value, target float64, unit string) {
	b.Helper()
	b.ReportMetric(value, unit)
	if value >= target {
		b.Errorf("%.3g %s, want less than %g", value, unit, target)
	}
}

func timed(f func()) float64 {
	began := time.Now()
	f()
	return time.Since(began).Seconds()
}

// writeMillion records a sweep of 1,000,000 tasks on 250 hosts at five sites. The record is written by the
// launcher's own code, but no task runs. Each event has 20 tasks, and one task in 100 fails.
func writeMillion(b *testing.B, state *record.State) string {
	values := func(name string) tasks.Param {
		p := tasks.Param{Name: name}
		for i := range 100 {
			p.Values = append(p.Values, strconv.Itoa(i+1))
		}
		return p
	}
	sites := []string{"lab", "das", "lisa", "snellius", "ec2"}
	const hosts, slots, perEvent = 250, 4, 20
	sweep := &tasks.Sweep{Params: []tasks.Param{values("x"), values("y"), values("seed")}}
	r := viewtest.NewRun(b, state, record.RunStarted{Workers: hosts * slots, Sites: sites, Memory: 4 << 30}, sweep)
	place := func(n int) (site, host string) { return sites[n%hosts%len(sites)], fmt.Sprint("node", n%hosts) }
	for rank := range hosts * slots {
		site, host := place(rank)
		if rank < hosts {
			r.At(1, viewtest.PilotUp(site, host, slots))
		}
		r.At(1, viewtest.Worker(rank, 1, site, host, record.WorkerRunning))
	}
	random := rand.New(rand.NewPCG(1, 2))
	for event := range sweep.Count() / perEvent {
		var ended record.TasksEnded
		ended.Site, ended.Host = place(event)
		began := 1 + float64(event/hosts*perEvent/slots)
		for i := range perEvent {
			task := record.TaskEnded{
				Task:    event*perEvent + i + 1,
				Started: float64(r.Started.Unix()) + began + float64(i/slots) + 0.001,
				Seconds: float64(500+random.IntN(499)) / 1000,
				Usage:   tasks.Usage{CPU: float64(400+random.IntN(99)) / 1000, Memory: random.Int64N(300 << 20)},
				Result:  fmt.Sprintf(`{"loss": %.5f, "accuracy": %.4f}`, random.ExpFloat64(), random.Float64()),
			}
			if random.IntN(100) == 0 {
				task.Exit = 1
				task.Result = ""
				task.Reason = fmt.Sprint("ValueError: no solution for seed ", task.Task)
			}
			ended.Tasks = append(ended.Tasks, task)
		}
		r.At(began+perEvent/slots, ended)
	}
	r.End(1001, record.OutcomeApp)
	return r.Name
}

func millionTasks(b *testing.B) {
	u := newLocalUser(b)
	name := writeMillion(b, u.state)
	for b.Loop() {
		var server *exec.Cmd
		first := timed(func() {
			var address string
			address, server = u.serve()
			u.open(address + "#/" + name)
			u.await("text('.stat').includes('1,000,000 of 1,000,000')")
		})
		report(b, first, 1, "s-first-view")
		b.ReportMetric(first+timed(func() { u.await("!$('.notice.busy')") }), "s-all-tasks-read")

		u.visit(name+"/tasks", "tr.link")
		slowest := 0.0
		for _, query := range []string{
			"state=failed", "site=das&param.x=17", "text=0.5555", "sort=metric.loss", "sort=host&order=desc",
			"state=done&sort=seconds&order=desc", "sort=param.y&order=desc&offset=1000", "sort=result",
		} {
			before := u.eval("text('tbody')")
			slowest = max(slowest, timed(func() {
				u.visit(name+"/tasks?"+query, "tr.link")
				u.await("text('tbody') !== %s", before)
			}))
		}
		report(b, slowest, 0.5, "s-slowest-filter")
		slowest = 0
		for _, v := range [][2]string{{"timeline", ".area"}, {"timeline?from=500&to=501.5", ".bar"}, {"results", ".star"}, {"efficiency", ".column"}} {
			slowest = max(slowest, timed(func() { u.visit(name+"/"+v[0], v[1]) }))
		}
		b.ReportMetric(slowest, "s-slowest-other-view")
		server.Process.Kill()

		info, err := os.Stat(u.zorilla(0, "report", name))
		if err != nil {
			b.Fatal(err)
		}
		report(b, float64(info.Size())/1e6, 2, "MB-report")
	}
}

// openPage measures how much an open page slows a sweep of trivial tasks, which uses all cores. The browser runs on
// the same machine. To cancel out the machine's noise, the page's server is suspended in alternate periods of one
// long sweep, during which the page is idle. The result is the median ratio of the tasks started in adjacent periods.
// That is still noisier than the target, so the benchmark checks the share of all cores that the browser and the server
// use, which is the time that they take from the tasks.
func openPage(b *testing.B) {
	const pairs, period = 10, 5 * time.Second
	u := newLocalUser(b)
	address, server := u.serve()
	defer server.Process.Signal(syscall.SIGCONT)
	for b.Loop() {
		name := u.zorilla(0, "run", "--detach", "--pack-logs", "--array", "1-1000000", "/bin/echo", "{}")
		u.open(address + "#/" + name)
		views := [][2]string{{"overview", ".site"}, {"tasks?state=done&order=desc", "tr.link"}}
		begins := make([][]time.Time, len(views)) // of the periods; the page works in the even ones
		for i, v := range views {
			u.visit(name+"/"+v[0], v[1])
			cpu := -cpuSeconds(u.pid) - cpuSeconds(server.Process.Pid)
			for n := range 2 * pairs {
				server.Process.Signal([]syscall.Signal{syscall.SIGCONT, syscall.SIGSTOP}[n%2])
				begins[i] = append(begins[i], time.Now())
				<-time.After(period)
			}
			server.Process.Signal(syscall.SIGCONT)
			cpu += cpuSeconds(u.pid) + cpuSeconds(server.Process.Pid)
			view, _, _ := strings.Cut(v[0], "?")
			report(b, 100*cpu/(pairs*period).Seconds()/float64(runtime.NumCPU()), 3, "%-of-cores-for-"+view)
		}
		u.visit(name+"/overview", ".site")
		<-time.After(2 * period) // the results of the last period must arrive
		u.zorilla(0, "cancel", name)
		u.await("$('.run-title .badge.idle')")

		var starts []float64
		u.state.History(name, func(e record.Event) {
			ended, _ := e.Data.(record.TasksEnded)
			for _, task := range ended.Tasks {
				starts = append(starts, task.Started)
			}
		})
		slices.Sort(starts)
		startedIn := func(begin time.Time) float64 {
			from, _ := slices.BinarySearch(starts, float64(begin.UnixMicro())/1e6)
			to, _ := slices.BinarySearch(starts, float64(begin.Add(period).UnixMicro())/1e6)
			return float64(to - from)
		}
		for i, v := range views {
			var ratios []float64
			for n := 0; n < 2*pairs; n += 2 {
				ratios = append(ratios, startedIn(begins[i][n+1])/startedIn(begins[i][n]))
			}
			slices.Sort(ratios)
			b.Logf("%s: quartiles of the ratios: %.3f %.3f %.3f", v[0], ratios[pairs/4], ratios[pairs/2], ratios[3*pairs/4])
			view, _, _ := strings.Cut(v[0], "?")
			b.ReportMetric(100*(ratios[pairs/2]-1), "%-slower-with-"+view)
		}
	}
}

// cpuSeconds returns the CPU time of a process and its descendants.
func cpuSeconds(pid int) (seconds float64) {
	all, _ := procstat.List("/proc")
	for family := []int{pid}; len(family) > 0; family = family[1:] {
		for _, p := range all {
			if p.PID == family[0] {
				seconds += (p.CPU + p.ChildCPU).Seconds()
			} else if p.Parent == family[0] {
				family = append(family, p.PID)
			}
		}
	}
	return seconds
}

// eventDelay measures the time from an event about a finished task until the page shows it.
func eventDelay(b *testing.B) {
	const rounds = 20
	u := newLocalUser(b)
	for b.Loop() {
		gates := b.TempDir()
		r := u.start("--array", fmt.Sprintf("1-%d%%1", rounds), "--env", "GATES="+gates, "sh", "-c", `until [ -e "$GATES"/{} ]; do sleep 0.01; done`)
		dir, _ := u.state.RunPath(r.name)
		u.await("text('.counts').includes('1 running')")
		slowest := 0.0
		for task := 1; task <= rounds; task++ {
			u.eval(fmt.Sprintf("new Promise((resolve) => setTimeout(resolve, %d))", rand.IntN(750))) // vary the phase of the polls
			os.WriteFile(filepath.Join(gates, strconv.Itoa(task)), nil, 0o600)
			u.await("text('.counts').startsWith('%d done')", task)
			shown := time.Now()
			for _, e := range e2e.ReadEvents(filepath.Join(dir, "events.jsonl")) {
				if ended, ok := e.Data.(record.TasksEnded); ok && ended.Tasks[0].Task == task {
					slowest = max(slowest, shown.Sub(e.Time).Seconds())
				}
			}
		}
		u.wait(r, 0)
		report(b, slowest, 1, "s-slowest-event")
	}
}
