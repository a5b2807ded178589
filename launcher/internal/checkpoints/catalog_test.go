package checkpoints

import (
	"cmp"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var somewhere = wire.Peer{ID: wire.NodeID{1}}

func newCatalog(ranks int) *catalog {
	return &catalog{ranks: ranks, units: make(map[uint32]*unit), dropped: func(*point) {}}
}

func (c *catalog) save(rank uint32, safe bool, steps ...int64) {
	for _, step := range steps {
		p := &point{order: uint64(c.added), step: step, origin: somewhere, copied: safe}
		c.add(rank, p)
		c.prune(time.Time{})
	}
}

func stepOf(p *point) int64 { return cmp.Or(p, &point{}).step }

func TestRanksStartFromOneStep(t *testing.T) {
	for name, c := range map[string]struct {
		ranks int
		saved [2][]int64
		want  [2]int64 // 0 means that the rank starts from the beginning
	}{
		"one is ahead":      {2, [2][]int64{{1, 2, 3, 4}, {1, 2}}, [2]int64{2, 2}},
		"one is behind":     {2, [2][]int64{{1, 2}, {1, 2, 3}}, [2]int64{2, 2}},
		"a step was missed": {2, [2][]int64{{1, 2, 4}, {1, 3}}, [2]int64{1, 1}},
		"only one saves":    {2, [2][]int64{{1, 2}, nil}, [2]int64{2, 0}},
		"nothing in common": {2, [2][]int64{{2}, {3}}, [2]int64{0, 0}},
		"tasks":             {0, [2][]int64{{1, 2, 3}, {1}}, [2]int64{3, 1}},
	} {
		b := newCatalog(c.ranks)
		b.save(0, true, c.saved[0]...)
		b.save(1, true, c.saved[1]...)
		var got [2]int64
		got[0] = stepOf(b.decide(b.unit(0)))
		b.save(0, true, 3) // rank 0 continues before rank 1 has a slot
		if got[1] = stepOf(b.decide(b.unit(1))); got != c.want {
			t.Errorf("%s: steps %v, want %v", name, got, c.want)
		}
	}
}

// Only a step that all ranks have is written, so the launcher does not wait for the rest of one that cannot be copied.
func TestNoWaitForIncompleteStep(t *testing.T) {
	for failures, want := range map[int]bool{0: true, maxTries: false} {
		b := newCatalog(2)
		b.save(0, true, 1)
		b.save(1, false, 1)
		copied := b.unit(0).points[0]
		copied.volatile = true
		b.unit(1).points[0].failures = failures

		if got := b.pending()(copied); got != want {
			t.Errorf("after %d failed copies from the other rank, pending is %v", failures, got)
		}
	}
}

// Links of different speeds skip different steps. Even so, a recent step is safe for all ranks, and only a
// few steps are retained.
func TestSlowLinksAgreeOnSteps(t *testing.T) {
	takes := []int64{3, 7, 11} // duration of one copy, in steps
	b := newCatalog(len(takes))
	copying := make([]*point, len(takes))
	done := make([]int64, len(takes))
	for step := int64(1); step < 300; step++ {
		for rank, p := range copying {
			if b.save(uint32(rank), false, step); p != nil && done[rank] == step {
				p.copied = true
				p.copying = nil
				copying[rank] = nil
			}
		}
		next := b.next()
		for rank, u := range b.units {
			if p := next(u); p != nil && copying[rank] == nil {
				copying[rank] = p
				done[rank] = step + takes[rank]
				p.copying = func() {}
			}
			if safe := b.common((*point).safe); safe < step-44 || len(u.points) > 5 {
				t.Fatalf("at step %d, the newest safe step is %d, and rank %d retains %d checkpoints", step, safe, rank, len(u.points))
			}
		}
	}
}
