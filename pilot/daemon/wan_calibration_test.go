//go:build linux

package daemon

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// agreement is the allowed difference between a simulated and a real figure, as a fraction of the larger
// one.
const agreement = 0.15

// The real run is compared with several simulations that have different seeds. It is itself a random
// sample, so it must agree with some value within the given number of standard deviations from their mean.
const (
	seeds      = 12
	deviations = 3
)

// tries is the number of real runs that may be tried, because other load on the machine can disturb one.
const tries = 2

// latencyMessages are the kinds of messages with which hubs report changed latencies, or coordinates
// that have moved by 2 ms. Simulated latencies are constant. Real ones vary with the machine's load, so up to
// latencyMessageFactor times as many are sent.
var latencyMessages = []string{"linkstates", "linksheld", "placed"}

const latencyMessageFactor = 3

// cpuSeconds is the part of a recovery that takes longer on a busy machine: stopping and starting
// processes. The rest is timers and network latency.
const cpuSeconds = 0.25

// minMessages is the smallest count of one kind of message that is compared. Below it, random variation
// exceeds agreement.
const minMessages = 100

// calibrationLease is the default lease of jobs in a scenario.
const calibrationLease = 30 * time.Second

// outcome holds the measurements of one run of the calibration scenario.
type outcome struct {
	began    time.Duration  // time of the job's submission, counted from the average time at which the pilots were up
	counts   map[string]int // messages sent by nodes that were not killed, by kind
	lost     int            // workers on nodes that were killed
	detected float64        // seconds from the kill until the last loss was detected
	replaced float64        // seconds from the kill until half of the lost workers run elsewhere; the time of the last one varies too much
	slow     float64        // the greatest [load.Factor] while workers were replaced
}

// scenario holds the parts of a simulation scenario that a real run needs.
type scenario struct {
	text  string
	sites []scenarioSite
	wan   map[[2]string]time.Duration
	job   struct {
		workers  int
		at, runs time.Duration
	}
	kill    time.Duration
	victims map[string]bool // names of the pilots to kill, such as delft.3
}

type scenarioSite struct {
	name          string
	home          time.Duration
	pilots, slots int
}

// readScenario parses the statements that the calibration scenario uses. Any other statement is an error,
// because the real run would then differ from the simulation.
func readScenario(text string) (*scenario, error) {
	s := &scenario{text: text, wan: make(map[[2]string]time.Duration), victims: make(map[string]bool)}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		w := strings.Fields(line)
		if len(w) == 0 {
			continue
		}
		if err := s.read(w); err != nil {
			return nil, fmt.Errorf("%q: %w", strings.Join(w, " "), err)
		}
	}
	return s, nil
}

func (s *scenario) read(w []string) (err error) {
	scan := func(format string, args ...any) error {
		_, err := fmt.Sscanf(strings.Join(w, " "), format, args...)
		return err
	}
	var name, other, one, two string
	switch w[0] {
	case "site":
		if err := scan("site %s home %s", &name, &one); err != nil {
			return err
		}
		home, err := time.ParseDuration(one)
		s.sites = append(s.sites, scenarioSite{name: name, home: home})
		return err
	case "pilots":
		at := slices.IndexFunc(s.sites, func(at scenarioSite) bool { return at.name == w[1] })
		if at < 0 {
			return errors.New("no such site")
		}
		return scan("pilots %s %d slots %d", &name, &s.sites[at].pilots, &s.sites[at].slots)
	case "wan":
		if err := scan("wan %s %s %s", &name, &other, &one); err != nil {
			return err
		}
		s.wan[[2]string{name, other}], err = time.ParseDuration(one)
		return err
	case "job":
		if err := scan("job %s workers %d at %s runs %s bare", &name, &s.job.workers, &one, &two); err != nil {
			return err
		}
		var e error
		s.job.at, err = time.ParseDuration(one)
		s.job.runs, e = time.ParseDuration(two)
		return errors.Join(err, e)
	case "at":
		if err := scan("at %s kill %s", &one, &name); err != nil {
			return err
		}
		at, err := time.ParseDuration(one)
		if s.kill != 0 && s.kill != at {
			return errors.New("all kills must happen at the same time")
		}
		s.kill = at
		return errors.Join(err, s.addVictims(name))
	case "end", "expect", "seed", "clocks":
		return nil
	}
	return errors.New("unsupported statement")
}

