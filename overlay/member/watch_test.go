package member_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// deaths returns the sorted names in the PeersDown events of a node.
func (w *mesh) deaths(name string) (list []string) {
	for _, e := range w.events[name] {
		if down, ok := e.(member.PeersDown); ok {
			for _, id := range down.IDs {
				list = append(list, w.names[id])
			}
		}
	}
	slices.Sort(list)
	return list
}

// wantDeaths checks that each of the observers has reported exactly the given nodes.
func (w *mesh) wantDeaths(observers, dead string) {
	w.t.Helper()
	for name := range strings.FieldsSeq(observers) {
		if got := strings.Join(w.deaths(name), " "); got != dead {
			w.t.Errorf("%s reported the deaths %q, want %q", name, got, dead)
		}
	}
}

// vanish kills a node's process. Its host closes the connections.
func (w *mesh) vanish(name string) {
	for _, other := range slices.Sorted(maps.Keys(w.peers)) {
		if _, direct := w.delays[pair(name, other)]; direct {
			w.do(other, func(n *node) { n.Vanished(w.now, w.peers[name].ID) })
		}
	}
	w.kill(name)
}

// isolate drops all messages between the given nodes and the others.
func (w *mesh) isolate(names ...string) {
	w.lose = func(from, to string, _ wire.Message) bool {
		return slices.Contains(names, from) != slices.Contains(names, to)
	}
}

// withoutLauncher returns two linked sites whose launcher is gone. The pilot b0 has routed links to a0 and
// hub-a, as the primary of a job would.
func withoutLauncher(t *testing.T) *mesh {
	w := twoSites(t, 3)
	w.run(10 * time.Second)
	w.kill("L")
	w.linkThroughHubs("b0", "a0")
	w.linkThroughHubs("b0", "hub-a")
	w.run(10 * time.Second)
	return w
}

func TestDeathReachesOtherSites(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		die    func(*mesh)
		within time.Duration
	}{
		"killed":       {func(w *mesh) { w.vanish("a0") }, 3 * time.Second},
		"disconnected": {func(w *mesh) { w.kill("a0") }, 5 * time.Second},
		"silent":       {func(w *mesh) { w.isolate("a0") }, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			for phase := range 8 {
				w := withoutLauncher(t)
				w.run(time.Duration(phase) * 250 * time.Millisecond)
				tt.die(w)
				w.run(tt.within)
				w.wantDeaths("hub-a a1 hub-b b0 b1", "a0")
				w.run(time.Minute)
				w.wantDeaths("hub-a a1 hub-b b0 b1", "a0")
			}
		})
	}
}

func TestLostNoticeIsRepeated(t *testing.T) {
	t.Parallel()
	w := withoutLauncher(t)
	w.lose = func(_, _ string, m wire.Message) bool { return m.Kind() == wire.KindNotice }
	w.vanish("a0")
	w.run(5 * time.Second)
	w.wantDeaths("hub-b b0", "")

	w.lose = nil
	w.run(10 * time.Second)
	w.wantDeaths("hub-b b0", "a0")
}

func TestDeathDuringPartition(t *testing.T) {
	t.Parallel()
	w := withoutLauncher(t)
	w.unlink("hub-a", "hub-b")
	w.vanish("a0")
	w.run(5 * time.Minute)
	w.wantDeaths("hub-b b0", "")

	w.link("hub-a", "hub-b", 20*time.Millisecond)
	w.run(time.Second)
	w.wantDeaths("hub-b b0", "a0")
}

// A killed hub is reported, but not its pilots.
func TestKilledHub(t *testing.T) {
	t.Parallel()
	w := withoutLauncher(t)
	w.vanish("hub-a")
	w.run(10 * time.Second)
	w.wantDeaths("hub-b b0 b1", "hub-a")
	w.run(2 * member.DefaultLease)
	w.wantDeaths("hub-b b0 b1", "hub-a")
}

func TestKilledPilotWithoutHub(t *testing.T) {
	t.Parallel()
	w := withoutLauncher(t)
	w.add("single", wire.RolePilot, "c", nil)
	w.link("single", "b1", 5*time.Millisecond)
	w.run(time.Second)

	w.vanish("single")
	w.run(10 * time.Second)
	w.wantDeaths("b1 hub-b b0 hub-a a0", "single")
}

