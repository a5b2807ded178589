package paper

import (
	"encoding/xml"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/game"
	"github.com/zorilla-grid/zorilla/examples/firstcapture/steal"
	"github.com/zorilla-grid/zorilla/examples/paper/trace"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestExperiments(t *testing.T) {
	if testing.Short() {
		t.Skip("uses only one goroutine, and is slow under the race detector")
	}
	t.Parallel()
	for number := 1; number <= 2; number++ {
		x, err := New(number, DefaultStretch)
		check(t, err)
		f, err := x.Simulate(1, 1, nil)
		check(t, err)
		before, after, recovered, _ := f.Recovery()
		if f.Efficiency < x.Goal || f.Efficiency >= 1 || f.Lost+f.Duplicated > 0 || before != x.Workers || (number == 2 && (after != 29 || recovered != 40)) {
			t.Error(f)
		}
		if far := func(s SiteFigures) bool { return s.Name == "chicago" || s.Name == "amazon" }; number == 2 && slices.ContainsFunc(f.Sites, far) {
			t.Errorf("the run used distant nodes although nearer ones were free:\n%v", f)
		}
		overlay, nodes, err := f.Draw(t.TempDir())
		check(t, err)
		for _, name := range []string{overlay, nodes} {
			text, err := os.ReadFile(name)
			check(t, err)
			check(t, xml.Unmarshal(text, new(struct{})))
		}
	}
}

func TestLauncherSleeps(t *testing.T) {
	if testing.Short() {
		t.Skip("uses only one goroutine, and is slow under the race detector")
	}
	t.Parallel()
	x, err := New(2, DefaultStretch)
	check(t, err)
	check(t, x.SuspendLauncher())
	f, err := x.Simulate(1, 1, nil)
	check(t, err)

	_, after, recovered, seconds := f.Recovery()
	repaired := after == 29 && recovered == 40 && seconds < sleepAfter.Seconds()
	if f.Efficiency < x.Goal || f.Lost+f.Duplicated > 0 || !repaired {
		t.Error(f)
	}
}

// Each fault is applied to each of three sites in turn, so that it also hits the sites of the leader and
// the deputy.
func TestFaults(t *testing.T) {
	t.Parallel()
	x, err := New(1, DefaultStretch)
	check(t, err)
	x.Tasks = x.Tasks[:2000]
	x.Workers = 6
	x.Sites = []Site{{"a", "", 2, 2, time.Millisecond}, {"b", "", 2, 2, 10 * time.Millisecond}, {"c", "", 2, 2, 100 * time.Millisecond}}
	for _, c := range []struct {
		name       string
		efficiency float64
		do         func(s *simulation, site, other string)
	}{
		{"a site dies", 0.9, func(s *simulation, site, _ string) { s.kill(site) }},
		{"two sites die", 0.5, func(s *simulation, site, other string) { s.kill(site); s.kill(other) }},
		{"a partition heals", 0.9, func(s *simulation, site, _ string) { s.session.Cut(site, 20*time.Second) }},
		{"a partition lasts", 0.3, func(s *simulation, site, _ string) { s.session.Cut(site, time.Hour) }},
	} {
		for i, site := range x.Sites {
			s, err := x.newSimulation(1, 1, nil)
			check(t, err)
			s.session.After(x.Work()/24, func() { c.do(s, site.Name, x.Sites[(i+1)%3].Name) })
			if f, err := s.execute(); err != nil || f.Lost+f.Duplicated > 0 || f.Efficiency < c.efficiency {
				t.Errorf("%s, at %s: %v\n%v", c.name, site.Name, err, f)
			}
		}
	}
}

func TestMeasureCountsLostAndDuplicateResults(t *testing.T) {
	task := trace.Task{Value: 7, Took: time.Second}
	x := Experiment{Sites: []Site{{Name: "a", Cores: 2}}, Tasks: []trace.Task{task, task, task}}
	f := x.Measure(1, map[steal.ID]*Life{1: {Site: "a", Joined: mono.At(time.Second), Ended: mono.At(3 * time.Second)}},
		[]steal.Result{{Value: 7, By: 1}, {Value: 7, By: 1}, {Task: 1, Value: -7, By: 1}})
	if f.Lost != 2 || f.Duplicated != 1 || f.Efficiency != 0.25 {
		t.Errorf("want 2 lost results, 1 duplicate and 25 %% efficiency, got:\n%v", f)
	}
}

func TestTraceMatchesSolver(t *testing.T) {
	t.Parallel()
	tasks := trace.Tasks(1)
	values := make(map[game.Position]int64)
	for i, p := range trace.Board().Split(trace.Depth) {
		if values[p] == 0 {
			values[p] = p.Solve().Number()
		}
		if tasks[i].Value != values[p] || tasks[i].Took <= 0 {
			t.Fatalf("task %d is %+v in the trace; the solver finds %d", i, tasks[i], values[p])
		}
	}
}
