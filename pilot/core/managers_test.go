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

var sweepProgram = wire.Program{Argv: []string{"app"}, Table: "tasks"}

// mandateFor returns a mandate for the site of manager, which is also valid at the further sites.
func mandateFor(manager, by wire.Peer, p wire.Program, until int64, further ...string) *wire.Mandate {
	m := &wire.Mandate{Job: jobID("J"), Program: p.Sum(), Size: 2, Beat: time.Second, By: by.ID, Site: manager.Site}
	for _, site := range append(further, manager.Site) {
		m.Sites = append(m.Sites, wire.SiteLimit{Site: site, Workers: 2, Until: until})
	}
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
	now := mono.At(2 * time.Second)
	id := jobID("J")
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
	moved := mandateFor(evilHub, launcher, sweepProgram, 60)
	moved.Sites = append(moved.Sites, wire.SiteLimit{Site: pilotA.Site, Workers: 1, Until: 60})
	hasty := beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 60))
	hasty.Beat = wire.MinBeat
	sign(hubH, hasty, &hasty.Author)
	for name, tt := range map[string]struct {
		at   mono.Instant
		ad   *wire.Advert
		want bool
	}{
		"manager of the same site":  {mono.At(5 * time.Second), beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 60)), true},
		"launcher is not silent":    {mono.At(3 * time.Second), beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 60)), false},
		"manager with its own beat": {mono.At(3 * time.Second), hasty, false},
		"expired mandate":           {mono.At(5 * time.Second), beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 4)), false},
		"no mandate":                {mono.At(5 * time.Second), beatOf(hubH, nil), false},
		"self-signed mandate":       {mono.At(5 * time.Second), beatOf(hubH, mandateFor(hubH, hubH, sweepProgram, 60)), false},
		"manager of another site":   {mono.At(5 * time.Second), beatOf(evilHub, mandateFor(evilHub, launcher, sweepProgram, 60)), false},
		"mandate with forged site":  {mono.At(5 * time.Second), beatOf(evilHub, moved), false},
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
	a := sweepPilot(t)
	now := mono.At(5 * time.Second)
	id := jobID("J")
	mandate := mandateFor(hubH, launcher, sweepProgram, 60)
	a.Receive(now, hubH.ID, beatOf(hubH, mandate))
	r := rejoinIn(a.Ready())
	if want := []wire.HeldTasks{{Tasks: wire.Range{Count: 1}, Attempt: 1}, {Tasks: wire.Range{First: 2, Count: 1}, Attempt: 1}}; !slices.Equal(r.Held, want) {
		t.Errorf("the pilot holds tasks %v, want %v", r.Held, want)
	}
	end := &wire.Closed{Job: id, Epoch: 1, Primary: hubH.ID}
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
	a.Receive(mono.At(time.Minute), hubH.ID, &wire.Renew{Job: id, Epoch: 1, Seq: 1, Lease: time.Hour})
	if a.Tick(mono.At(63 * time.Second)); len(a.Ready().Kills) != 1 {
		t.Error("the worker was not killed when the mandate expired")
	}
}

// Only a launcher can appoint a manager, and a manager grants work only at its own site.
func TestOnlyLaunchersAppoint(t *testing.T) {
	for _, from := range []wire.Peer{launcher, evilHub, pilotA} {
		h := session.join(t, hubH, launcher, evilHub, pilotA, evil)
		h.Receive(mono.At(2*time.Second), from.ID, &wire.Appointment{Mandate: *mandateFor(hubH, from, sweepProgram, 60), Program: sweepProgram,
			Lease: time.Minute, Beat: wire.MinBeat, Place: 1, Tasks: 9, Partition: wire.TaskSetOf([]wire.Range{{Count: 9}})})
		h.Tick(mono.At(3 * time.Second))
		h.Tick(mono.At(5 * time.Second))
		for _, pilot := range []wire.Peer{evil, pilotA} {
			h.Receive(mono.At(5*time.Second), pilot.ID, &wire.Claim{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: 1, TTL: time.Second})
			if got, want := h.MayRead(jobID("J"), pilot.ID), from == launcher && pilot == pilotA; got != want {
				t.Errorf("a hub appointed by a %v grants work to a pilot of site %s: %v, want %v", from.Role, pilot.Site, got, want)
			}
		}
	}
}

