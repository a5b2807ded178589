package wire_test

import (
	"errors"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A bundle has the results of either a worker or tasks, and a message cannot pass one off as the other.
func TestBundleHasOneKind(t *testing.T) {
	attempt := wire.Attempt{Attempt: 1}
	handover := func(change func(*wire.Bundle)) wire.Message {
		m := &wire.Handover{Primary: id(1), Lease: time.Minute, Bundle: wire.WorkerBundle(attempt, exited)}
		change(&m.Bundle)
		return m
	}
	if err := handover(func(*wire.Bundle) {}).Validate(); err != nil {
		t.Fatal(err)
	}

	for name, m := range map[string]wire.Message{
		"worker with a number":      handover(func(b *wire.Bundle) { b.Seq = 1 }),
		"worker with tasks":         handover(func(b *wire.Bundle) { b.Ended = []wire.TaskEnd{{Attempt: 1, Exit: exited.Exit}} }),
		"worker with other files":   handover(func(b *wire.Bundle) { b.Root[0]++ }),
		"worker without an attempt": handover(func(b *wire.Bundle) { b.Worker.Attempt = wire.Attempt{} }),
		"neither worker nor tasks":  handover(func(b *wire.Bundle) { b.Worker = nil }),
		"worker in a task report":   &wire.TaskReport{Term: 1, Life: 1, Bundles: []wire.Bundle{wire.WorkerBundle(attempt, exited)}},
	} {
		if err := m.Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: got error %v, want wire.ErrInvalid", name, err)
		}
	}
}
