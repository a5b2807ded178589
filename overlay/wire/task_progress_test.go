package wire_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestInvalidTaskProgress(t *testing.T) {
	running := func(count int, task wire.RunningTask) *wire.RunningTasks {
		return &wire.RunningTasks{Tasks: slices.Repeat([]wire.RunningTask{task}, count)}
	}
	for name, reply := range map[string]interface{ Validate() error }{
		"more tasks than slots": running(wire.MaxSlots+1, wire.RunningTask{Attempt: 1}),
		"index too large":       running(1, wire.RunningTask{Index: wire.MaxTasks, Attempt: 1}),
		"start in the future":   running(1, wire.RunningTask{Attempt: 1, Elapsed: -1}),
		"negative size":         &wire.Tail{Running: true, Size: -1},
		"more data than size":   &wire.Tail{Running: true, Size: 1, Data: []byte("ab")},
		"too much data":         &wire.Tail{Running: true, Size: 1 << 30, Data: make([]byte, wire.MaxTail+1)},
		"data of no task":       &wire.Tail{Size: 1, Data: []byte("a")},
	} {
		if err := reply.Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}
