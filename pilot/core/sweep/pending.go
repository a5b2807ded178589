package sweep

import (
	"math/bits"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// pending is a set of tasks, such as those that wait to be given to a pilot.
type pending struct {
	words []uint64
	n     int
	low   int // all words before this index are zero
}

func newPending(tasks int) pending { return pending{words: make([]uint64, (tasks+63)/64)} }

func (s *pending) add(i uint32) {
	if w, b := int(i/64), uint64(1)<<(i%64); s.words[w]&b == 0 {
		s.words[w] |= b
		s.n++
		s.low = min(s.low, w)
	}
}

func (s *pending) remove(i uint32) {
	if w, b := int(i/64), uint64(1)<<(i%64); s.words[w]&b != 0 {
		s.words[w] &^= b
		s.n--
	}
}

func (s *pending) has(i uint32) bool { return s.words[i/64]&(1<<(i%64)) != 0 }

// next returns the lowest task in the set that is at least i, or false if there is none.
func (s *pending) next(i uint32) (uint32, bool) {
	at := int(i / 64)
	if at <= s.low {
		for s.low < len(s.words) && s.words[s.low] == 0 {
			s.low++
		}
		if at < s.low {
			at, i = s.low, 0
		}
	}

	for mask := ^uint64(0) << (i % 64); at < len(s.words); at, mask = at+1, ^uint64(0) {
		if w := s.words[at] & mask; w != 0 {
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

// skip returns the task that follows n others, counted from the lowest one that is at least i. It returns false if
// there is none.
func (s *pending) skip(i uint32, n int) (uint32, bool) {
	i, ok := s.next(i)
	if !ok || n == 0 {
		return i, ok
	}

	for at, mask := int(i/64), ^uint64(0)<<(i%64); at < len(s.words); at, mask = at+1, ^uint64(0) {
		w := s.words[at] & mask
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
func (s *pending) all(yield func(uint32) bool) {
	for i, ok := s.next(0); ok && yield(i); {
		i, ok = s.next(i + 1)
	}
}
