package job

import (
	"math"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A rankState is the state of a rank's newest attempt. During one attempt, the value only increases.
type rankState uint8

const (
	rankOpen    rankState = 0 // the rank needs an attempt
	rankGranted           = rankState(wire.WorkerGranted)
	rankStaging           = rankState(wire.WorkerStaging)
	rankRunning           = rankState(wire.WorkerRunning)
	rankExited            = rankState(wire.WorkerExited)
	rankDone    rankState = 10 // final: the outputs were collected
	rankIgnored rankState = 11 // final: the worker was lost, and the job continues without it
	rankStopped rankState = 12 // final: the rank has no result
)

// between reports whether s is one of the states from first to last.
func (s rankState) between(first, last rankState) bool { return first <= s && s <= last }

// A rank is one worker of a job, with its newest attempt.
type rank struct {
	attempt   uint32
	state     rankState
	withdrawn bool         // the pilot has released the attempt's slots before it got the grant, so the program never ran
	confirmed bool         // the pilot has reported the attempt
	node      wire.NodeID  // zero while the pilot of a live attempt is unknown
	site      string       // the site of node
	claim     uint64       // number of the pilot's claim in which the attempt runs
	began     mono.Instant // when the worker's process started
	result    *wire.Result // the attempt's exit status and outputs; nil until it has ended
	saved     restartFiles

	finished bool        // the program has ended by itself, and only its results are missing
	ran      wire.NodeID // the pilot that has run the attempt; zero until a node has reported it
	unstored uint32      // the attempt whose results the launcher could not store; 0 if there is none
	spare    holder      // a node other than node that has a copy of the results; zero if none is known

	inherited bool       // an earlier primary has granted the attempt, and its pilot has not reported to this one
	postponed *wire.Exit // a loss of the attempt that waits for the end of a roll call
}

// unknownClaim is the claim number of an attempt that an earlier primary has granted, until its pilot reports.
const unknownClaim = math.MaxUint64

// hasSucceeded reports whether the program of the newest attempt has exited with status 0.
func (r *rank) hasSucceeded() bool {
	return r.state != rankOpen && r.result != nil && r.result.Exit.OK()
}

// awaitsHolder reports whether an earlier launcher has recorded the site of the attempt, but not its node.
func (r *rank) awaitsHolder() bool { return r.state == rankGranted && r.inherited && r.node.IsZero() }

// A rankTable holds the ranks of a job.
type rankTable struct {
	job        wire.JobID
	all        []rank
	open       []uint32 // ranks that need an attempt, ascending
	live       int      // attempts that are assigned to a pilot
	unfinished int      // ranks that are not in a final state
}

func newRankTable(job wire.JobID, n int) *rankTable {
	t := &rankTable{job: job, all: make([]rank, n), open: make([]uint32, n), unfinished: n}
	for i := range t.open {
		t.open[i] = uint32(i)
	}
	return t
}

// get returns a rank, or nil if the job has none with that number.
func (t *rankTable) get(i uint32) *rank {
	if int(i) >= len(t.all) {
		return nil
	}
	return &t.all[i]
}

// current returns the rank of attempt a, if a is that rank's newest attempt and is assigned to node.
// Otherwise it returns nil.
func (t *rankTable) current(node wire.NodeID, a wire.Attempt) *rank {
	r := t.get(a.Rank)
	if r == nil || r.attempt != a.Attempt {
		return nil
	}
	if r.node != node || !r.state.between(rankGranted, rankExited) {
		return nil
	}
	return r
}

// newest returns the newest attempt of rank i.
func (t *rankTable) newest(i uint32) wire.Attempt {
	return wire.Attempt{Rank: i, Attempt: t.all[i].attempt}
}

// assign starts new attempts of the first n open ranks on a pilot, and returns those ranks.
func (t *rankTable) assign(n int, m *member, claim uint64) []uint32 {
	assigned := slices.Clone(t.open[:n])
	t.open = slices.Delete(t.open, 0, n)
	t.live += n

	for _, i := range assigned {
		r := &t.all[i]
		r.attempt++
		r.state = rankGranted
		r.confirmed = false
		r.withdrawn = false
		r.inherited = false
		r.postponed = nil
		r.node = m.id
		r.site = m.site
		r.claim = claim
		r.result = nil
		r.finished = false
		r.ran = wire.NodeID{}
		m.live = insert(m.live, i)
	}
	return assigned
}

// reopen marks a rank as needing another attempt.
func (t *rankTable) reopen(i uint32) {
	t.all[i].state = rankOpen
	t.open = insert(t.open, i)
}

// finish gives a rank a final state.
func (t *rankTable) finish(i uint32, state rankState) {
	t.all[i].state = state
	t.unfinished--
}

// resize stops or reopens ranks of a sweep, and adds new ones, until n are in use. It stops only open ranks.
func (t *rankTable) resize(n int) {
	for t.unfinished > n && len(t.open) > 0 {
		last := len(t.open) - 1
		t.finish(t.open[last], rankStopped)
		t.open = t.open[:last]
	}

	for i := 0; t.unfinished < n; i++ {
		if i == len(t.all) {
			t.all = append(t.all, rank{state: rankStopped})
		}
		if t.all[i].state == rankStopped {
			t.reopen(uint32(i))
			t.unfinished++
		}
	}
}

// has reports whether some rank is in one of the states from first to last.
func (t *rankTable) has(first, last rankState) bool {
	return slices.ContainsFunc(t.all, func(r rank) bool { return r.state.between(first, last) })
}

// count returns the number of ranks in the states from first to last.
func (t *rankTable) count(first, last rankState) int {
	n := 0
	for i := range t.all {
		if t.all[i].state.between(first, last) {
			n++
		}
	}
	return n
}

// occupying returns the number of a pilot's workers that still occupy their slots.
func (t *rankTable) occupying(m *member) int {
	n := 0
	for _, i := range m.live {
		if t.all[i].state < rankExited {
			n++
		}
	}
	return n
}

// unconfirmed reports whether a pilot has been granted an attempt that it has not reported yet.
func (t *rankTable) unconfirmed(m *member) bool {
	return slices.ContainsFunc(m.live, func(i uint32) bool { return !t.all[i].confirmed })
}

// grantedTo reports whether a pilot has a worker in the slots of its claim with number seq.
func (t *rankTable) grantedTo(m *member, seq uint64) bool {
	return slices.ContainsFunc(m.live, func(i uint32) bool { return t.all[i].claim == seq })
}

// insert adds v to a sorted set.
func insert(list []uint32, v uint32) []uint32 {
	i, found := slices.BinarySearch(list, v)
	if found {
		return list
	}
	return slices.Insert(list, i, v)
}

// update reports a change of the newest attempt of rank i. The caller may complete the returned Update.
func (t *rankTable) update(fx *Effects, i uint32, c Change, reason wire.Reason) *Update {
	r := &t.all[i]
	u := Update{Key: wire.Key{Job: t.job, Rank: i, Attempt: r.attempt}, Change: c, Node: r.node, Reason: reason}
	if r.result != nil {
		u.Result = *r.result
	}
	fx.Updates = append(fx.Updates, u)
	return &fx.Updates[len(fx.Updates)-1]
}
