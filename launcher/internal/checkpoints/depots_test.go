package checkpoints

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// In each case, the site das is known to run attempt 2 of rank 0.
func TestAcceptsOnlyAuthorizedDeposits(t *testing.T) {
	for name, c := range map[string]struct {
		tasks         int
		site          string // of the hub
		rank, attempt uint32
		want          bool
	}{
		"the known attempt":                 {0, "das", 0, 2, true},
		"an older attempt":                  {0, "das", 0, 1, false},
		"an attempt that a manager started": {0, "das", 0, 3, true},
		"the same attempt at another site":  {0, "lab", 0, 2, false},
		"no such rank":                      {0, "das", 1, 1, false},
		"a task that started offline":       {5, "lab", 4, 1, true},
		"no such task":                      {5, "das", 5, 1, false},
	} {
		k := &Tracker{Config: Config{Tasks: c.tasks, Ranks: 1}, catalog: *newCatalog(0), tickets: make(map[wire.Ticket]*point), runners: map[uint32]runner{0: {2, "das"}}}
		checkpoint := wire.Checkpoint{Of: wire.Attempt{Rank: c.rank, Attempt: c.attempt}, Number: 1, Step: 7}
		taken := k.acceptDeposit(wire.Peer{ID: wire.NodeID{3}, Site: c.site}, wire.Deposited{Checkpoint: checkpoint})
		if taken && k.unit(c.rank).points[0].site != c.site {
			t.Errorf("%s: the checkpoint is attributed to site %q", name, k.unit(c.rank).points[0].site)
		}
		if step := stepOf(k.decide(k.unit(c.rank))); taken != c.want || (step == 7) != c.want {
			t.Errorf("%s: accepted is %v, and the next start has step %d", name, taken, step)
		}
	}
}

// Task 0 has a checkpoint of attempt 1. Attempt 3 has started at the site lab, and has saved none.
func TestUsableDeposits(t *testing.T) {
	of := func(attempt, number uint32) wire.Checkpoint {
		return wire.Checkpoint{Of: wire.Attempt{Attempt: attempt}, Number: number}
	}

	for name, c := range map[string]struct {
		deposit                wire.Deposited
		running, earlier, want bool
	}{
		"a manager has reused a number":    {deposit: wire.Deposited{Checkpoint: of(2, 1)}, want: true},
		"the same while the task runs":     {deposit: wire.Deposited{Checkpoint: of(2, 1)}, running: true},
		"older than the known one":         {deposit: wire.Deposited{Checkpoint: of(1, 4)}},
		"sent by an earlier launcher":      {deposit: wire.Deposited{Checkpoint: of(4, 1), Supplied: true}},
		"outdated, and a newer one exists": {deposit: wire.Deposited{Checkpoint: of(4, 1), Outdated: true}, earlier: true},
		"outdated, and no other exists":    {deposit: wire.Deposited{Checkpoint: of(4, 1), Outdated: true}, want: true},
	} {
		tr := newSweepTracker(t)
		tr.unit(0).order = orderOf(1, 5)
		tr.recordRunner(pilotAt("lab"), wire.Attempt{Attempt: 3})
		if !c.running {
			tr.Down([]wire.Peer{pilotAt("lab")})
		}
		if c.earlier {
			tr.earlier[0] = new(earlierCheckpoint)
		}

		if got := tr.isUsable("das", c.deposit); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// A hub must not start a task from its own copy if a newer checkpoint exists, or may appear at another site.
func TestNewerTasks(t *testing.T) {
	tr := newSweepTracker(t)
	das := tr.open("das")
	for rank := range uint32(5) {
		tr.saveAt(rank, "das").addHub(das.hub)
	}

	tr.recordRunner(pilotAt("das"), wire.Attempt{Rank: 1, Attempt: 1})
	tr.recordRunner(pilotAt("lab"), wire.Attempt{Rank: 2, Attempt: 2})
	tr.saveAt(3, "das")
	tr.takeWithdrawal(das, 4)
	tr.earlier[5] = new(earlierCheckpoint)

	order := tr.nextOrder(das)
	if got, want := order.Newer.Ranges(), []wire.Range{{First: 2, Count: 4}}; !slices.Equal(got, want) {
		t.Errorf("the newer tasks are %v, want %v", got, want)
	}
	if got, want := order.Saved.Ranges(), []wire.Range{{Count: 6}}; !slices.Equal(got, want) {
		t.Errorf("the saved tasks are %v, want %v", got, want)
	}
}

// The laptop may close at any moment, so a hub gets a new order as soon as its last one is out of date.
func TestHubIsToldOfChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newSweepTracker(t)
		das := tr.open("das")
		check := func(after string, want bool) {
			t.Helper()
			tr.reviewDepots()
			if got := len(das.wake) > 0; got != want {
				t.Errorf("after %s: the hub is queried: %v", after, got)
			}
			das.wake = make(chan struct{}, 1)
			das.order = tr.nextOrder(das)
		}

		check("no change", false)
		tr.saveAt(0, "das")
		check("a checkpoint that the hub lacks", true)
		das.after++
		check("the listing of an older one", true)
		check("no further change", false)
		das.known = das.known.Add(-time.Hour)
		check("a sleep", true)
	})
}

// A launcher that takes over, and ends without reaching a hub, says that checkpoints may be lost.
func TestWarnsOfUnheardSites(t *testing.T) {
	for _, c := range []struct{ heard, done, want bool }{{want: true}, {heard: true}, {done: true}} {
		tr := newSweepTracker(t)
		tr.Earlier = &Earlier{Hubs: []string{"das"}, Done: func(uint32) bool { return c.done }}
		warned := false
		tr.Emit = func(e record.EventData) { warned = e.(record.Warned).Code == record.WarnCheckpointLost }
		if c.heard {
			tr.open("das")
		}

		tr.warnOfUnheardSites()
		if warned != c.want {
			t.Errorf("%+v: warned is %v", c, warned)
		}
	}
}

// A pilot stays until the last checkpoint is on the launcher's disk, although its hub has a copy.
func TestLastCheckpointWaitsForDisk(t *testing.T) {
	tr := newSweepTracker(t)
	m := &wire.NewVersion{Of: wire.Attempt{Attempt: 1}, Checkpoint: 1, Last: true}
	tr.Announced(pilotAt("das"), m)
	p := tr.unit(0).points[0]
	p.addHub(somewhere)
	p.announced = p.announced.Add(-time.Minute)

	for _, c := range []struct{ copied, volatile, wait bool }{{false, false, true}, {true, true, true}, {true, false, false}} {
		p.copied = c.copied
		p.volatile = c.volatile
		if got := tr.Announced(pilotAt("das"), m).Wait; got != c.wait || tr.unit(0).isRunning() {
			t.Errorf("%+v: the pilot waits: %v; the task is running: %v", c, got, tr.unit(0).isRunning())
		}
	}
}
