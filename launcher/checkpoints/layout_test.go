package checkpoints

import "testing"

func TestLayout(t *testing.T) {
	var l Layout
	for _, start := range [][2]string{{"aabb", "...."}, {"ccaa", "...."}, {"aaab", "..!!"}} {
		for rank, host := range start[0] {
			if changed := l.Granted(uint32(rank), string(host)); changed != (start[1][rank] == '!') {
				t.Errorf("on %s rank %d has changed: %v", start[0], rank, changed)
			}
		}
		l.Runs()
	}
}
