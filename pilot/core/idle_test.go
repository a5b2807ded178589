package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A billing describes what a host costs while its pilot runs.
type billing struct {
	batchJob string // ID of the pilot's batch job, if it has one
	rented   bool
	host     string // the host name of the hub and of its pilot; empty if they have different hosts
	holds    bool   // see core.Config.Holds
	shared   bool   // see core.Config.HasSharedDir

	resultsWait time.Duration // see core.Config.ResultsWait
}

var (
	freeHost = billing{}
	batchJob = billing{batchJob: "7"}
	instance = billing{rented: true}

	hubInstance = billing{rented: true, host: "i-1"}
)

// billedNode is like [members.join] for a node at a site with the given billing.
func billedNode(t *testing.T, p wire.Peer, b billing, peers ...wire.Peer) *core.Node {
	cfg := member.Config{ID: p.ID, Role: p.Role, Site: p.Site, Offer: p.Offer, Platform: "linux/amd64", Verify: session}
	if p.Role == wire.RolePilot {
		cfg.Job = b.batchJob
	}
	cfg.Name = b.host
	return linkedNode(t, core.Config{Config: cfg, Idle: core.Forever, Rented: b.rented, Holds: b.holds, HasSharedDir: b.shared, ResultsWait: b.resultsWait}, peers...)
}

// While the launcher is away, a hub asks the pilots that cost something to leave when they have had no work for long.
func TestHubReleasesIdlePilots(t *testing.T) {
	const (
		gangWait = time.Minute
		never    = time.Duration(0)
		delay    = 30 * time.Second // for the hub to notice the launcher's absence, and for its next check
	)
	for name, tt := range map[string]struct {
		billing
		gang          bool
		busy          bool
		launcherStays bool
		atOtherSite   bool
		want          mono.Instant
	}{
		"instance":                {billing: instance, want: mono.At(job.DefaultGangWait)},
		"batch job":               {billing: batchJob, want: mono.At(job.DefaultGangWait)},
		"instance of a gang":      {billing: instance, gang: true, want: mono.At(gangWait)},
		"free host":               {billing: freeHost, want: mono.At(never)},
		"the hub's own instance":  {billing: hubInstance, want: mono.At(never)},
		"busy instance":           {billing: instance, busy: true, want: mono.At(never)},
		"the launcher is present": {billing: instance, launcherStays: true, want: mono.At(never)},
		"pilot of another site":   {billing: instance, atOtherSite: true, want: mono.At(never)},
	} {
		t.Run(name, func(t *testing.T) {
			pilot := pilotA
			if tt.atOtherSite {
				pilot = evil
			}
			hello := &wire.Hello{Version: wire.ProtocolVersion, Offer: pilot.Offer, Platform: "linux/amd64", Hubs: []wire.NodeID{hubH.ID}, Job: tt.batchJob, Name: tt.host}
			h := billedNode(t, hubH, tt.billing, launcher)
			h.LinkUp(mono.At(time.Second), pilot)

			appointment := &wire.Appointment{Program: sweepProgram, Lease: time.Hour, Beat: time.Second, Place: 1}
			if tt.gang {
				appointment.Program = program
				appointment.Gang = &wire.GangTerms{Min: 2, Wait: gangWait, MayStart: true, Leaders: []wire.NodeID{hubH.ID}}
			} else {
				appointment.Tasks = 9
				appointment.Partition = wire.TaskSetOf([]wire.Range{{Count: 9}})
			}
			appointment.Mandate = *mandateFor(hubH, launcher, appointment.Program, 3600)
			h.Receive(mono.At(2*time.Second), launcher.ID, appointment)
			if tt.gang {
				h.Receive(mono.At(2*time.Second), launcher.ID, &wire.Ranks{Job: jobID("J"), Ranks: make([]wire.Rank, 2)})
			}

			released := mono.At(never)
			for now := mono.At(2 * time.Second); now < mono.At(2*job.DefaultGangWait) && released == mono.At(never); now = now.Add(time.Second) {
				h.Receive(now, pilot.ID, hello) // the pilot is alive
				if tt.launcherStays {
					ad := beatOf(launcher, nil)
					ad.Seq = uint64(now.Elapsed() / time.Second)
					sign(launcher, ad, &ad.Author)
					h.Receive(now, launcher.ID, ad)
				}
				if tt.busy && now == mono.At(delay) {
					h.Receive(now, pilot.ID, &wire.Claim{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: 1, TTL: time.Second})
					running := wire.Status{Attempt: wire.Attempt{Attempt: 1}, State: wire.WorkerRunning}
					h.Receive(now, pilot.ID, &wire.Report{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: []wire.Status{running}})
				}

				h.Tick(now)
				if len(sentTo[*wire.Retire](h.Ready().Sends, pilot)) > 0 {
					released = now
				}
			}

			isOnTime := tt.want <= released && released <= tt.want.Add(delay)
			if !isOnTime || (tt.want == mono.At(never) && released != mono.At(never)) {
				t.Errorf("the pilot is released after %v, want %v (0s means never)", released, tt.want)
			}
		})
	}
}

// A billed pilot for which a manager has no more work gives up the job only when the hub has its results.
func TestIdlePilotHandsOverBeforeItLeaves(t *testing.T) {
	for name, b := range map[string]billing{"instance": instance, "batch job": batchJob, "free host": freeHost} {
		t.Run(name, func(t *testing.T) {
			a := pilotWithTaskResult(t, b, 0)
			a.followHub()
			a.loseWorker()
			a.require(1, false)

			a.Handed(a.now, taskResult)
			a.wait(time.Second)
			a.require(1, b != freeHost)
		})
	}
}

// The pilot on the hub's instance keeps the job and its files, although it has no work.
func TestPilotBesideHubStays(t *testing.T) {
	for hubHost, stays := range map[string]bool{"i-1": true, "i-2": false} {
		a := billedNode(t, pilotA, hubInstance, hubH, launcher)
		id := jobID("J")
		hello := &wire.Hello{Version: wire.ProtocolVersion, Platform: "linux/amd64", Name: hubHost}
		now := mono.At(2 * time.Second)
		a.Receive(now, hubH.ID, hello)
		a.Receive(now, hubH.ID, beatOf(launcher, nil))
		a.Receive(now, launcher.ID, &wire.Grant{Job: id, Epoch: 1, Seq: 1, Lease: time.Minute, Size: 1, Workers: []wire.Attempt{{Attempt: 1}}, Program: sweepProgram})

		// The hub becomes the manager, and needs no worker.
		now = mono.At(5 * time.Second)
		a.Receive(now, hubH.ID, beatOf(hubH, mandateFor(hubH, launcher, sweepProgram, 60)))
		a.Receive(now, hubH.ID, &wire.Rejoined{Job: id, Life: rejoinIn(a.Ready()).Life, Term: 1})
		a.Exited(now, wire.Key{Job: id, Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitKilled}})
		a.Tick(now.Add(time.Second))

		if dropped := slices.Contains(a.Ready().DroppedJobs, id); dropped == stays {
			t.Errorf("with the hub on %s, the pilot on i-1 drops the job: %t, want %t", hubHost, dropped, !stays)
		}
	}
}