// addVictims adds the pilots that a pattern such as delft.* or delft.0-2 matches to the victims.
func (s *scenario) addVictims(place string) error {
	name, which, _ := strings.Cut(place, ".")
	i := slices.IndexFunc(s.sites, func(at scenarioSite) bool { return at.name == name })
	if i < 0 {
		return errors.New("no such site")
	}
	first := 0
	last := s.sites[i].pilots - 1
	if which != "*" {
		if n, _ := fmt.Sscanf(which, "%d-%d", &first, &last); n == 1 {
			last = first
		} else if n != 2 {
			return errors.New("invalid range of pilots")
		}
	}
	for n := first; n <= last; n++ {
		s.victims[fmt.Sprintf("%s.%d", name, n)] = true
	}
	return nil
}

// TestWANCalibration runs one scenario on forty simulated nodes and on forty real ones, at four sites. It
// compares their message counts and recovery times. It is not parallel, because other tests would change
// the latencies that nodes measure.
func TestWANCalibration(t *testing.T) {
	long.Require(t)
	testbed.Require(t)
	text, ok := sim.BuiltIn("calibration")
	if !ok {
		t.Fatal("there is no scenario called calibration")
	}
	script, err := readScenario(text)
	if err != nil {
		t.Fatal(err)
	}
	var wrong []string
	for n := range tries {
		t.Run(fmt.Sprintf("try %d", n+1), func(t *testing.T) {
			real := runReal(t, script)
			var simulated []outcome
			for seed := range seeds {
				simulated = append(simulated, simulate(t, script, real.began, seed+1))
			}
			wrong = disagreements(t, simulated, real)
		})
		if len(wrong) == 0 {
			return
		}
	}
	for _, line := range wrong {
		t.Error(line)
	}
}

// disagreements returns the figures in which the real run differs from the simulations.
func disagreements(t *testing.T, simulated []outcome, real outcome) (wrong []string) {
	agree := func(what string, of func(outcome) float64, atLeast, late float64) {
		sum := 0.0
		squares := 0.0
		got := of(real)
		for _, o := range simulated {
			sum = sum + of(o)
			squares = squares + of(o)*of(o)
		}
		n := float64(len(simulated))
		mean := sum / n
		spread := deviations * math.Sqrt(max(squares-sum*mean, 0)/(n-1))
		low := max(mean-spread, 0)
		high := mean + spread + late
		if slices.Contains(latencyMessages, what) {
			high *= latencyMessageFactor
		}
		if max(high, got) < atLeast {
			t.Logf("%-14s simulated %8.2f to %8.2f, real %8.2f: too few to compare", what, low, high, got)
			return
		}
		near := min(max(got, low), high) // the closest value in the simulated range
		d := 0.0
		if got != near {
			d = 1 - min(near, got)/max(near, got)
		}
		t.Logf("%-14s simulated %8.2f to %8.2f, real %8.2f: %3.0f %%", what, low, high, got, 100*d)
		if d > agreement {
			wrong = append(wrong, fmt.Sprintf("%s: %.2f to %.2f simulated and %.2f real differ by %.0f %%", what, low, high, got, 100*d))
		}
	}
	kinds := maps.Clone(real.counts)
	for _, o := range simulated {
		maps.Copy(kinds, o.counts)
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		switch kind {
		case "leave", "retire": // how the session ends is not part of the scenario
			continue
		}
		agree(kind, func(o outcome) float64 { return float64(o.counts[kind]) }, minMessages, 0)
	}
	if simulated[0].lost == 0 || real.lost == 0 { // the exact number depends on the random placement of workers
		wrong = append(wrong, fmt.Sprintf("%d workers lost in simulation and %d in reality, want some", simulated[0].lost, real.lost))
	}
	t.Logf("workers lost: simulated %d, real %d", simulated[0].lost, real.lost)
	agree("losses seen", func(o outcome) float64 { return o.detected }, 0, cpuSeconds*(real.slow-1))
	agree("half replaced", func(o outcome) float64 { return o.replaced }, 0, cpuSeconds*(real.slow-1))
	return wrong
}

