package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

var sweepProgram = wire.Program{Argv: []string{"app"}, Table: "tasks"}

func mandateFor(manager, by wire.Peer, until int64) *wire.Mandate {
	m := &wire.Mandate{Node: manager.ID, Job: jobID("J"), Program: sweepProgram.Sum(), Size: 2, Until: until, By: by.ID, Site: manager.Site, Place: 1}
	sign(by, m, &m.Author)
	return m
}

func beatOf(p wire.Peer, m *wire.Mandate) *wire.Advert {
	ad := advertOf(p, "J", m)
	ad.Beat = time.Second
	sign(p, ad, &ad.Author)
	return ad
}

// sweepPilot returns a pilot that has one worker and one result of the launcher's sweep.
func sweepPilot(t *testing.T) *core.Node {
	a := session.join(t, pilotA, hubH, launcher, evilHub)
	now, id := 2*time.Second, jobID("J")
	a.Receive(now, hubH.ID, beatOf(launcher, nil))
	a.Receive(now, launcher.ID, &wire.Grant{Job: id, Epoch: 1, Seq: 1, Lease: time.Minute, Size: 1, Workers: []wire.Attempt{{Attempt: 1}}, Program: sweepProgram})
	a.Receive(now, launcher.ID, &wire.Tasks{Job: id, Term: 1, Batches: []wire.Batch{{Seq: 1, Attempt: 1, Ranges: []wire.Range{{Count: 3}}}}})
	a.TasksEnded(now, id, wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Index: 1, Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}})
	if len(a.Ready().Starts) != 1 {
		t.Fatal("the pilot did not start its worker")
	}
	return a
}

func rejoinIn(fx core.Effects) *wire.Rejoin {
	for _, s := range fx.Sends {
		if m, ok := s.Msg.(*wire.Rejoin); ok {
			return m
		}
	}
	return nil
}

// A pilot follows a manager only if the launcher is silent, and the manager is at the pilot's site and has
// a launcher's mandate.
func TestPilotFollowsOnlyValidManager(t *testing.T) {
	moved := mandateFor(evilHub, launcher, 60)
	moved.Site = pilotA.Site
	for name, tt := range map[string]struct {
		at   time.Duration
		ad   *wire.Advert
		want bool
	}{
		"manager of the same site": {5 * time.Second, beatOf(hubH, mandateFor(hubH, launcher, 60)), true},
		"launcher is not silent":   {3 * time.Second, beatOf(hubH, mandateFor(hubH, launcher, 60)), false},
		"expired mandate":          {5 * time.Second, beatOf(hubH, mandateFor(hubH, launcher, 4)), false},
		"no mandate":               {5 * time.Second, beatOf(hubH, nil), false},
		"self-signed mandate":      {5 * time.Second, beatOf(hubH, mandateFor(hubH, hubH, 60)), false},
		"manager of another site":  {5 * time.Second, beatOf(evilHub, mandateFor(evilHub, launcher, 60)), false},
		"mandate with forged site": {5 * time.Second, beatOf(evilHub, moved), false},
	} {
		a := sweepPilot(t)
		a.Receive(tt.at, tt.ad.Primary, tt.ad)
		if got := rejoinIn(a.Ready()) != nil; got != tt.want {
			t.Errorf("%s: the pilot follows the manager: %v, want %v", name, got, tt.want)
		}
	}
}

// A manager cannot end the job, have results removed, or extend the lease.
func TestPowersOfAManager(t *testing.T) {
	a, now, id := sweepPilot(t), 5*time.Second, jobID("J")
	mandate := mandateFor(hubH, launcher, 60)
	a.Receive(now, hubH.ID, beatOf(hubH, mandate))
	r := rejoinIn(a.Ready())
	if want := []wire.HeldTasks{{Tasks: wire.Range{Count: 1}, Attempt: 1}, {Tasks: wire.Range{First: 2, Count: 1}, Attempt: 1}}; !slices.Equal(r.Held, want) {
		t.Errorf("the pilot holds tasks %v, want %v", r.Held, want)
	}
	end := &wire.Closed{Job: id, Epoch: 1, Primary: hubH.ID, Mandate: mandate}
	sign(hubH, end, &end.Author)
	for _, m := range []wire.Message{
		&wire.Rejoined{Job: id, Life: r.Life, Term: 1, Workers: []wire.Attempt{{Rank: 1, Attempt: 1}}},
		end, &wire.Closed{Job: id, Epoch: 1, Primary: hubH.ID},
		&wire.Tasks{Job: id, Life: r.Life, Term: 1, Known: 1, Delivered: 1, Batches: []wire.Batch{{Seq: 1, Attempt: 1, Ranges: []wire.Range{{First: 9, Count: 1}}}}},
	} {
		a.Receive(now, hubH.ID, m)
	}
	if fx := a.Ready(); len(fx.TaskBatches) != 1 || len(fx.Kills)+len(fx.Discards)+len(fx.DroppedJobs) > 0 {
		t.Errorf("batches %v, kills %v, discards %v, dropped jobs %v; want one batch and nothing else", fx.TaskBatches, fx.Kills, fx.Discards, fx.DroppedJobs)
	}
	a.Receive(time.Minute, hubH.ID, &wire.Renew{Job: id, Epoch: 1, Seq: 1, Lease: time.Hour})
	if a.Tick(63 * time.Second); len(a.Ready().Kills) != 1 {
		t.Error("the worker was not killed when the mandate expired")
	}
}

// Only a launcher can appoint a manager, and a manager grants work only at its own site.
func TestOnlyLaunchersAppoint(t *testing.T) {
	for _, from := range []wire.Peer{launcher, evilHub, pilotA} {
		h := session.join(t, hubH, launcher, evilHub, pilotA, evil)
		h.Receive(2*time.Second, from.ID, &wire.Appointment{Mandate: *mandateFor(hubH, from, 60), Program: sweepProgram,
			Lease: time.Minute, Beat: wire.MinBeat, Tasks: 9, Partition: wire.TaskSetOf([]wire.Range{{Count: 9}})})
		h.Tick(3 * time.Second)
		h.Tick(5 * time.Second)
		for _, pilot := range []wire.Peer{evil, pilotA} {
			h.Receive(5*time.Second, pilot.ID, &wire.Claim{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: 1, TTL: time.Second})
			if got, want := h.MayRead(jobID("J"), pilot.ID), from == launcher && pilot == pilotA; got != want {
				t.Errorf("a hub appointed by a %v grants work to a pilot of site %s: %v, want %v", from.Role, pilot.Site, got, want)
			}
		}
	}
}
