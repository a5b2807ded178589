package blame_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/core/blame"
)

// A court plays attempts of one second each, and records the verdicts.
type court struct {
	blame.Judge
	t        *testing.T
	now      mono.Instant
	finished bool
	verdicts []string
}

func newCourt(t *testing.T, hosts ...string) *court {
	c := &court{t: t}
	for _, name := range hosts {
		c.Host(name).SetWorkers(4)
	}
	return c
}

func (c *court) next(task uint32) blame.Attempt {
	c.now = c.now.Add(time.Second)
	return blame.Attempt{Task: task, Start: c.now.Add(-time.Second), End: c.now, Final: true}
}

func (c *court) succeed(host string, tasks ...uint32) {
	for _, task := range tasks {
		c.Succeeded(c.Host(host), c.next(task))
		c.review()
	}
}

func (c *court) fail(host string, tasks ...uint32) (spoiled bool) {
	for _, task := range tasks {
		a := c.next(task)
		spoiled = c.Failed(c.now, c.Host(host), a)
		c.review()
	}
	return spoiled
}

func (c *court) review() {
	names := map[blame.Kind]string{blame.Compare: "compare", blame.Convict: "convict", blame.Recover: "recover"}
	for _, v := range c.Review(c.now, func(*blame.Host) bool { return c.finished }) {
		slices.Sort(v.Tasks)
		c.verdicts = append(c.verdicts, fmt.Sprint(names[v.Kind], " ", v.Host.Name, " ", v.Tasks))
	}
}

// want checks the verdicts since the last call, and which of the hosts a and b are paused.
func (c *court) want(verdicts, paused string) {
	c.t.Helper()
	got := ""
	for _, name := range []string{"a", "b"} {
		if c.Paused(c.Host(name)) {
			got += name
		}
	}
	if all := strings.Join(c.verdicts, "; "); all != verdicts || got != paused {
		c.t.Fatalf("verdicts %q with %q paused, want %q with %q", all, got, verdicts, paused)
	}
	c.verdicts = nil
}

func TestHostBreaksAndRecovers(t *testing.T) {
	c := newCourt(t, "a", "b")
	c.succeed("a", 1, 2)
	c.fail("a", 3, 4, 5, 6)
	c.want("compare a [4 5]", "a")
	if !c.Avoids(c.Host("a"), 4) || c.Avoids(c.Host("b"), 4) || c.Disputed() != 2 {
		t.Fatal("task 4 must move to b, and tasks 3 and 6 must be disputed")
	}

	c.succeed("b", 4)
	c.want("", "a")
	c.succeed("b", 5)
	c.want("convict a [3 6]", "a")
	if !c.fail("a", 7) {
		t.Error("a failed probe counts against its task")
	}

	c.succeed("a", 8)
	c.want("recover a []", "")
}

func TestTasksAtFault(t *testing.T) {
	c := newCourt(t, "a", "b")
	c.fail("a", 1, 2)
	c.succeed("a", 3)
	c.want("", "")
	if c.Undecided(1) {
		t.Error("a later success has not decided the failure")
	}

	c.fail("a", 4, 5, 6)
	c.fail("b", 5, 6)
	c.want("compare a [5 6]", "")
	c.fail("a", 7, 8)
	c.want("", "")
	c.fail("a", 9)
	c.want("compare a [8 9]", "a")
}

func TestOneFlakyTask(t *testing.T) {
	c := newCourt(t, "a", "b")
	c.fail("a", 1, 2, 3)
	c.succeed("b", 3)
	c.fail("b", 2, 1)
	c.want("compare a [2 3]; compare a [1]", "")

	c = newCourt(t, "a", "b")
	c.finished = true
	c.fail("a", 1)
	c.succeed("b", 1)
	c.want("compare a [1]", "")
}

// A trial that began with one failure also considers those that follow.
func TestFailuresJoinTrial(t *testing.T) {
	c := newCourt(t, "a", "b")
	c.finished = true
	c.fail("a", 1, 2, 3)
	c.succeed("b", 1, 2)
	c.want("compare a [1]; compare a [2]; convict a [3]", "a")
}

func TestLastTaskIsComparedOnce(t *testing.T) {
	c := newCourt(t, "a", "b", "c")
	c.finished = true
	c.fail("a", 1)
	c.fail("b", 1)
	c.review()
	c.want("compare a [1]", "")
}

func TestOnlyHost(t *testing.T) {
	c := newCourt(t, "a")
	c.fail("a", 1, 2, 3, 4, 5)
	c.want("", "")
	if c.Avoids(c.Host("a"), 1) || c.Disputed() != 0 || len(c.Stalled()) != 1 {
		t.Fatal("the only host must keep its tasks and their failures")
	}

	// The failures are remembered, although the host works again.
	c.succeed("a", 6)
	c.Host("b").SetWorkers(1)
	c.review()
	c.succeed("b", 4, 5)
	c.want("compare a [4 5]; convict a [1 2 3]", "")
}

// A host that is broken too may confirm the failures of another.
func TestTwoHostsBreakTogether(t *testing.T) {
	c := newCourt(t, "a", "b", "c")
	c.fail("a", 1, 2, 3)
	c.fail("b", 2, 3)
	c.want("compare a [2 3]", "")

	c.fail("b", 4, 5, 6)
	c.succeed("c", 5, 6)
	c.want("compare b [5 6]; convict b [2 3 4]", "b")
	c.succeed("c", 2, 3)
	c.want("compare a [1]; convict a [1]", "ab")
}

func TestUntrustedHostIsNoReference(t *testing.T) {
	c := newCourt(t, "a", "b")
	c.Host("b").SetUntrusted(true)
	c.fail("a", 1, 2, 3)
	c.succeed("b", 2, 3)
	c.want("", "")
}

func TestTimeouts(t *testing.T) {
	c := newCourt(t, "a", "b")
	c.finished = true
	for task := range uint32(4) {
		c.want("", "")
		c.Failed(c.now, c.Host("a"), blame.Attempt{Task: task, Final: true, TimedOut: true})
		c.review()
	}
	c.want("compare a [2 3]", "a")
}

// Probes become rarer while they fail, and larger while they keep running.
func TestProbes(t *testing.T) {
	c := newCourt(t, "a", "b")
	a := c.Host("a")
	c.fail("a", 1, 2, 3)

	var waits []time.Duration
	var sizes []int
	for i := range uint32(6) {
		_, next := c.Probes(c.now, a)
		waits = append(waits, next.Sub(c.now)/time.Second)
		c.now = next
		n, _ := c.Probes(c.now, a)
		sizes = append(sizes, n)
		c.Probed(c.now, a)
		if i < 3 {
			c.fail("a", 10+i)
		}
	}
	if !slices.Equal(waits, []time.Duration{2, 4, 8, 16, 16, 16}) || !slices.Equal(sizes, []int{1, 1, 1, 1, 2, 4}) {
		t.Errorf("probes of %d tasks after %d seconds", sizes, waits)
	}
}