// from returns the scenario's text with the job submitted at the given time, and the kills shifted
// equally. Real nodes take time to start, especially on a busy machine, and the messages that they send
// before the job are compared too.
func (s *scenario) from(at time.Duration) string {
	moved := func(t time.Duration) string { return (t + at - s.job.at).Round(time.Millisecond).String() }
	return strings.NewReplacer(
		" at "+s.job.at.String()+" runs", " at "+moved(s.job.at)+" runs",
		"\nat "+s.kill.String()+" kill", "\nat "+moved(s.kill)+" kill",
	).Replace(s.text)
}

// simulate runs the scenario in the simulator with the given seed and time of submission.
func simulate(t *testing.T, script *scenario, at time.Duration, seed int) outcome {
	s, err := sim.ParseScenario("calibration.txt", fmt.Sprintf("%s\nseed %d\n", script.from(at), seed))
	if err != nil {
		t.Fatal(err)
	}
	type sent struct {
		kind string
		at   float64
	}
	var all []sent
	result := s.Play(nil, func(m sim.Message) {
		if !script.victims[m.From] {
			all = append(all, sent{m.Kind, m.Time})
		}
	})
	if len(result.Jobs) != 1 {
		t.Fatalf("%d jobs in the scenario, want one", len(result.Jobs))
	}
	o := outcome{counts: make(map[string]int)}
	over := at.Seconds() + result.Jobs[0].Seconds + 1
	for _, m := range all {
		if m.at <= over {
			o.counts[m.kind]++
		}
	}
	for _, line := range result.Violations {
		t.Errorf("in the simulation: %s", line)
	}
	for _, r := range result.Recoveries { // all kills happen at the same time
		o.detected = max(o.detected, r.Seen)
		o.replaced = max(o.replaced, r.Half)
		o.lost = o.lost + r.Workers
	}
	return o
}

