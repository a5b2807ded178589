package core_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

var rogueGuest = wire.Peer{ID: nodeID("G"), Role: wire.RolePilot, Site: wire.GuestSite(1), Offer: wire.Offer{Slots: 4096, Cores: 4096}}

// An inviter is a launcher with one job, and with links to a hostile guest and to a pilot of the user.
type inviter struct {
	*core.Node
	now   mono.Instant
	seq   uint64
	ended bool
}

func newInviter(t *testing.T, spec job.Spec) *inviter {
	t.Helper()
	cfg := core.Config{Config: member.Config{ID: launcher.ID, Role: wire.RoleLauncher}}
	l := &inviter{Node: linkedNode(t, cfg, rogueGuest, pilotA), now: mono.At(2 * time.Second)}
	spec.ID = jobID("J")
	spec.Program.Argv = []string{"app"}
	if spec.Sweep != nil {
		spec.Program.Table = "tasks"
	}
	if err := l.Submit(l.now, spec); err != nil {
		t.Fatal(err)
	}
	l.Ready()
	return l
}

func (l *inviter) effects() core.Effects {
	fx := l.Ready()
	for _, e := range fx.Events {
		_, ended := e.(core.JobEnded)
		l.ended = l.ended || ended
	}
	return fx
}

func (l *inviter) receive(from wire.Peer, m wire.Message) core.Effects {
	l.Receive(l.now, from.ID, m)
	return l.effects()
}

// wait advances the time, and returns the messages that the launcher has sent.
func (l *inviter) wait(d time.Duration) (sends []core.Send) {
	for end := l.now.Add(d); l.now < end; {
		l.now = min(end, max(l.Next(), l.now+1))
		l.Tick(l.now)
		sends = append(sends, l.effects().Sends...)
	}
	return sends
}

// claim offers slots, and returns the workers that the pilot gets.
func (l *inviter) claim(from wire.Peer, workers uint32) (got []wire.Attempt) {
	l.seq++
	for _, g := range sentTo[*wire.Grant](l.receive(from, &wire.Claim{Job: jobID("J"), Epoch: 1, Seq: l.seq, Workers: workers}).Sends, from) {
		got = append(got, g.Workers...)
	}
	return got
}

// end reports that workers have run and ended.
func (l *inviter) end(from wire.Peer, workers []wire.Attempt, result wire.Result) {
	for _, a := range workers {
		l.seq++
		list := []wire.Status{{Attempt: a, State: wire.WorkerRunning}, {Attempt: a, State: wire.WorkerExited, Result: &result}}
		l.receive(from, &wire.Report{Job: jobID("J"), Epoch: 1, Seq: l.seq, Workers: list})
	}
}

// sentTo returns the messages of type M that are addressed to a peer.
func sentTo[M wire.Message](sends []core.Send, to wire.Peer) (list []M) {
	for _, s := range sends {
		if m, ok := s.Msg.(M); ok && s.To == to.ID {
			list = append(list, m)
		}
	}
	return list
}

var forGuests = wire.Requirements{Guests: true}

// A launcher that takes over a sweep accepts results from any site, but a guest gets the same answers as for
// a job that does not exist.
func TestJobWithoutGuestsIgnoresGuest(t *testing.T) {
	l := newInviter(t, job.Spec{Want: 2, Epoch: 2, Beat: time.Second, Sweep: &sweep.Spec{Tasks: 2}})
	done := wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}}
	id := jobID("J")
	for _, m := range []wire.Message{
		&wire.Claim{Job: id, Seq: 1, Workers: 1},
		&wire.Report{Job: id, Seq: 1, Workers: []wire.Status{{Attempt: wire.Attempt{Attempt: 1}, State: wire.WorkerRunning}}},
		&wire.Rejoin{Job: id, Life: 1, Last: 1, Workers: 1},
		&wire.TaskReport{Job: id, Life: 1, Term: 2, Bundles: []wire.Bundle{done}},
	} {
		fx := l.receive(rogueGuest, m)
		want := []core.Send{{To: rogueGuest.ID, Msg: &wire.Closed{Job: id, Primary: launcher.ID}}}
		if !reflect.DeepEqual(fx.Sends, want) || len(fx.Events) > 0 {
			t.Errorf("a %T caused the messages %+v and the events %+v, want only a Closed message", m, fx.Sends, fx.Events)
		}
	}
	if l.MayRead(id, rogueGuest.ID) {
		t.Error("the guest may read the job's files")
	}
	if ads := sentTo[*wire.Advert](l.wait(time.Minute), rogueGuest); len(ads) > 0 || l.ended {
		t.Errorf("the guest got %d adverts, and the job has ended: %v", len(ads), l.ended)
	}
}