// A hub that was paused has missed the launcher's heartbeats. It waits for new ones before it takes over.
func TestWokenHubDelaysTakeOver(t *testing.T) {
	const wakesAt = time.Minute
	h := session.join(t, hubH, launcher)
	h.Receive(mono.At(2*time.Second), launcher.ID, &wire.Appointment{Mandate: *mandateFor(hubH, launcher, sweepProgram, 600), Program: sweepProgram,
		Lease: time.Hour, Beat: time.Second, Place: 1, Tasks: 9, Partition: wire.TaskSetOf([]wire.Range{{Count: 9}})})
	h.Tick(mono.At(2 * time.Second))

	for awake := time.Duration(0); awake < time.Minute; awake += time.Second {
		h.Tick(mono.At(wakesAt + awake))
		if len(sentTo[*wire.Advert](h.Ready().Sends, launcher)) == 0 {
			continue
		}
		if awake < 30*time.Second {
			t.Errorf("the hub has taken over %v after its pause, want at least 30s", awake)
		}
		return
	}
	t.Error("the hub has not taken over from a launcher that stays silent")
}

// The standby pilot of a sweep gives up its role if its hub manages the sweep and does not renew the appointment.
func TestReplacedStandbyPilotResigns(t *testing.T) {
	a := session.join(t, pilotA, hubH, launcher)
	mandate := mandateFor(hubH, launcher, sweepProgram, 600)
	now := mono.At(2 * time.Second)
	a.Receive(now, launcher.ID, &wire.Appointment{Mandate: *mandate, Program: sweepProgram,
		Lease: time.Hour, Beat: time.Second, Place: 2, Tasks: 9, Partition: wire.TaskSetOf([]wire.Range{{Count: 9}})})

	for beat := range uint64(4) {
		now = now.Add(time.Second)
		ad := beatOf(hubH, mandate)
		ad.Seq += beat
		sign(hubH, ad, &ad.Author)
		a.Receive(now, hubH.ID, ad)
	}
	if got := a.Ready().Appointments; len(got) != 2 || got[1].Appointment != nil {
		t.Errorf("got the appointments %+v, want one and its end", got)
	}
}

// A pilot that manages a gang after its hub's death replaces the worker of another pilot only if that pilot has
// certainly ended. A pilot that is only silent may have the only copy of a result.
func TestPilotManagerAwaitsSilentPilot(t *testing.T) {
	for why, wantReplaced := range map[wire.ReasonCode]bool{
		wire.ReasonKilled:       true,
		wire.ReasonDisconnected: true, // a working link has closed, which is how a killed pilot is noticed
		wire.ReasonSilent:       false,
		wire.ReasonPilotSilent:  false,
		wire.ReasonUnreachable:  false,
		wire.ReasonOrphaned:     false,
	} {
		id := jobID("J")
		now := mono.At(2 * time.Second)
		a := session.join(t, pilotA, launcher, pilotB)
		a.Receive(now, launcher.ID, &wire.Appointment{Mandate: *mandateFor(pilotA, launcher, program, 600), Program: program,
			Lease: time.Hour, WorkerLease: time.Hour, Beat: time.Second, Place: 2, Gang: &wire.GangTerms{Min: 1, Leaders: []wire.NodeID{hubH.ID}}})
		a.Receive(now, launcher.ID, &wire.Ranks{
			Job:   id,
			Ranks: []wire.Rank{{Attempt: 1, State: wire.RankLive}, {Attempt: 1, State: wire.RankDone}},
			Nodes: []wire.RankNode{{ID: pilotB.ID, Site: 1}},
		})

		passMinute := func() {
			for range 60 {
				now = now.Add(time.Second)
				a.Tick(now)
			}
		}
		passMinute()
		if len(a.Ready().Takeovers) != 1 {
			t.Fatal("the pilot has not taken over")
		}

		a.Gone(now, pilotB.ID, wire.Reason{Code: why})
		passMinute()
		if replaced := len(a.Ready().Fetches) > 0; replaced != wantReplaced {
			t.Errorf("%s: the worker is replaced: %v, want %v", why, replaced, wantReplaced)
		}
	}
}

// gangPilot returns a pilot that runs both workers of a gang for a manager of another site.
func gangPilot(t *testing.T) *core.Node {
	a := session.join(t, pilotA, hubH, evilHub)
	ad := beatOf(evilHub, mandateFor(evilHub, launcher, program, 60, pilotA.Site))
	ad.Open = 2
	sign(evilHub, ad, &ad.Author)
	a.Receive(mono.At(2*time.Second), hubH.ID, ad)

	elsewhere := program
	elsewhere.Holders = []wire.NodeID{evil.ID}
	a.Receive(mono.At(2*time.Second), evilHub.ID, &wire.Grant{Job: jobID("J"), Epoch: 1, Seq: 1, Lease: time.Minute, Size: 2,
		Workers: []wire.Attempt{{Rank: 0, Attempt: 1}, {Rank: 1, Attempt: 1}}, Program: elsewhere})
	return a
}