// runReal runs the scenario with real processes in network namespaces.
func runReal(t *testing.T, script *scenario) outcome {
	var logs syncBuffer
	var places []testbed.Place
	for _, s := range script.sites {
		places = append(places, testbed.Place{Name: s.name})
	}
	w := newWANWorld(t, slog.New(slog.NewTextHandler(&logs, &slog.HandlerOptions{Level: slog.LevelDebug})), places...)
	var heads []*testbed.Host
	named := make(map[string]*testbed.Site)
	for i, s := range w.net.Sites {
		heads = append(heads, s.Head)
		named[s.Name] = s
		w.net.SetRTT(w.net.Local, s, script.sites[i].home)
	}
	for pair, rtt := range script.wan {
		w.net.SetRTT(named[pair[0]], named[pair[1]], rtt)
	}
	began := time.Now()
	var mu sync.Mutex
	var agents, victims []*pilotProcess
	isVictim := make(map[string]bool) // keyed by the pilot's name
	g, ctx := errgroup.WithContext(t.Context())
	for i, at := range w.net.Sites {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, testTimeout)
			defer cancel()
			s, err := w.startHub(ctx, at)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			agents = append(agents, s.hub)
			for n := range script.sites[i].pilots {
				name := fmt.Sprintf("%s.%d", at.Name, n)
				p, err := w.startPilot(s, at.Head, name, script.sites[i].slots)
				switch {
				case err != nil:
					return err
				case script.victims[name]:
					victims = append(victims, p)
					isVictim[name] = true
				default:
					agents = append(agents, p)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	up := 0
	late := time.Duration(0) // late is the sum of the pilots' startup times
	w.await("all pilots are up", testTimeout, func(e core.Event) bool {
		if p, ok := e.(core.PeerUp); ok && p.Peer.Role == wire.RolePilot {
			up++
			late += time.Since(began)
		}
		return up == len(agents)-len(places)+len(victims)
	})
	late /= time.Duration(up)
	t.Logf("%d pilots are up after %v, on average after %v", up, time.Since(began), late)
	if early := time.Until(began.Add(script.job.at)); early > 0 {
		<-time.After(early)
	}
	w.keepLogs(heads...)
	spec := job.Spec{Want: script.job.workers, Lease: calibrationLease, GangWait: time.Minute, Program: wire.Program{
		Argv: []string{"/bin/sh", "-c", fmt.Sprintf("exec sleep %d", int(script.job.runs.Seconds()))}}}
	rand.Read(spec.ID[:])
	submitted := time.Now()
	w.call(func(now mono.Instant, n *core.Node) error { return n.Submit(now, spec) })

	// From here on, record where each worker runs, and when it is lost and replaced.
	on := make(map[wire.Key]wire.Peer)
	kill := time.NewTimer(time.Until(submitted.Add(script.kill - script.job.at)))
	defer kill.Stop()
	never := time.NewTimer(3 * time.Minute)
	defer never.Stop()
	lost := make(map[wire.Key]time.Duration)
	again := make(map[wire.Key]time.Duration)
	var killed time.Time
	slow := 1.0
	for over := false; !over; {
		select {
		case <-kill.C:
			killed = time.Now()
			for _, p := range victims {
				p.cmd.Process.Kill()
			}
			for key, peer := range on {
				if isVictim[peer.Name] {
					lost[key] = -1
				}
			}
		case e := <-w.events:
			switch e := e.(type) {
			case core.WorkerChanged:
				switch e.Change {
				case job.Running:
					on[e.Key] = e.Peer
					old := e.Key
					for old.Attempt--; old.Attempt > 0; old.Attempt-- {
						if _, ok := lost[old]; ok {
							again[old] = time.Since(killed)
							slow = max(slow, load.Factor())
						}
					}
				case job.Lost:
					if _, ok := lost[e.Key]; ok {
						lost[e.Key] = time.Since(killed)
					} else {
						t.Errorf("worker %d at site %s was lost, but its pilot was not killed: %s", e.Key.Rank, e.Peer.Site, e.Reason)
					}
				}
			case core.JobEnded:
				over = true
				if e.Outcome != job.OK {
					t.Errorf("the job ended with %+v", e)
				}
			}
		case <-never.C:
			t.Fatal("timed out waiting for the job to end")
		}
	}
	t.Logf("the job ended after %v; %d workers were lost and %d of them replaced", time.Since(began), len(lost), len(again))
	if len(again) != len(lost) {
		t.Errorf("%d workers were lost and %d of them replaced", len(lost), len(again))
	}
	w.retire(agents...)
	o := outcome{began: submitted.Sub(began) - late, counts: make(map[string]int), lost: len(lost), slow: slow}
	for _, d := range lost {
		o.detected = max(o.detected, d.Seconds())
	}
	if times := slices.Sorted(maps.Values(again)); len(times) > 0 {
		o.replaced = times[len(times)/2].Seconds()
	}
	tallies := 0
	for lines := bufio.NewScanner(strings.NewReader(w.takeLogs(heads...) + logs.String())); lines.Scan(); {
		counts, ok := tallyOf(lines.Text())
		if !ok {
			continue
		}
		tallies++
		for kind, n := range counts {
			o.counts[kind] += n
		}
	}
	if want := len(agents) + 1; tallies != want {
		t.Errorf("%d nodes logged their message counts, want %d", tallies, want)
	}
	w.net.NoLeftovers(t)
	return o
}

// tallyOf parses the log line in which an agent reports how many messages of each kind it has sent.
func tallyOf(line string) (map[string]int, bool) {
	if !strings.Contains(line, `"messages sent"`) {
		return nil, false
	}
	from := strings.IndexByte(line, '{')
	to := strings.LastIndexByte(line, '}')
	if from < 0 || to < from {
		return nil, false
	}
	var counts map[string]int
	err := json.Unmarshal([]byte(strings.ReplaceAll(line[from:to+1], `\"`, `"`)), &counts)
	return counts, err == nil
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}
