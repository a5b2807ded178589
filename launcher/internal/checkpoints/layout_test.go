package checkpoints

import (
	"strings"
	"testing"
)

func TestLayout(t *testing.T) {
	var l Layout
	for _, start := range [][2]string{{"aabb", "...."}, {"ccaa", "...."}, {"aaab", "..!!"}, {"a ab", "...."}, {"aaab", "...."}, {"abbb", ".!!!"}} {
		for rank, host := range start[0] {
			if changed := l.Granted(uint32(rank), "site", strings.TrimSpace(string(host))); changed != (start[1][rank] == '!') {
				t.Errorf("hosts %q, rank %d: changed = %v", start[0], rank, changed)
			}
		}
		l.Runs()
	}
}
