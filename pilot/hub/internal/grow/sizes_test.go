package grow

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A busyNight is a hub that manages a sweep at a cluster where two pilots of four cores wait.
type busyNight struct {
	*testing.T
	*Growth
	minute int
	listed string   // the state of jobs without a connected pilot
	joined []string // a job whose name starts with "large" has four cores, and any other has one
	ending []string // see [View]
	open   int
}

func beginBusyNight(t *testing.T) *busyNight {
	t.Parallel()
	o := order(8, "large1", "large2")
	o.Sizes = wire.GrowSizes{SubmitSmall: "small", Cores: 1, Each: 4, UsesAllCores: true}
	return &busyNight{T: t, Growth: New(0, o), listed: "queued", open: 100}
}

func (n *busyNight) view() View {
	v := view(n.minute, n.joined...)
	v.Manages = true
	v.Mandated = true
	v.Open = n.open
	v.Ending = n.ending
	v.Cores = make(map[string]int)
	v.Working = v.Joined
	for _, id := range n.joined {
		v.Cores[id] = 1
		if strings.HasPrefix(id, "large") {
			v.Cores[id] = 4
		}
	}
	return v
}

// turn lets a minute pass, and checks the first command that is not a poll. That command prints out, or fails if out is "!".
func (n *busyNight) turn(want growStep, out string) {
	n.Helper()
	n.minute++
	v := n.view()
	got := n.Next(v)
	for len(got.Status) > 0 {
		listing := ""
		for _, id := range got.Status {
			listing += id + " " + map[bool]string{false: n.listed, true: "running"}[v.Joined[id]] + "\n"
		}
		n.Record(v.Now, got, listing, nil)
		got = n.Next(v)
	}

	if diff := cmp.Diff(want, got); diff != "" {
		n.Fatalf("minute %d (-want +got):\n%s", n.minute, diff)
	}
	if out == "!" {
		n.Record(v.Now, got, "", errors.New("exit status 1"))
	} else {
		n.Record(v.Now, got, strings.ReplaceAll(out, " ", "\n"), nil)
	}
}

func TestHubAddsSmallPilotsAtOnce(t *testing.T) {
	n := beginBusyNight(t)
	n.turn(growStep{Submit: 8, Small: true}, "a b c d e f g h")
	n.turn(growStep{}, "")

	n.joined = []string{"a", "b", "c", "d", "e"}
	n.turn(growStep{Cancel: []string{"large2"}}, "")

	n.joined = append(n.joined, "large1")
	n.turn(growStep{Cancel: []string{"f", "g", "h"}}, "")
	if got := n.Surplus(n.view()); !slices.Equal(got, []string{"e"}) {
		t.Errorf("with room for nine of eight workers, the pilots %v are surplus, want the newest small one", got)
	}
}

func TestHubAddsNoSmallPilotsAtJobLimit(t *testing.T) {
	n := beginBusyNight(t)
	n.listed = wire.GrowLimited
	n.turn(growStep{}, "")
}

func TestHubReplacesTheSizeThatStartedLast(t *testing.T) {
	n := beginBusyNight(t)
	n.turn(growStep{Submit: 8, Small: true}, "a b c d e f g h")
	n.joined = strings.Fields("a b c d e f g h")
	n.turn(growStep{Cancel: []string{"large1", "large2"}}, "")

	n.joined = n.joined[2:]
	v := n.view()
	v.Planned = []string{"a", "b"}
	n.Observe(v)
	n.listed = "done"
	n.turn(growStep{Submit: 2, Small: true}, "i j")

	// An extra poll finds those waiting, long before the next regular one.
	v = n.view()
	v.Now = v.Now.Add(10 * time.Second)
	check := n.Next(v)
	if !slices.Equal(check.Status, []string{"i", "j"}) {
		t.Fatalf("the step after the submission is %+v, want a poll of its jobs", check)
	}
	n.Record(v.Now, check, "i queued\nj queued\n", nil)
	if got := n.Next(v); got.Submit != 1 || got.Small {
		t.Errorf("the next step is %+v, want one ordinary pilot", got)
	}
}