// A hub gives a guest only the adverts of jobs that allow guests. It tells the guest nothing about other
// nodes, and tells other nodes nothing that the guest has said.
func TestHubIsolatesGuest(t *testing.T) {
	all := append(slices.Clone(session), rogueGuest)
	h := all.join(t, hubH, launcher, hubI, pilotA, rogueGuest)
	now := mono.At(2 * time.Second)
	open := &wire.Advert{Job: jobID("K"), Epoch: 1, Seq: 1, Primary: launcher.ID, Open: 1, Lease: time.Hour, Needs: forGuests}
	sign(launcher, open, &open.Author)
	h.Receive(now, launcher.ID, open)
	h.Receive(now, launcher.ID, advertOf(launcher, "J", nil))

	links := &wire.LinkState{Origin: rogueGuest.ID, Role: wire.RolePilot, Site: rogueGuest.Site, Seq: 1, Links: []wire.HubLink{{ID: hubH.ID}}}
	links.Signature = fakeSigner{}.of(rogueGuest.ID, links.AppendSigned(nil))
	for _, m := range []wire.Message{
		&wire.Hello{Version: wire.ProtocolVersion, Offer: rogueGuest.Offer, Platform: "linux/amd64", Hubs: []wire.NodeID{hubH.ID}},
		&wire.Free{Seq: 1, Slots: 4096},
		&wire.Find{Seq: 1},
		&wire.LinkStates{States: []*wire.LinkState{links}},
		&wire.Datagram{Src: rogueGuest.ID, Dst: pilotA.ID, Hops: 2, Body: wire.BodyOf(&wire.Probe{Seq: 1})},
		&wire.PeersChanged{Down: []wire.NodeID{pilotA.ID}},
		&wire.Remains{Node: rogueGuest.ID, Dir: "/"},
	} {
		h.Receive(now, rogueGuest.ID, m)
	}
	var sends []core.Send
	for ; now < mono.At(30*time.Second); now = max(h.Next(), now+1) {
		for _, p := range []wire.Peer{launcher, hubI, pilotA, rogueGuest} {
			h.Receive(now, p.ID, &wire.Pong{})
		}
		h.Tick(now)
		fx := h.Ready()
		sends = append(sends, fx.Sends...)
		if gone := down(fx); len(gone) > 0 {
			t.Fatalf("the hub has removed %v", gone)
		}
	}
	var ads []*wire.Advert
	for _, m := range sentTo[wire.Message](sends, rogueGuest) {
		switch m := m.(type) {
		case *wire.Advert:
			ads = append(ads, m)
		case *wire.Welcome:
			ads = append(ads, m.Adverts...)
		case *wire.Ping:
		default:
			t.Errorf("the guest got a %T", m)
		}
	}
	if !slices.Equal(ads, []*wire.Advert{open, open}) {
		t.Errorf("the guest got the adverts %+v, want that of job K by itself and in a Welcome message", ads)
	}
	for _, m := range sentTo[*wire.Tables](sends, launcher) {
		if classes := m.Rows[0].Table.Classes; len(classes) > 0 {
			t.Errorf("the hub counts the guest's slots: %+v", classes)
		}
	}
	fromGuest := func(d *wire.Datagram) bool { return d.Src == rogueGuest.ID }
	if slices.ContainsFunc(sentTo[*wire.Datagram](sends, pilotA), fromGuest) || len(sentTo[*wire.Remains](sends, launcher)) > 0 {
		t.Error("the hub has forwarded a message of the guest")
	}
}

