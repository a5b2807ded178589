package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// second is the task or rank whose result these tests deliver.
var second = []wire.Range{{First: 1, Count: 1}}

func wantDelivered(t *testing.T, sends []core.Send) {
	t.Helper()
	got := sentTo[*wire.Delivered](sends, hubH)
	if len(got) != 1 || got[0].Job != jobID("J") || !slices.Equal(got[0].Done.Ranges(), second) {
		t.Errorf("the hub got the deliveries %+v, want one of %v", got, second)
	}
}

// The hub learns of a delivered result at once, and not with the next appointment.
func TestLauncherAnnouncesDeliveries(t *testing.T) {
	t.Run("gang", func(t *testing.T) {
		l := attach(t, job.Spec{Want: 2, Program: program})
		l.report(pilotA, runningWorker(0, 1, 1), finishedWorker(1, 1, 1))
		l.wait(2 * time.Second)

		l.Collected(l.now, pilotA.ID, wire.Key{Job: jobID("J"), Rank: 1, Attempt: 1}.Bundle(), "")
		wantDelivered(t, l.effects().Sends)
	})

	t.Run("sweep in its roll call", func(t *testing.T) {
		id := jobID("J")
		l := attach(t, job.Spec{Want: 2, Program: sweepProgram, Sweep: &sweep.Spec{Tasks: 3}})
		rejoined := sentTo[*wire.Rejoined](l.receive(pilotA, &wire.Rejoin{Job: id, Life: 1, Last: 1}).Sends, pilotA)

		done := wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Index: 1, Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}}
		l.receive(pilotA, &wire.TaskReport{Job: id, Life: 1, Term: rejoined[0].Term, Bundles: []wire.Bundle{done}})
		wantDelivered(t, l.wait(200*time.Millisecond))
	})
}

// A hub that takes over starts no work whose result has reached the launcher since the appointment.
func TestManagerSkipsDeliveredWork(t *testing.T) {
	id := jobID("J")
	appointForSweep := func(h *inviter) {
		h.receive(launcher, &wire.Appointment{
			Mandate:   *mandateFor(hubH, launcher, sweepProgram, 60),
			Program:   sweepProgram,
			Lease:     time.Minute,
			Beat:      wire.MinBeat,
			Place:     1,
			Tasks:     2,
			Partition: wire.TaskSetOf([]wire.Range{{Count: 2}}),
		})
	}
	appointForGang := func(h *inviter) {
		h.receive(launcher, &wire.Appointment{
			Mandate: *mandateFor(hubH, launcher, program, 60),
			Program: program,
			Lease:   time.Minute,
			Beat:    wire.MinBeat,
			Place:   1,
			Gang:    &wire.GangTerms{Min: 2, Leaders: []wire.NodeID{hubH.ID}},
		})
		h.receive(launcher, &wire.Ranks{Job: id, Ranks: make([]wire.Rank, 2)})
	}

	for kind, appoint := range map[string]func(*inviter){"sweep": appointForSweep, "gang": appointForGang} {
		for name, tt := range map[string]struct {
			from        wire.Peer
			reappointed bool
			want        int
		}{
			"from the launcher":        {launcher, false, 1},
			"from another site":        {evilHub, false, 2},
			"before a new appointment": {launcher, true, 2},
		} {
			h := &inviter{Node: session.join(t, hubH, launcher, evilHub), now: mono.At(2 * time.Second)}
			appoint(h)
			h.receive(tt.from, &wire.Delivered{Job: id, Done: wire.TaskSetOf(second)})
			if tt.reappointed {
				appoint(h)
			}
			h.wait(5 * wire.MinBeat)

			counts, _ := h.Job(id)
			left := counts.Open
			if summary, ok := h.Sweep(id); ok {
				left = summary.Waiting
			}
			if left != tt.want {
				t.Errorf("%s, delivery %s: the hub has %d unfinished tasks or workers, want %d", kind, name, left, tt.want)
			}
		}
	}
}