func TestHubTriesOrdinaryPilotsAgain(t *testing.T) {
	n := beginBusyNight(t)
	n.turn(growStep{Submit: 8, Small: true}, "a b c d e f g h")
	n.joined = strings.Fields("a b c d e f g h")
	n.turn(growStep{Cancel: []string{"large1", "large2"}}, "")

	n.minute += retryIntervals + 1
	n.joined = n.joined[2:]
	v := n.view()
	v.Planned = []string{"a", "b"}
	n.Observe(v)
	n.listed = "done"
	n.turn(growStep{Submit: 1}, "large3")
}

// The launcher has changed to pilots for four workers, but two with one core still run.
func TestHubCountsPilotsOfEarlierSize(t *testing.T) {
	t.Parallel()
	o := order(8, "a", "b")
	o.Sizes = wire.GrowSizes{Cores: 1, Each: 4}
	n := &busyNight{T: t, Growth: New(0, o), joined: []string{"a", "b"}, open: 100}
	n.turn(growStep{Submit: 2}, "large1 large2")
}

// A site may give a small pilot more cores than it has asked for, but not the memory for more workers.
func TestHubCountsSmallPilotAsOneWorker(t *testing.T) {
	t.Parallel()
	o := order(8)
	o.Sizes = wire.GrowSizes{SubmitSmall: "small", Cores: 1, Each: 4}
	j := growJob{cores: 4}
	j.Small = true
	if got := New(0, o).workersOf(&j); got != 1 {
		t.Errorf("the pilot counts as %d workers, want 1", got)
	}
}

func TestHubKeepsNoMorePilotsWaitingThanTasks(t *testing.T) {
	n := beginBusyNight(t)
	n.open = 2
	n.turn(growStep{Submit: 2, Small: true}, "a b")

	n.open = 0 // without a connected pilot, that is only a lull
	n.turn(growStep{}, "")
	n.turn(growStep{}, "")

	n.joined = []string{"a"}
	n.turn(growStep{Cancel: []string{"large1", "large2", "b"}}, "")
}

// The ordinary pilots may fill a limit on submitted jobs.
func TestHubMakesPlaceForSmallPilots(t *testing.T) {
	n := beginBusyNight(t)
	for _, pilots := range []int{8, 4, 2, 1} {
		n.turn(growStep{Submit: pilots, Small: true}, "!")
	}
	n.turn(growStep{Cancel: []string{"large2"}}, "")
	n.turn(growStep{Submit: 1, Small: true}, "a")

	n.joined = []string{"a"}
	n.turn(growStep{Submit: 2, Small: true}, "!")
	n.turn(growStep{Submit: 1, Small: true}, "!")
	n.turn(growStep{Submit: 1, Small: true}, "!") // the oldest keeps its place
}

// Both sizes wait for the same workers. A person who cancels all waiting jobs does not mean the running ones.
func TestHubKeepsRunningPilotsAfterCancellation(t *testing.T) {
	n := beginBusyNight(t)
	n.joined = []string{"large1"}
	n.turn(growStep{Submit: 4, Small: true}, "a b c d")

	n.listed = wire.GrowCancelled
	n.turn(growStep{}, "")
	if got := n.Surplus(n.view()); len(got) > 0 {
		t.Errorf("the pilots %v are surplus, want none", got)
	}
}

// The site may refuse small pilots for their size. The ordinary ones must not give way again and again.
func TestHubMakesPlaceOnlyOnce(t *testing.T) {
	n := beginBusyNight(t)
	n.Order.Workers = 16
	n.turn(growStep{Submit: 2}, "large3 large4")
	for _, pilots := range []int{16, 8, 4, 2, 1} {
		n.turn(growStep{Submit: pilots, Small: true}, "!")
	}
	n.turn(growStep{Cancel: []string{"large3", "large4"}}, "")

	for range 3 {
		n.turn(growStep{Submit: 1, Small: true}, "!")
	}
}

// A person may have cancelled the job, so none of its workers is replaced before the scheduler has answered.
func TestHubAwaitsReasonOfLargePilot(t *testing.T) {
	n := beginBusyNight(t)
	n.joined = []string{"large1", "large2"}
	n.turn(growStep{}, "")

	n.joined = n.joined[:1]
	n.listed = "running"
	n.turn(growStep{}, "")
	n.turn(growStep{Submit: 1}, "large3")
}