// A manager of another site supplies no packages, reads no results, and cannot have good results removed.
func TestPowersAcrossSites(t *testing.T) {
	a := gangPilot(t)
	now := mono.At(2 * time.Second)
	id := jobID("J")
	fx := a.Ready()
	if want := []wire.NodeID{hubH.ID, evilHub.ID}; len(fx.Fetches) != 1 || !slices.Equal(fx.Fetches[0].From, want) {
		t.Fatalf("the pilot fetches %v, want the inputs from its hub or else from the manager", fx.Fetches)
	}
	if want := (core.PrimaryChange{Job: id, Launcher: launcher.ID, Source: hubH.ID}); !slices.Contains(fx.PrimaryChanges, want) {
		t.Errorf("the executor is told %v, want packages from the site's own hub", fx.PrimaryChanges)
	}

	a.Fetched(now, id, program.Root, "")
	key := wire.Key{Job: id, Attempt: 1}
	a.Exited(now, key, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}, Root: wire.Digest{2}, Warnings: []string{"a secret name"}})
	a.Receive(now, evilHub.ID, &wire.Ack{Job: id, Of: wire.KindReport, Seq: 2})
	a.Receive(now, evilHub.ID, &wire.Stop{Job: id, Workers: []wire.Attempt{{Attempt: 1}}, Now: true})
	again := beatOf(evilHub, mandateFor(evilHub, launcher, program, 60, pilotA.Site))
	again.Seq++
	sign(evilHub, again, &again.Author)
	a.Receive(now, hubH.ID, again)
	a.Receive(now, evilHub.ID, &wire.Grant{Job: id, Epoch: 1, Seq: 2, Lease: time.Minute, Size: 2, Workers: []wire.Attempt{{Attempt: 2}}, Program: program})
	fx = a.Ready()
	if len(fx.Discards) > 0 || a.MayRead(id, evilHub.ID) {
		t.Errorf("the manager had %v discarded, and may read results: %v; want neither", fx.Discards, a.MayRead(id, evilHub.ID))
	}

	results := 0
	for _, s := range fx.Sends {
		if r, ok := s.Msg.(*wire.Report); ok && r.Workers[0].Result != nil {
			results++
			if got := r.Workers[0].Result; got.Warnings != nil || got.Root == (wire.Digest{2}) {
				t.Errorf("the manager is sent warnings or the digest of the results: %+v", got)
			}
		}
	}
	if results != 1 {
		t.Errorf("the manager is sent %d results, want 1", results)
	}
}

// A hub counts the workers that a manager of another site has granted, and has those over the site's limit killed.
func TestSiteEnforcesItsLimit(t *testing.T) {
	now := mono.At(2 * time.Second)
	id := jobID("J")
	h := session.join(t, hubH, launcher, pilotA, pilotB)
	h.Receive(now, launcher.ID, &wire.Appointment{Mandate: *mandateFor(hubH, launcher, program, 60), Program: program,
		Lease: time.Minute, Beat: time.Second, Place: 2, Gang: &wire.GangTerms{Min: 2}})
	h.Receive(now, pilotB.ID, &wire.SiteWorkers{Job: id, Workers: 1})

	a := gangPilot(t)
	a.Fetched(now, id, program.Root, "")
	pass := func(from, to *core.Node, sender, receiver wire.Peer) {
		for _, s := range from.Ready().Sends {
			if s.To == receiver.ID && s.Msg.Kind() == wire.KindSiteWorkers {
				to.Receive(now, sender.ID, s.Msg)
			}
		}
	}
	pass(a, h, pilotA, hubH)
	pass(h, a, hubH, pilotA)
	if kills := a.Ready().Kills; len(kills) != 1 {
		t.Errorf("with 3 workers at a site that allows 2, the pilot kills %v, want one worker", kills)
	}
}

// A task that starts at one site leaves the partition of another site with the next appointment. Until then, it
// would run twice if the launcher left.
func TestPartitionsFollowAssignments(t *testing.T) {
	const maxDelay = 5 * time.Second // stated in laptop.md
	terms := func(string) job.Terms { return job.Terms{Lease: time.Hour, Shared: true} }
	l := newInviter(t, job.Spec{Want: 2, Needs: forGuests, Managers: terms, Sweep: &sweep.Spec{Tasks: 100}})

	awaitPartition := func(want ...wire.Range) {
		t.Helper()
		for end := l.now.Add(maxDelay); l.now < end; {
			for _, a := range sentTo[*wire.Appointment](l.wait(100*time.Millisecond), pilotA) {
				if slices.Equal(a.Partition.Ranges(), want) {
					return
				}
			}
		}
		t.Fatalf("the site did not get the partition %v within %v", want, maxDelay)
	}

	running := wire.Status{Attempt: l.claim(pilotA, 1)[0], State: wire.WorkerRunning}
	l.receive(pilotA, &wire.Report{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: []wire.Status{running}})
	awaitPartition(wire.Range{Count: 100})

	// The second task starts just after an appointment, so its delay is the longest possible.
	l.claim(rogueGuest, 1)
	awaitPartition(wire.Range{Count: 1}, wire.Range{First: 2, Count: 98})
}

