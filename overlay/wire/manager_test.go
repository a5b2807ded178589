package wire_test

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestTaskSet(t *testing.T) {
	var scattered []wire.Range
	for i := range uint32(wire.MaxTaskSet) {
		scattered = append(scattered, wire.Range{First: 2 * i, Count: 1})
	}
	if got := wire.TaskSetOf(scattered).Ranges(); !slices.Equal(got, scattered[:wire.MaxTaskSet/2]) {
		t.Errorf("the set has %d of %d ranges, want those that fit in MaxTaskSet", len(got), len(scattered))
	}
	for _, bad := range []string{"\x01", "\x01\x00", "\x80", "\x80\x80\x40\x01", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x02"} {
		if (&wire.Rejoin{Life: 1, Done: wire.TaskSet(bad)}).Validate() == nil {
			t.Errorf("malformed task set %q was accepted", bad)
		}
	}
}
