package page_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view/viewtest"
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
				CPU:     float64(400+random.IntN(99)) / 1000,
				Memory:  random.Int64N(300 << 20),
				Result:  fmt.Sprintf(`{"loss": %.5f, "accuracy": %.4f}`, random.ExpFloat64(), random.Float64()),
			}
			if random.IntN(100) == 0 {
				task.Exit, task.Result, task.Reason = 1, "", fmt.Sprint("ValueError: no solution for seed ", task.Task)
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
		var stop func() *os.ProcessState
		first := timed(func() {
			var address string
			address, stop = u.serve()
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
		stop()

		info, err := os.Stat(u.zorilla(0, "report", name))
		if err != nil {
			b.Fatal(err)
		}
		report(b, float64(info.Size())/1e6, 2, "MB-report")
	}
}

// openPage compares sweeps of trivial tasks with and without an open page, which shows the overview or the table.
// The browser runs on the same machine as the tasks.
func openPage(b *testing.B) {
	const rounds, size = 15, 10_500
	u := newLocalUser(b)
	address, _ := u.serve()
	sweep := func(route string) float64 {
		u.call("Page.navigate", object{"url": "about:blank"}, nil)
		out := filepath.Join(b.TempDir(), "out")
		name := u.zorilla(0, "run", "--detach", "--out", out, "--array", fmt.Sprint("1-", size), "/bin/echo", "{}")
		if route != "" {
			u.open(address + "#/" + name + route)
		}
		u.zorilla(0, "attach", "--quiet", name)
		var wall float64
		e2e.Eventually(b, "the report is written", waitTimeout, func() bool {
			report, err := record.ReadReport(filepath.Join(out, "report.json"))
			wall = report.Wall
			return err == nil
		})
		return wall
	}
	for b.Loop() {
		routes := []string{"", "/overview", "/tasks"}
		ratios := make(map[string][]float64)
		for range rounds {
			took := make(map[string]float64)
			for _, i := range rand.Perm(len(routes)) {
				took[routes[i]] = sweep(routes[i])
			}
			for _, route := range routes[1:] {
				ratios[route] = append(ratios[route], took[route]/took[""])
			}
		}
		for _, route := range routes[1:] {
			slices.Sort(ratios[route])
			b.Logf("%s: time with the page divided by time without: %.3f", route, ratios[route])
			report(b, 100*(ratios[route][rounds/2]-1), 3, "%-slower-with"+route)
		}
	}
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
			u.eval(fmt.Sprintf("new Promise((resolve) => setTimeout(resolve, %d))", rand.IntN(500))) // vary the phase of the polls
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