// A mandate is useless for another job, at another site, after its expiry, and after the end of its job.
func TestReplayedMandate(t *testing.T) {
	mandate := mandateFor(evilHub, launcher, program, 4, pilotA.Site)
	end := &wire.Closed{Job: jobID("J"), Epoch: 1, Primary: launcher.ID}
	sign(launcher, end, &end.Author)

	for name, tt := range map[string]struct {
		at    mono.Instant
		ad    *wire.Advert
		ended bool
		want  int
	}{
		"valid":        {mono.At(2 * time.Second), advertOf(evilHub, "J", mandate), false, 1},
		"another job":  {mono.At(2 * time.Second), advertOf(evilHub, "K", mandate), false, 0},
		"another site": {mono.At(2 * time.Second), advertOf(hubH, "J", mandate), false, 0},
		"expired":      {mono.At(5 * time.Second), advertOf(evilHub, "J", mandate), false, 0},
		"ended job":    {mono.At(2 * time.Second), advertOf(evilHub, "J", mandate), true, 0},
	} {
		a := session.join(t, pilotA, hubH, evilHub)
		if tt.ended {
			a.Receive(tt.at, hubH.ID, end)
		}
		a.Receive(tt.at, hubH.ID, tt.ad)
		if got := len(claims(a.Ready())); got != tt.want {
			t.Errorf("%s: the pilot sent %d claims, want %d", name, got, tt.want)
		}
	}
}

// A manager of another site cannot get or delete a result with the requests of a launcher or of the site's hub.
func TestManagerPosesAsLauncher(t *testing.T) {
	a := gangPilot(t)
	now := mono.At(2 * time.Second)
	id := jobID("J")
	key := wire.Key{Job: id, Attempt: 1}
	a.Fetched(now, id, program.Root, "")
	a.Exited(now, key, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}, Root: wire.Digest{2}})

	a.AllowReader(evilHub.ID, &wire.AllowReader{Job: id, Hub: evilHub.ID})
	a.Receive(now, evilHub.ID, &wire.SiteWorkers{Job: id})
	a.Receive(now, evilHub.ID, &wire.Renew{Job: id, Epoch: 1, Seq: 1, Lease: 1})
	for _, primary := range []wire.NodeID{evilHub.ID, launcher.ID} {
		a.Receive(now, evilHub.ID, &wire.Closed{Job: id, Epoch: 1, Primary: primary})
	}
	a.Receive(now, evilHub.ID, beatOf(evilHub, nil))
	a.Tick(now.Add(time.Second))

	if fx := a.Ready(); len(fx.Kills)+len(fx.Discards)+len(fx.DroppedJobs) > 0 {
		t.Errorf("kills %v, discards %v, dropped jobs %v; want none", fx.Kills, fx.Discards, fx.DroppedJobs)
	}
	if a.MayRead(id, evilHub.ID) {
		t.Error("the manager may read results")
	}
}

// A manager that lacks the job's files refuses a pilot for long. The launcher can use that pilot at once.
func TestRefusalOfManagerDoesNotBindLauncher(t *testing.T) {
	a := session.join(t, pilotA, hubH, launcher)
	now := mono.At(2 * time.Second)
	a.Receive(now, hubH.ID, advertOf(hubH, "J", mandateFor(hubH, launcher, program, 60)))
	a.Receive(now, hubH.ID, &wire.Refuse{Job: jobID("J"), Epoch: 1, Seq: 1, Backoff: time.Hour})
	if to := claims(a.Ready()); !slices.Equal(to, []wire.NodeID{hubH.ID}) {
		t.Fatalf("the pilot sent claims to %v, want the manager", to)
	}

	a.Receive(now.Add(time.Second), hubH.ID, beatOf(launcher, nil))
	if to := claims(a.Ready()); !slices.Equal(to, []wire.NodeID{launcher.ID}) {
		t.Errorf("the pilot sent claims to %v, want the launcher", to)
	}
}
