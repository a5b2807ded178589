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
	joined []string // a job whose name starts with "large" has four cores, and any other has one
	open   int
}

func beginBusyNight(t *testing.T) *busyNight {
	t.Parallel()
	o := order(2, "large1", "large2")
	o.Small = wire.GrowSmall{Submit: "small", Cores: 1, Workers: 8, First: 4, After: 20 * time.Second}
	return &busyNight{T: t, Growth: New(0, o), open: 100}
}

func (n *busyNight) view() View {
	v := view(n.minute, n.joined...)
	v.Manages = true
	v.Mandated = true
	v.Open = n.open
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
	if len(got.Status) > 0 {
		listing := ""
		for _, id := range got.Status {
			listing += id + map[bool]string{false: " queued\n", true: " running\n"}[v.Joined[id]]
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

func TestHubAddsSmallPilotsAsTheyStart(t *testing.T) {
	n := beginBusyNight(t)
	n.turn(growStep{Submit: 4, Small: true}, "a b c d")
	n.turn(growStep{}, "")

	n.joined = []string{"a", "b", "c"}
	n.turn(growStep{Submit: 3, Small: true}, "e f g")

	n.joined = append(n.joined, "large1")
	n.turn(growStep{Cancel: []string{"e", "f", "g"}}, "")
	if got := n.Surplus(n.view()); len(got) > 0 {
		t.Errorf("with seven of eight workers, the pilots %v are surplus", got)
	}

	n.joined = append(n.joined, "large2")
	n.turn(growStep{Cancel: []string{"d"}}, "")
	if got := n.Surplus(n.view()); !slices.Equal(got, []string{"c", "b", "a"}) {
		t.Errorf("beside both large pilots, the pilots %v are surplus, want all small ones", got)
	}
}

func TestHubAddsNoMoreSmallPilotsThanWorkers(t *testing.T) {
	n := beginBusyNight(t)
	n.open = 2
	n.turn(growStep{Submit: 2, Small: true}, "a b")
	n.open = 0
	n.turn(growStep{Cancel: []string{"a", "b"}}, "")
}

func TestHubRetriesRefusedSmallPilotsSlowly(t *testing.T) {
	n := beginBusyNight(t)
	n.turn(growStep{Submit: 4, Small: true}, "!")
	n.turn(growStep{Submit: 1, Small: true}, "!")
	n.turn(growStep{Cancel: []string{"large2"}}, "") // the site may limit the submitted jobs
	n.turn(growStep{Submit: 1, Small: true}, "!")
	n.turn(growStep{}, "")
	n.turn(growStep{Submit: 1, Small: true}, "a")
	n.turn(growStep{Submit: 3, Small: true}, "b c d")
}
