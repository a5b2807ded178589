package core_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A hub that takes over leaves out the tasks that a launcher has cancelled, and ignores any other sender.
func TestOnlyLaunchersCancelTasks(t *testing.T) {
	all := wire.TaskSetOf([]wire.Range{{Count: 9}})
	for _, from := range []wire.Peer{launcher, evilHub, pilotA} {
		h := session.join(t, hubH, launcher, evilHub, pilotA)
		h.Receive(mono.At(2*time.Second), launcher.ID, &wire.Appointment{Mandate: *mandateFor(hubH, launcher, sweepProgram, 60), Program: sweepProgram,
			Lease: time.Minute, Beat: wire.MinBeat, Place: 1, Tasks: 9, Partition: all})
		h.Receive(mono.At(2*time.Second), from.ID, &wire.CancelTasks{Job: jobID("J"), Seq: 1, Tasks: all})
		h.Tick(mono.At(3 * time.Second))
		h.Tick(mono.At(5 * time.Second))

		want := 9
		if from == launcher {
			want = 0
		}
		if got, ok := h.Sweep(jobID("J")); !ok || got.Waiting != want {
			t.Errorf("after a cancellation by a %v, the hub manages: %t, and %d tasks wait; want %d", from.Role, ok, got.Waiting, want)
		}
	}
}
