package sweep

import (
	"math/bits"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// pending is a set of tasks, such as those that wait to be given to a pilot.
type pending struct {
	words []uint64
	n     int
	low   int // all words before this index are zero
}

func newPending(tasks int) pending { return pending{words: make([]uint64, (tasks+63)/64)} }

func (p *pending) add(i uint32) {
	w := int(i / 64)
	b := uint64(1) << (i % 64)
	if p.words[w]&b == 0 {
		p.words[w] |= b
		p.n++
		p.low = min(p.low, w)
	}
}

func (p *pending) remove(i uint32) {
	w := int(i / 64)
	b := uint64(1) << (i % 64)
	if p.words[w]&b != 0 {
		p.words[w] &^= b
		p.n--
	}
}

func (p *pending) has(i uint32) bool { return p.words[i/64]&(1<<(i%64)) != 0 }

// next returns the lowest task in the set that is at least i, or false if there is none.
func (p *pending) next(i uint32) (uint32, bool) {
	at := int(i / 64)
	if at <= p.low {
		for p.low < len(p.words) && p.words[p.low] == 0 {
			p.low++
		}
		if at < p.low {
			at = p.low
			i = 0
		}
	}

	for mask := ^uint64(0) << (i % 64); at < len(p.words); at, mask = at+1, ^uint64(0) {
		if w := p.words[at] & mask; w != 0 {
			return uint32(64*at + bits.TrailingZeros64(w)), true
		}
	}
	return 0, false
}

// appendIndex appends task i to list, extending the last range if possible.
func appendIndex(list []wire.Range, i uint32) []wire.Range {
	if n := len(list); n > 0 && list[n-1].First+list[n-1].Count == i {
		list[n-1].Count++
		return list
	}
	return append(list, wire.Range{First: i, Count: 1})
}

// RangesOf returns the ascending ranges that contain exactly the given indices, which may be in any order.
func RangesOf(indices []uint32) (list []wire.Range) {
	for _, i := range slices.Compact(slices.Sorted(slices.Values(indices))) {
		list = appendIndex(list, i)
	}
	return list
}

// skip returns the task that follows n others, counted from the lowest one that is at least i. It returns false if
// there is none.
func (p *pending) skip(i uint32, n int) (uint32, bool) {
	i, ok := p.next(i)
	if !ok || n == 0 {
		return i, ok
	}

	for at, mask := int(i/64), ^uint64(0)<<(i%64); at < len(p.words); at, mask = at+1, ^uint64(0) {
		w := p.words[at] & mask
		if count := bits.OnesCount64(w); n >= count {
			n -= count
			continue
		}
		for range n {
			w &= w - 1
		}
		return uint32(64*at + bits.TrailingZeros64(w)), true
	}
	return 0, false
}

// all iterates over the tasks in ascending order.
func (p *pending) all(yield func(uint32) bool) {
	for i, ok := p.next(0); ok && yield(i); {
		i, ok = p.next(i + 1)
	}
}