func TestGuestNameIsPlain(t *testing.T) {
	l := newInviter(t, job.Spec{Want: 1})
	l.receive(rogueGuest, &wire.Hello{Version: wire.ProtocolVersion, Name: "=\x1b[2Jpc.lab\nzorilla: ok", Platform: "linux/\u202eamd64", Job: "7", Start: 1})
	want := wire.Peer{ID: rogueGuest.ID, Role: wire.RolePilot, Site: rogueGuest.Site, Name: "2Jpc.lab-zorilla--ok", Platform: "linux/-amd64"}
	if got := l.Describe(rogueGuest.ID); got != want {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func TestGuestIsNoManager(t *testing.T) {
	terms := func(string) job.Terms { return job.Terms{Lease: time.Hour, Shared: true} }
	l := newInviter(t, job.Spec{Want: 4, Needs: forGuests, Managers: terms, Sweep: &sweep.Spec{Tasks: 100}})
	for _, p := range []wire.Peer{rogueGuest, pilotA} {
		running := wire.Status{Attempt: l.claim(p, 1)[0], State: wire.WorkerRunning}
		l.receive(p, &wire.Report{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: []wire.Status{running}})
	}
	sends := l.wait(20 * time.Second)
	guest := sentTo[*wire.Appointment](sends, rogueGuest)
	own := sentTo[*wire.Appointment](sends, pilotA)
	if len(guest) > 0 || len(own) == 0 {
		t.Errorf("the guest got %d appointments and the user's pilot %d, want them only for the user's pilot", len(guest), len(own))
	}
}

// A guest gets a limited number of workers at a time, and a limited number in all if it ends them at once.
func TestGuestWorkersAreBounded(t *testing.T) {
	l := newInviter(t, job.Spec{Want: 1000, Min: 1, Needs: forGuests})
	var workers []wire.Attempt
	for range 20 {
		workers = append(workers, l.claim(rogueGuest, wire.MaxWorkers)...)
	}
	if len(workers) != job.MaxGuestWorkers {
		t.Fatalf("the guest got %d workers, want %d", len(workers), job.MaxGuestWorkers)
	}
	starts := 0
	for range 50 {
		starts += len(workers)
		l.end(rogueGuest, workers, wire.Result{Exit: wire.Exit{Reason: wire.ExitDrained}})
		workers = l.claim(rogueGuest, wire.MaxWorkers)
	}
	if starts != 4*job.MaxGuestWorkers {
		t.Errorf("the guest started %d workers in no time, want %d", starts, 4*job.MaxGuestWorkers)
	}
	l.wait(20 * time.Second)
	if n := len(l.claim(rogueGuest, wire.MaxWorkers)); n != 20 {
		t.Errorf("the guest got %d workers after 20 seconds, want 20", n)
	}
}

// A guest at which workers do not start, or get lost, is excluded from the job, also as a new node. The job
// waits for the user's own sites.
func TestGuestCannotEndJob(t *testing.T) {
	for name, result := range map[string]wire.Result{
		"unfit":  {Exit: wire.Exit{Reason: wire.ExitStartFailed}, Unfit: wire.UnfitSite},
		"losses": {Exit: wire.Exit{Reason: wire.ExitLost}},
	} {
		l := newInviter(t, job.Spec{Want: 1, Needs: forGuests})
		node := rogueGuest
		for i := range 2 * job.MaxFails {
			l.end(node, l.claim(node, 1), result)
			node.ID = nodeID(fmt.Sprint("G", i))
			l.LinkUp(l.now, node)
		}
		if n := len(l.claim(node, 1)); n > 0 {
			t.Errorf("%s: the guest still gets workers", name)
		}
		l.wait(time.Minute)
		if n := len(l.claim(pilotA, 1)); n != 1 || l.ended {
			t.Errorf("%s: the user's pilot got %d workers, and the job has ended: %v", name, n, l.ended)
		}
	}
}

// Guests cannot take the last rank of a sweep while the user's own sites can run it.
func TestGuestLeavesOneRank(t *testing.T) {
	for own, want := range map[bool]int{true: 3, false: 4} {
		l := newInviter(t, job.Spec{Want: 4, Needs: forGuests, Sweep: &sweep.Spec{Tasks: 100}})
		l.SetOwnSites(l.now, jobID("J"), own)
		if got := len(l.claim(rogueGuest, 4)) + len(l.claim(rogueGuest, 4)); got != want {
			t.Errorf("with own sites: %v, the guest got %d workers, want %d", own, got, want)
		}
	}
}

// A guest that has all tasks of a sweep cannot stall it: the launcher asks for another worker, and gives it
// one of those tasks.
func TestOverdueTaskGetsWorker(t *testing.T) {
	l := newInviter(t, job.Spec{Want: 3, Needs: forGuests, Sweep: &sweep.Spec{Tasks: 2, OwnSites: true}})
	workers := l.claim(rogueGuest, 4)
	if len(workers) != 2 || len(l.claim(pilotA, 1)) != 0 {
		t.Fatalf("the guest got %d workers, want one for each task", len(workers))
	}
	for range 10 {
		for _, a := range workers {
			l.receive(rogueGuest, &wire.Report{Job: jobID("J"), Epoch: 1, Workers: []wire.Status{{Attempt: a, State: wire.WorkerRunning}}})
		}
		l.wait(10 * time.Second)
	}
	if n := len(l.claim(rogueGuest, 1)); n > 0 {
		t.Error("the guest got the worker for the backup")
	}
	fx := l.receive(pilotA, &wire.Claim{Job: jobID("J"), Epoch: 1, Seq: l.seq, Workers: 1})
	if tasks := sentTo[*wire.Tasks](fx.Sends, pilotA); len(tasks) != 1 || tasks[0].Batches[0].Attempt != 2 {
		t.Errorf("the user's pilot got %+v, want the second attempt of a task", tasks)
	}
}

// All sites see the advert of a job that is limited to one of them, so a hostile pilot can answer it.
func TestExcludedSiteGetsNoFiles(t *testing.T) {
	for site, want := range map[string]bool{pilotA.Site: true, "elsewhere": false} {
		for _, m := range []wire.Message{
			&wire.Claim{Job: jobID("J"), Epoch: 1, Seq: 1, Workers: 1},
			&wire.Rejoin{Job: jobID("J"), Life: 1, Workers: 1},
		} {
			needs := wire.Requirements{Sites: []string{site}}
			l := newInviter(t, job.Spec{Want: 1, Needs: needs, Beat: time.Second, Sweep: &sweep.Spec{Tasks: 2}})

			l.receive(pilotA, m)
			if got := l.MayRead(jobID("J"), pilotA.ID); got != want {
				t.Errorf("job at site %s: after a %T from site %s, MayRead = %t, want %t", site, m, pilotA.Site, got, want)
			}
		}
	}
}

// After a take-over, a launcher must still ignore the sites at which the job may not run.
func TestExcludedSiteAfterTakeOver(t *testing.T) {
	id := jobID("J")
	for site, want := range map[string]bool{pilotA.Site: true, "elsewhere": false} {
		spec := job.Spec{Want: 1, Epoch: 2, Needs: wire.Requirements{Sites: []string{site}}, Beat: time.Second}

		tasks := spec
		tasks.Sweep = &sweep.Spec{Tasks: 2}
		l := newInviter(t, tasks)
		done := wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}}
		report := &wire.TaskReport{Job: id, Life: 1, Bundles: []wire.Bundle{done}}
		for _, m := range sentTo[*wire.Rejoined](l.receive(pilotA, &wire.Rejoin{Job: id, Life: 1, Last: 1}).Sends, pilotA) {
			report.Term = m.Term
		}
		if got := len(l.receive(pilotA, report).Events) > 0; got != want {
			t.Errorf("sweep at site %s: accepted a result from site %s: %t, want %t", site, pilotA.Site, got, want)
		}

		gang := spec
		gang.Earlier = &job.Earlier{Sites: []string{pilotA.Site, "elsewhere"}}
		l = newInviter(t, gang)
		worker := wire.Status{Attempt: wire.Attempt{Attempt: 2}, State: wire.WorkerRunning}
		worker.Origin.Generation = wire.Generation{Start: 9, Round: 9}
		l.receive(pilotA, &wire.Report{Job: id, Epoch: 2, Seq: 1, Workers: []wire.Status{worker}})
		if got := l.MayRead(id, pilotA.ID); got != want {
			t.Errorf("gang at site %s: site %s may read the inputs: %t, want %t", site, pilotA.Site, got, want)
		}
	}
}