func TestPartitionIsNoDeath(t *testing.T) {
	t.Parallel()
	w := withoutLauncher(t)
	w.isolate("hub-a", "a0", "a1", "a2")
	w.run(20 * time.Second)
	w.unlink("hub-a", "hub-b")
	w.run(2 * member.DefaultLease)
	w.wantDeaths("hub-a a0 hub-b b0", "")
}

// A firewall resets the connection of two hubs, which have another route.
func TestResetIsNoDeath(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 1)
	w.run(10 * time.Second)
	w.do("hub-b", func(n *node) { n.Vanished(w.now, w.peers["hub-a"].ID) })
	w.unlink("hub-a", "hub-b")
	w.run(time.Minute)
	w.wantDeaths("L hub-a hub-b b0", "")
}

// Nodes that have a link to the subject of a false notice do not believe it, and a launcher never does.
func TestFalseDeathReport(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 2)
	w.run(10 * time.Second)
	w.linkThroughHubs("b0", "a0")
	w.linkThroughHubs("b0", "hub-a")
	w.run(time.Second)

	m := &wire.Notice{Origin: w.peers["hub-b"].ID, Seq: 1, Dead: []wire.NodeID{w.peers["a0"].ID, w.peers["hub-a"].ID}}
	w.node("hub-b").Sign(m, &m.Author)
	for _, to := range []string{"L", "hub-a", "b0"} {
		w.send("hub-b", to, m)
	}
	w.run(time.Minute)
	w.wantDeaths("L hub-a a0 b0", "")
}

// A pilot that relays in place of a hub supervises the pilots that have come to it, and no others.
func TestDeputySupervisesItsFollowers(t *testing.T) {
	t.Parallel()
	w := clusters(t, 4, map[string]string{"a": "L", "b": "L"})
	w.direct = func(a, b string) (time.Duration, bool) {
		inside := a[0] == 'a' && b[0] == 'a' && a != "a3" && b != "a3" // a3 reaches only its hub
		return time.Millisecond, inside || pair(a, b) == pair("a2", "hub-b")
	}
	w.run(time.Minute)
	w.kill("L")
	w.kill("hub-a")
	w.run(2 * member.DefaultLease)
	w.wantDeaths("a2 hub-b b0", "")

	w.isolate("a0")
	w.run(10 * time.Second)
	w.wantDeaths("a2 hub-b b0", "a0")
}

func TestPilotMovesToSecondHub(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 1)
	w.link("a0", "hub-b", 20*time.Millisecond)
	w.run(10 * time.Second)
	w.unlink("a0", "hub-a")
	w.run(time.Minute)
	w.wantDeaths("L hub-a hub-b b0", "")

	w.vanish("a0")
	w.run(3 * time.Second)
	w.wantDeaths("L hub-b b0", "a0")
}

// A pilot returns from its second hub to its own, and the launcher gets the two hubs' reports in the wrong order.
func TestDeathAfterLateReportOfSecondHub(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 1)
	w.link("a0", "hub-b", 20*time.Millisecond)
	w.run(10 * time.Second)
	w.send("hub-b", "L", &wire.PeersChanged{Up: []wire.Peer{w.node("L").Describe(w.peers["a0"].ID)}})
	w.run(time.Second)

	w.vanish("a0")
	w.run(15 * time.Second)
	w.wantDeaths("L hub-a hub-b", "a0")
}

// A second hub notices a death before the pilot's own hub does. The launcher believes only the latter.
func TestSecondHubNoticesDeathFirst(t *testing.T) {
	t.Parallel()
	for _, closes := range []bool{true, false} {
		w := twoSites(t, 1)
		w.link("a0", "hub-b", 20*time.Millisecond)
		w.run(10 * time.Second)

		w.isolate("a0")
		if closes {
			w.kill("a0")
		}
		m := &wire.Notice{Origin: w.peers["hub-b"].ID, Seq: 1, Dead: []wire.NodeID{w.peers["a0"].ID}}
		w.node("hub-b").Sign(m, &m.Author)
		w.send("hub-b", "hub-a", m)
		w.run(10 * time.Second)
		w.wantDeaths("L hub-a hub-b", "a0")
	}
}

func TestSilentNodesReturn(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 1)
	w.run(10 * time.Second)
	for _, outage := range [][]string{{"a0"}, {"hub-a", "a0"}} {
		w.isolate(outage...)
		w.run(13 * time.Second)
		w.lose = nil
		w.run(member.DefaultLease + time.Minute)

		w.wantDeaths("L", "a0")
		if got := len(w.node("L").Peers()); got != 4 {
			t.Errorf("after an outage of %v, the launcher knows %d nodes, want 4", outage, got)
		}
	}
}

