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

// sweeping returns a pilot that has a worker of the launcher's sweep, and one result.
func sweeping(t *testing.T) *core.Node {
	a := session.join(t, pilotA, hubH, launcher, evilHub)
	now, id := 2*time.Second, jobID("J")
	a.Receive(now, hubH.ID, beatOf(launcher, nil))
	a.Receive(now, launcher.ID, &wire.Grant{Job: id, Epoch: 1, Seq: 1, Lease: time.Minute, Size: 1, Workers: []wire.Attempt{{Attempt: 1}}, Program: sweepProgram})
	a.Receive(now, launcher.ID, &wire.Tasks{Job: id, Term: 1, Batches: []wire.Batch{{Seq: 1, Attempt: 1, Ranges: []wire.Range{{Count: 3}}}}})
	a.TasksEnded(now, id, wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Index: 1, Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}})
	if len(a.Ready().Starts) != 1 {
		t.Fatal("it does not work")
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

// TestWhomPilotsFollow: a manager of their own site with a launcher's mandate, once the launcher is silent.
func TestWhomPilotsFollow(t *testing.T) {
	moved := mandateFor(evilHub, launcher, 60)
	moved.Site = pilotA.Site
	for name, tt := range map[string]struct {
		at   time.Duration
		ad   *wire.Advert
		want bool
	}{
		"its site's manager":          {5 * time.Second, beatOf(hubH, mandateFor(hubH, launcher, 60)), true},
		"while the launcher is heard": {3 * time.Second, beatOf(hubH, mandateFor(hubH, launcher, 60)), false},
		"after the mandate's end":     {5 * time.Second, beatOf(hubH, mandateFor(hubH, launcher, 4)), false},
		"without a mandate":           {5 * time.Second, beatOf(hubH, nil), false},
		"with a mandate of its own":   {5 * time.Second, beatOf(hubH, mandateFor(hubH, hubH, 60)), false},
		"another site's manager":      {5 * time.Second, beatOf(evilHub, mandateFor(evilHub, launcher, 60)), false},
		"with the site changed":       {5 * time.Second, beatOf(evilHub, moved), false},
	} {
		a := sweeping(t)
		a.Receive(tt.at, tt.ad.Primary, tt.ad)
		if got := rejoinIn(a.Ready()) != nil; got != tt.want {
			t.Errorf("%s: it follows: %v, want %v", name, got, tt.want)
		}
	}
}

// TestPowersOfAManager: it cannot end the job, have results removed, or extend the lease.
func TestPowersOfAManager(t *testing.T) {
	a, now, id := sweeping(t), 5*time.Second, jobID("J")
	mandate := mandateFor(hubH, launcher, 60)
	a.Receive(now, hubH.ID, beatOf(hubH, mandate))
	r := rejoinIn(a.Ready())
	if want := []wire.HeldTasks{{Tasks: wire.Range{Count: 1}, Attempt: 1}, {Tasks: wire.Range{First: 2, Count: 1}, Attempt: 1}}; !slices.Equal(r.Held, want) {
		t.Errorf("it holds %v, want %v", r.Held, want)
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
	if fx := a.Ready(); len(fx.TaskBatches) != 1 || len(fx.Kills)+len(fx.BundleAcks)+len(fx.DroppedJobs) > 0 {
		t.Errorf("it takes %v, kills %v, forgets %v, drops %v", fx.TaskBatches, fx.Kills, fx.BundleAcks, fx.DroppedJobs)
	}
	a.Receive(time.Minute, hubH.ID, &wire.Renew{Job: id, Epoch: 1, Seq: 1, Lease: time.Hour})
	if a.Tick(63 * time.Second); len(a.Ready().Kills) != 1 {
		t.Error("its worker outlives the mandate")
	}
}

// TestWhoAppoints: only a launcher does, and a manager gives work to no other site.
func TestWhoAppoints(t *testing.T) {
	for _, from := range []wire.Peer{launcher, evilHub, pilotA} {
		h := session.join(t, hubH, launcher, evilHub, pilotA, evil)
		h.Receive(2*time.Second, from.ID, &wire.Appointment{Mandate: *mandateFor(hubH, from, 60), Program: sweepProgram,
			Lease: time.Minute, Beat: wire.MinBeat, Tasks: 9, Partition: wire.TaskSetOf([]wire.Range{{Count: 9}})})
		h.Tick(3 * time.Second)
		h.Tick(5 * time.Second)
		for _, pilot := range []wire.Peer{evil, pilotA} {
			h.Receive(5*time.Second, pilot.ID, &wire.Claim{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: 1, TTL: time.Second})
			if got, want := h.MayRead(jobID("J"), pilot.ID), from == launcher && pilot == pilotA; got != want {
				t.Errorf("appointed by a %v, it grants work to a pilot of site %s: %v, want %v", from.Role, pilot.Site, got, want)
			}
		}
	}
}
