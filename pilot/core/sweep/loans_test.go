package sweep_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

const (
	loanBeat    = 10 * time.Second
	loanTimeout = 10 * time.Minute // of each site
)

// A lendingSite is the manager of one of the sites a, b and c in a sweep of 100 tasks.
type lendingSite struct {
	*sweep.Dispatcher
	now mono.Instant
}

func managerOf(site string) wire.NodeID { return wire.NodeID{site[0]} }

func newLendingSite(t *testing.T, name string, partition wire.Range, workers int) *lendingSite {
	t.Helper()
	spec := sweep.Spec{Tasks: 100, Run: []wire.Range{partition}, Manager: true, Beat: loanBeat}
	for _, other := range []string{"a", "b", "c"} {
		if other != name {
			spec.Partners = append(spec.Partners, wire.Partner{Site: other, Managers: []wire.NodeID{managerOf(other)}, Timeout: loanTimeout})
		}
	}
	d, err := sweep.New(wire.JobID{1}, spec, time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	s := &lendingSite{Dispatcher: d, now: mono.At(time.Minute)}
	d.Meet(s.now, sweep.Pilot{ID: wire.NodeID{1}, Site: name, Host: name, InBatchJob: true})
	d.Slots(s.now, wire.NodeID{1}, workers, new(sweep.Effects))
	return s
}

// borrow delivers m one heartbeat later, and returns the tasks that the answer lends.
func (s *lendingSite) borrow(from string, m wire.Borrow) (lent []wire.Range) {
	s.now = s.now.Add(loanBeat)
	m.Seq = uint64(s.now)
	var fx sweep.Effects
	s.Loans.Borrow(s.now, managerOf(from), from, &m, &fx)
	for _, send := range fx.Sends {
		lent = send.Msg.(*wire.Lend).Tasks.Ranges()
	}
	return lent
}

// ask returns the request that is due one heartbeat later, and the site that is asked for tasks.
func (s *lendingSite) ask() (m *wire.Borrow, asked string) {
	s.now = s.now.Add(loanBeat)
	var fx sweep.Effects
	s.Tick(s.now, &fx)
	for _, send := range fx.Sends {
		if b, ok := send.Msg.(*wire.Borrow); ok && (m == nil || b.Want > 0) {
			m = b
			asked = string(send.To[:1])
		}
	}
	return m, asked
}

func (s *lendingSite) lend(from string, seq uint64, tasks wire.Range) {
	s.Loans.Lend(s.now, managerOf(from), from, &wire.Lend{Seq: seq, Tasks: taskSet(tasks), More: true})
}

func taskSet(list ...wire.Range) wire.TaskSet { return wire.TaskSetOf(list) }

func TestLenderKeepsWhatItStartsSooner(t *testing.T) {
	for name, tt := range map[string]struct {
		workers int
		other   wire.Load
		want    uint32
		lent    []wire.Range
	}{
		"queued":              {0, wire.Load{Workers: 2}, 100, []wire.Range{{Count: 40}}},
		"only what is wanted": {0, wire.Load{Workers: 2}, 5, []wire.Range{{First: 35, Count: 5}}},
		"as fast":             {2, wire.Load{Workers: 2}, 100, []wire.Range{{First: 20, Count: 20}}},
		"much slower":         {2, wire.Load{Workers: 6}, 100, []wire.Range{{First: 10, Count: 30}}},
		"all have started":    {40, wire.Load{Workers: 40}, 100, nil},
		"borrower is busier":  {2, wire.Load{Workers: 2, Tasks: 50}, 100, nil},
		"both are queued":     {0, wire.Load{Tasks: 1}, 100, nil},
		"borrower has left":   {0, wire.Load{}, 100, []wire.Range{{First: 39, Count: 1}}},
	} {
		a := newLendingSite(t, "a", wire.Range{Count: 40}, tt.workers)
		if got := a.borrow("b", wire.Borrow{Load: tt.other, Want: tt.want}); !slices.Equal(got, tt.lent) {
			t.Errorf("%s: lent %v, want %v", name, got, tt.lent)
		}
	}
}

// The successor of a lender waits for the lent tasks that are open, and does not get the finished ones.
func TestSuccessorLearnsOfLoans(t *testing.T) {
	partition := []wire.Range{{Count: 10}}
	a := newLendingSite(t, "a", partition[0], 0)
	open := wire.Range{First: 6, Count: 2}
	a.borrow("b", wire.Borrow{Borrowed: taskSet(wire.Range{First: 6, Count: 4}), Open: taskSet(open)})

	left := a.LeftFor(wire.NodeID{1}, partition)
	if want := []wire.Range{{Count: 8}}; !slices.Equal(left, want) {
		t.Errorf("the successor's partition is %v, want %v", left, want)
	}
	if got := a.Shares.Assigned(left); !slices.Equal(got, []wire.Range{open}) {
		t.Errorf("the successor waits for %v, want %v", got, open)
	}
}

// A queued site gives up its last task, and with it its place in the queue, only to a site that has workers.
func TestQueuedLenderKeepsLastTask(t *testing.T) {
	last := wire.Range{Count: 1}
	a := newLendingSite(t, "a", last, 0)
	if got := a.borrow("b", wire.Borrow{Want: 1}); got != nil {
		t.Errorf("lent %v to a site without workers", got)
	}
	if got := a.borrow("b", wire.Borrow{Load: wire.Load{Workers: 1}, Want: 1}); !slices.Equal(got, []wire.Range{last}) {
		t.Errorf("lent %v to a site with a worker, want the last task", got)
	}
}

func TestLenderTakesTasksBack(t *testing.T) {
	a := newLendingSite(t, "a", wire.Range{Count: 40}, 0)
	check := func(when string, want int) {
		t.Helper()
		if got := a.Summary().Waiting; got != want {
			t.Errorf("%s: %d tasks wait, want %d", when, got, want)
		}
	}

	// The borrower lists tasks that an earlier manager has lent, and some of another site.
	has := wire.Borrow{Borrowed: taskSet(wire.Range{First: 30, Count: 20}), Open: taskSet(wire.Range{First: 30, Count: 4})}
	a.borrow("b", has)
	check("after a takeover", 30)

	more := has
	more.Load.Workers = 1
	more.Want = 5
	a.borrow("b", more)
	check("after a loan", 25)
	a.borrow("b", has)
	check("after a lost answer", 30)

	a.Tick(a.now.Add(loanTimeout).Add(time.Minute), new(sweep.Effects))
	check("while a pilot may still succeed the borrower's hub", 30)
	a.Tick(a.now.Add(loanTimeout).Add(2*time.Minute), new(sweep.Effects))
	check("after a long silence", 34)
}

// A site without workers returns its borrowed tasks when another site could run them.
func TestBorrowerReturnsTasks(t *testing.T) {
	b := newLendingSite(t, "b", wire.Range{First: 99, Count: 1}, 4)
	m, asked := b.ask()
	b.lend(asked, m.Seq, wire.Range{Count: 7})
	b.Lost(b.now, wire.NodeID{1}, wire.Reason{Code: wire.ReasonWalltime}, new(sweep.Effects))

	lent := b.borrow("a", wire.Borrow{Load: wire.Load{Workers: 9}, Want: 6})
	m, _ = b.ask()
	if got := m.Borrowed.Ranges(); !slices.Equal(lent, []wire.Range{{First: 99, Count: 1}}) || !slices.Equal(got, []wire.Range{{First: 5, Count: 2}}) {
		t.Errorf("the site has lent %v and still borrows %v; want its own task 99, and tasks 5 and 6", lent, got)
	}
}

// A slow site recalls the tasks that its pilot has prefetched, so that it can lend them.
func TestLenderRecallsTasks(t *testing.T) {
	a := newLendingSite(t, "a", wire.Range{Count: 40}, 0)
	a.Takeover.Begin(0)
	first := exited(0, 1, 0)
	first.Took = time.Minute
	rejoinAndReport(a.Dispatcher, 2, []wire.HeldTasks{{Tasks: wire.Range{First: 1, Count: 39}, Attempt: 1}}, first)
	a.Slots(mono.At(time.Second), wire.NodeID{2}, 1, new(sweep.Effects))

	recalled := func() (list []wire.Range) {
		var fx sweep.Effects
		a.Tick(a.now, &fx)
		for _, send := range fx.Sends {
			if m, ok := send.Msg.(*wire.Tasks); ok && len(m.Batches) > 0 && m.Batches[0].Recall {
				list = m.Batches[0].Ranges
			}
		}
		return list
	}
	if got := recalled(); got != nil {
		t.Errorf("recalled %v before any request", got)
	}
	a.borrow("b", wire.Borrow{Load: wire.Load{Workers: 1, Took: time.Second}, Want: 30})
	if got, want := recalled(), []wire.Range{{First: 10, Count: 30}}; !slices.Equal(got, want) {
		t.Errorf("recalled %v, want %v", got, want)
	}
}

// A borrower's successor lists the borrowed tasks that its pilots have or have finished.
func TestSuccessorListsLoans(t *testing.T) {
	b := newLendingSite(t, "b", wire.Range{First: 99, Count: 1}, 0)
	b.Takeover.Begin(0)
	rejoinAndReport(b.Dispatcher, 2, []wire.HeldTasks{{Tasks: wire.Range{First: 5, Count: 2}, Attempt: 1}}, exited(4, 1, 0))

	m, _ := b.ask()
	all := m.Borrowed.Ranges()
	open := m.Open.Ranges()
	if !slices.Equal(all, []wire.Range{{First: 4, Count: 3}}) || !slices.Equal(open, []wire.Range{{First: 5, Count: 2}}) {
		t.Errorf("the successor lists %v, of which %v are open; want tasks 4 to 6, and 5 and 6", all, open)
	}
}

// A borrower's successor sends no list of its loans while further pilots may report borrowed tasks.
func TestSuccessorAsksAfterRollCall(t *testing.T) {
	b := newLendingSite(t, "b", wire.Range{First: 99, Count: 1}, 0)
	b.Takeover.Begin(b.now)

	var fx sweep.Effects
	b.Tick(b.now, &fx)
	if !b.Takeover.InRollCall() {
		t.Fatal("the roll call has ended at once")
	}
	for _, send := range fx.Sends {
		if _, ok := send.Msg.(*wire.Borrow); ok {
			t.Errorf("the successor has sent a Borrow to site %s during its roll call", send.To[:1])
		}
	}
	if m, _ := b.ask(); m == nil {
		t.Error("the successor has sent no Borrow after its roll call")
	}
}

// A lender ignores a request that a later one has overtaken, because it does not list the latest loans.
func TestLenderIgnoresOutdatedBorrow(t *testing.T) {
	a := newLendingSite(t, "a", wire.Range{Count: 40}, 0)
	a.borrow("b", wire.Borrow{Load: wire.Load{Workers: 1}, Want: 5})

	latest := uint64(a.now)
	for _, seq := range []uint64{latest - 1, latest} {
		a.now = a.now.Add(loanBeat)
		a.Loans.Borrow(a.now, managerOf("b"), "b", &wire.Borrow{Seq: seq}, new(sweep.Effects))
		if got := a.Summary().Waiting; got != 35 {
			t.Errorf("after request %d, which follows request %d, %d tasks wait, want 35", seq, latest, got)
		}
	}

	// The numbers of a successor are unrelated to those of its predecessor.
	a.Loans.Borrow(a.now.Add(loanBeat), wire.NodeID{'b', 2}, "b", &wire.Borrow{Seq: 1}, new(sweep.Effects))
	if got := a.Summary().Waiting; got != 40 {
		t.Errorf("after the request of a successor that has no loans, %d tasks wait, want 40", got)
	}
}

// A hostile site can lend only tasks of the table, only when it is asked, and no more than were wanted.
func TestHostileLender(t *testing.T) {
	b := newLendingSite(t, "b", wire.Range{First: 50, Count: 1}, 2)
	check := func(what string, want int) {
		t.Helper()
		if got := b.Summary().Tasks; got != want {
			t.Errorf("after %s the site has %d tasks, want %d", what, got, want)
		}
	}
	everything := wire.Range{Count: wire.MaxTasks}

	old, _ := b.ask()
	m, asked := b.ask()
	other := map[string]string{"a": "c", "c": "a"}[asked]
	b.lend(asked, old.Seq, everything)
	check("an outdated answer", 1)
	b.lend("stranger", m.Seq, everything)
	b.lend(other, m.Seq, everything)
	check("answers from sites that were not asked", 1)
	b.lend(asked, m.Seq, wire.Range{First: 100, Count: 1000})
	check("tasks beyond the table", 1)

	m, next := b.ask()
	if next != other {
		t.Errorf("site %s is asked again, although it has lent nothing", next)
	}
	b.lend(next, m.Seq, everything)
	b.lend(next, m.Seq, wire.Range{First: 60, Count: 10})
	check("too many tasks", 1+int(m.Want))

	if lent := b.borrow("stranger", wire.Borrow{Load: wire.Load{Workers: 9}, Want: 9}); lent != nil {
		t.Errorf("a site that is no partner has borrowed %v", lent)
	}
}