// A pilot survives pauses of seven seconds, at any phase of its heartbeats.
func TestPausedPilotSurvives(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 1)
	w.run(10 * time.Second)
	for range 20 {
		end := w.now.Add(7 * time.Second)
		w.lose = func(from, to string, m wire.Message) bool {
			paused := from == "a0" && w.now < end
			if paused {
				w.after(end.Sub(w.now), func() { w.send(from, to, m) })
			}
			return paused
		}
		w.run(10*time.Second + 100*time.Millisecond)
	}
	w.wantDeaths("L hub-a", "")
}

func TestLauncherSilence(t *testing.T) {
	t.Parallel()
	w := clusters(t, 1, map[string]string{"a": "L", "b": "hub-a"})
	for range 60 {
		w.run(time.Second)
		if w.node("b0").Heartbeats.IsLauncherSilent(w.now) {
			t.Fatal("a launcher behind two hubs counts as silent")
		}
	}

	w.isolate("L")
	w.run(10 * time.Second)
	if !w.node("b0").Heartbeats.IsLauncherSilent(w.now) {
		t.Error("the launcher does not count as silent after 10s")
	}
}

// TestLargeSite counts the messages that an idle hub receives in each second, and checks that it notices a
// death in time. With ZORILLA_LONG the hub has 2,000 pilots.
func TestLargeSite(t *testing.T) {
	t.Parallel()
	pilots := long.Amount(410, 2000)
	w := clusters(t, 0, map[string]string{"a": "L"})
	for i := range pilots {
		name := fmt.Sprint("a", i)
		w.add(name, wire.RolePilot, "a", nil)
		w.link(name, "hub-a", 200*time.Microsecond)
		w.run(10 * time.Millisecond)
	}
	w.run(long.Amount(10*time.Second, 5*time.Minute))

	seconds := long.Amount(10, 300)
	kinds := make(map[string]int)
	received := 0
	peak := 0
	w.lose = func(_, to string, m wire.Message) bool {
		if to == "hub-a" {
			received++
			kinds[fmt.Sprintf("%T", m)]++
		}
		return false
	}
	for range seconds {
		before := received
		w.run(time.Second)
		peak = max(peak, received-before)
	}
	t.Logf("%d pilots: %d messages a second, at most %d; in %d seconds: %v", pilots, received/seconds, peak, seconds, kinds)
	if peak > 500 {
		t.Errorf("the hub received %d messages in one second, want at most 500", peak)
	}

	w.isolate("a7")
	w.run(30 * time.Second)
	w.wantDeaths("L", "a7")
}

// Each hub tells the other how long the launcher has been silent. The time in transit must not add up.
func TestHubsDoNotProlongLease(t *testing.T) {
	t.Parallel()
	w := withoutLauncher(t)
	leaseEnd := func() (end mono.Instant) {
		w.do("hub-a", func(n *node) { end = n.LeaseEnds() })
		return end
	}

	before := leaseEnd()
	w.run(5 * time.Minute)
	if moved := leaseEnd().Sub(before); moved != 0 {
		t.Errorf("the end of the hub's lease has moved by %v", moved)
	}
}

// A new hub receives all earlier notices together. It repeats each of them, but not all at the same moment.
func TestRepeatedNoticesArePaced(t *testing.T) {
	t.Parallel()
	const deaths = 20
	w := twoSites(t, deaths)
	w.add("hub-c", wire.RoleHub, "c", nil)
	w.add("c0", wire.RolePilot, "c", nil)
	w.link("c0", "hub-c", 100*time.Microsecond)
	w.run(5 * time.Second)
	for i := range deaths {
		w.vanish(fmt.Sprint("a", i))
		w.run(time.Second)
	}
	w.run(10 * time.Second)
	w.link("hub-a", "hub-c", 20*time.Millisecond)
	w.run(time.Second)

	sentAt := make(map[time.Duration]int)
	total := 0
	burst := 0
	w.lose = func(_, to string, m wire.Message) bool {
		if to == "c0" && m.Kind() == wire.KindNotice {
			sentAt[w.now.Elapsed()]++
			total = total + 1
			burst = max(burst, sentAt[w.now.Elapsed()])
		}
		return false
	}
	w.run(10 * time.Second)

	if total != 2*deaths || burst > 4 {
		t.Errorf("got %d repetitions and %d at once, want %d and at most 4", total, burst, 2*deaths)
	}
}