// A site with a mandate can report a newer attempt of a worker, unless that worker's results have been delivered. A
// guest never can.
func TestNewerAttemptAfterTakeOver(t *testing.T) {
	for name, tt := range map[string]struct {
		from    wire.Peer
		earlier job.Change
		want    bool
	}{
		"running worker":   {pilotA, job.Running, true},
		"delivered worker": {pilotA, job.Done, false},
		"guest":            {rogueGuest, job.Running, false},
	} {
		first := job.EarlierWorker{Attempt: wire.Attempt{Attempt: 1}, Change: tt.earlier, Exit: wire.Exit{Reason: wire.ExitProgram}}
		spec := job.Spec{Want: 2, Epoch: 2, Beat: time.Second, Needs: wire.Requirements{Guests: true}}
		spec.Earlier = &job.Earlier{Sites: []string{pilotA.Site}, Workers: []job.EarlierWorker{first}}
		l := newInviter(t, spec)

		newer := wire.Status{Attempt: wire.Attempt{Attempt: 99}, State: wire.WorkerRunning}
		newer.Origin.Generation = wire.Generation{Start: 9, Round: 9}
		l.receive(tt.from, &wire.Report{Job: jobID("J"), Epoch: 2, Seq: 1, Workers: []wire.Status{newer}})
		if got := l.Runs(jobID("J"), tt.from.ID, newer.Attempt); got != tt.want {
			t.Errorf("%s: the newer attempt counts: %t, want %t", name, got, tt.want)
		}
	}
}
