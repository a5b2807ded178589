package core_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// original lists the defects of the first Zorilla (Drost et al., "Zorilla: a peer-to-peer middleware for
// real-world distributed systems", 2011, and its code of that time). Each defect comes with the tests that
// show that it is absent here, as folder and test name.
var original = []struct {
	wrong string
	tests []string
}{
	// Flood scheduling.
	{"a search never gets beyond the neighbours, however often it is repeated", []string{"overlay/flood TestSearchFloodsWithoutEnoughSlots", "overlay/flood TestSearchRoundsAreBounded"}},
	{"a search takes the nodes that answer first instead of the nearest ones", []string{"overlay/flood TestSearchAsksNearbyHubs", "overlay/flood TestChoose", "pilot/sim TestNearAtFortySites"}},
	{"an advert lacks the job's requirements, so every node answers", []string{"overlay/flood TestFit", "pilot/core TestScenarios"}},
	{"an advert is handled and forwarded again each time that it arrives", []string{"overlay/flood TestSeen", "pilot/core TestAdvertFlood"}},
	{"the number of messages of a search grows exponentially with its radius", []string{"pilot/sim TestGang", "pilot/sim TestGangNumbers"}},
	{"adverts are blocked by other adverts and by dead nodes", []string{"overlay/transport TestQueueOverflow", "overlay/transport TestStalledReader"}},
	{"any number of nodes may register for a job", []string{"pilot/core/job TestSurplusClaimsAreRefused", "overlay/flood TestBoardBounds"}},
	{"a node that has finished its workers ignores the job's later adverts", []string{"pilot/core TestConsecutiveJobsLeaveNoState"}},
	{"a job that has ended is remembered for ever", []string{"pilot/core TestConsecutiveJobsLeaveNoState", "overlay/flood TestBoardBounds"}},
	{"slots go to the first job that asks, regardless of other waiting jobs", []string{"overlay/flood TestOlderJobWoundsYoungerClaims", "pilot/sim TestGangs"}},
	{"the workers of a gang are chosen in hash order instead of by distance", []string{"pilot/core/job TestSurplusClaimsAreRefused", "overlay/flood TestChoose"}},
	{"slot reservations never expire", []string{"overlay/flood TestClaimLifeCycle", "pilot/core/job TestGangWait"}},
	{"unused slot reservations are not released", []string{"overlay/flood TestSlotsAddUp", "pilot/core/job TestGangWait"}},
	{"gangs that want the same slots block each other", []string{"pilot/sim TestGangs", "pilot/core/job TestOlderJobTakesHeldSlots"}},
	{"any node can shut down the whole network", []string{"pilot/core TestPilotCannotEndSessionOrJob", "overlay/member TestFalseDeathReport"}},
	{"any node can cancel a job", []string{"pilot/core TestPilotCannotEndSessionOrJob"}},
	{"a dead peer stops the gossip for half a minute", []string{"overlay/gossip TestFallback", "overlay/gossip TestHalfOfNodesDie"}},

	// Other defects.
	{"peers are not authenticated", []string{"overlay/transport TestHostileConnections", "overlay/transport TestForgedCertificates", "overlay/ca TestJoinRefused", "launcher/e2e/hosts TestStrangers"}},
	{"SSH host keys are not checked", []string{"backends/ssh TestKnownHosts"}},
	{"any data from a peer is deserialized into objects", []string{"overlay/wire FuzzDecode", "overlay/wire TestRefused"}},
	{"the whole job is lost as soon as the submitting node is gone", []string{"pilot/daemon TestLauncherGone", "launcher/e2e/faults TestCutWithinLease"}},
	{"the submitting node never removes jobs from its list", []string{"pilot/core TestConsecutiveJobsLeaveNoState"}},
	{"inputs are fetched before there is a slot", []string{"pilot/core TestFetchesWhenGranted"}},
	{"an interrupted transfer restarts from the beginning", []string{"staging TestFetchResumes"}},
	{"the exit status of a job is always 0", []string{"pilot/core/job TestExitStatus", "pilot/daemon TestExitStatus"}},
	{"a node that was declared dead and returns breaks its own workers or the job", []string{"pilot/core/job TestPilotDeclaredDeadReturns", "pilot/core/job TestOldAttempt"}},
	{"a killed worker counts as the program's failure, and ends the job", []string{"pilot/core/job TestExitStatus", "pilot/core/job TestRepeatedLossesEndJob", "launcher/e2e/faults TestWorkerKilled"}},
	{"a machine runs only one worker, and resource use is not added up", []string{"overlay/flood TestPerWorker", "overlay/flood TestSlotsAddUp"}},
	{"detecting a dead node takes minutes, and replacing it takes minutes more", []string{"overlay/member TestDeathReachesOtherSites", "pilot/core/job TestManyDeaths", "launcher/internal/world TestPilotKilled"}},
	{"all workers write to one file", []string{"launcher/record TestOut", "staging/spool TestOutput"}},
	{"there is no standard input", []string{"pilot/process TestStdin"}},
	{"the name of the network is not checked", []string{"overlay/transport TestHostileConnections"}},
	{"the run time limit is not enforced", []string{"pilot/daemon TestWalltime"}},
	{"nodes are started by hand, and keep running after the job has ended", []string{"launcher/e2e/hosts TestOneSSHHost", "pilot/daemon TestToldToEnd", "pilot/daemon TestLease"}},
	{"nodes of a different build are not tolerated", []string{"pilot/core TestOtherVersion"}},
	{"Java must have the same path as on the head node", []string{"launcher/e2e/hosts TestJar"}},
}

// TestOriginal checks that every test named in original exists.
func TestOriginal(t *testing.T) {
	root := filepath.Join("..", "..")
	source := make(map[string]string)
	for _, o := range original {
		for _, name := range o.tests {
			dir, test, ok := strings.Cut(name, " ")
			if _, read := source[dir]; !read {
				files, err := filepath.Glob(filepath.Join(root, filepath.FromSlash(dir), "*_test.go"))
				if err != nil {
					t.Fatal(err)
				}
				var all strings.Builder
				for _, f := range files {
					b, err := os.ReadFile(f)
					if err != nil {
						t.Fatal(err)
					}
					all.Write(b)
				}
				source[dir] = all.String()
			}
			if !ok || !strings.Contains(source[dir], "\nfunc "+test+"(") {
				t.Errorf("%s: there is no test %q", o.wrong, name)
			}
		}
	}
}

// pump advances time up to until and delivers the nodes' messages. Workers exit successfully as soon as
// they start. It returns the accumulated effects of each node.
func pump(now *mono.Instant, until mono.Instant, nodes map[wire.NodeID]*core.Node) (all map[wire.NodeID]core.Effects) {
	all = make(map[wire.NodeID]core.Effects)
	for {
		for again := true; again; {
			again = false
			for _, name := range []string{"L", "H", "A", "B"} {
				id := nodeID(name)
				n := nodes[id]
				if n == nil {
					continue
				}
				fx := n.Ready()
				sum := all[id]
				for _, s := range fx.Sends {
					if to := nodes[s.To]; to != nil {
						to.Receive(*now, id, s.Msg)
						again = true
					}
				}
				for _, s := range fx.Starts {
					n.Started(*now, s.Key, 100, wire.Sandbox{})
					n.Exited(*now, s.Key, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}})
					again = true
				}
				for _, c := range fx.Collects {
					n.Collected(*now, c.Node, c.ID(), "")
					again = true
				}
				sum.Sends = append(sum.Sends, fx.Sends...)
				sum.Events = append(sum.Events, fx.Events...)
				sum.Starts = append(sum.Starts, fx.Starts...)
				sum.Fetches = append(sum.Fetches, fx.Fetches...)
				sum.Kills = append(sum.Kills, fx.Kills...)
				if fx.Clean {
					n.Cleaned(*now, "", "")
					again = true
				}
				if fx.Leave != nil {
					sum.Leave = fx.Leave
				}
				all[id] = sum
			}
		}
		next := until
		for _, n := range nodes {
			next = min(next, n.Next())
		}
		*now = max(*now, next)
		if *now >= until {
			return all
		}
		for _, name := range []string{"L", "H", "A", "B"} {
			if n := nodes[nodeID(name)]; n != nil {
				n.Tick(*now)
			}
		}
	}
}

// fullMesh returns nodes that all have links to each other.
func fullMesh(now mono.Instant, peers ...wire.Peer) map[wire.NodeID]*core.Node {
	nodes := make(map[wire.NodeID]*core.Node)
	for _, p := range peers {
		nodes[p.ID] = newNode(core.Config{Config: member.Config{ID: p.ID, Role: p.Role, Site: p.Site, Offer: p.Offer, Platform: "linux/amd64"}, Idle: core.Forever}, now)
	}
	for _, p := range peers {
		for _, q := range peers {
			if p.ID != q.ID {
				nodes[p.ID].LinkUp(now, q)
			}
		}
	}
	return nodes
}

var launcherL = wire.Peer{ID: nodeID("L"), Role: wire.RoleLauncher}

// More than MaxJobs jobs run one after another on the same pilot, and leave no state behind.
func TestConsecutiveJobsLeaveNoState(t *testing.T) {
	now := mono.At(time.Second)
	nodes := fullMesh(now, launcherL, hubH, pilotA)
	l := nodes[launcherL.ID]
	a := nodes[pilotA.ID]
	pump(&now, now.Add(time.Second), nodes)
	for i := range core.MaxJobs + 10 {
		spec := job.Spec{ID: jobNumber(i), Want: 3, Program: wire.Program{Argv: []string{"app"}}, Min: 1} // the pilot has two slots, so the third worker starts later
		if err := l.Submit(now, spec); err != nil {
			t.Fatalf("job %d: %v", i, err)
		}
		end := false
		started := 0
		for limit := now.Add(time.Minute).Elapsed(); !end && now < mono.At(limit); {
			all := pump(&now, now.Add(500*time.Millisecond), nodes)
			started += len(all[pilotA.ID].Starts)
			for _, e := range all[launcherL.ID].Events {
				if x, ok := e.(core.JobEnded); ok && x.Outcome == job.OK {
					end = true
				}
			}
		}
		if !end || started != 3 {
			t.Fatalf("job %d: ended %t, %d workers started on the pilot", i, end, started)
		}
	}
	pump(&now, now.Add(time.Minute), nodes)
	for name, n := range map[string]*core.Node{"launcher": l, "hub": nodes[hubH.ID], "pilot": a} {
		if st := n.Stats(now); st.Jobs != 0 || st.Workers != 0 || st.Leads != 0 || st.Committed != 0 || st.Held != 0 {
			t.Errorf("%s: %+v; want nothing left of any job", name, st)
		}
	}
}

// A hostile pilot orders nodes to leave, declares them dead and closes their jobs. The hub and the other
// pilot each report it once, and no node or worker ends.
func TestPilotCannotEndSessionOrJob(t *testing.T) {
	now := mono.At(time.Second)
	nodes := fullMesh(now, launcherL, hubH, pilotA, pilotB)
	pump(&now, now.Add(time.Second), nodes)
	id := jobID("J")
	l := nodes[launcherL.ID]
	h := nodes[hubH.ID]
	a := nodes[pilotA.ID]
	delete(nodes, pilotB.ID) // from now on the test sends this pilot's messages
	program := wire.Program{Argv: []string{"app"}, Root: wire.Digest{1}}
	if err := l.Submit(now, job.Spec{ID: id, Want: 2, Program: program}); err != nil {
		t.Fatal(err)
	}
	if all := pump(&now, now.Add(2*time.Second), nodes); len(all[pilotA.ID].Fetches) == 0 {
		t.Fatal("the job did not start")
	}
	notice := &wire.Notice{Origin: pilotB.ID, Seq: 1, Dead: []wire.NodeID{pilotA.ID, hubH.ID, launcherL.ID}}
	sign(pilotB, notice, &notice.Author)
	blamed := make(map[*core.Node]int)
	for range 3 {
		for _, m := range []wire.Message{
			&wire.Retire{Reason: wire.Reason{Code: wire.ReasonRunOver}},
			notice,
			&wire.PeersChanged{Down: []wire.NodeID{pilotA.ID, hubH.ID, launcherL.ID}},
			&wire.Closed{Job: id, Epoch: 1},
			&wire.Stop{Job: id, Epoch: 1, Now: true, Workers: []wire.Attempt{{Rank: 0, Attempt: 1}, {Rank: 1, Attempt: 1}}},
			&wire.Release{Job: id, Epoch: 1, Seq: 1, All: true},
			&wire.Refuse{Job: id, Epoch: 1, Seq: 1},
		} {
			for _, n := range []*core.Node{l, h, a} {
				n.Receive(now, pilotB.ID, m)
			}
		}
		all := pump(&now, now.Add(5*time.Second), nodes)
		for p, n := range map[wire.NodeID]*core.Node{launcherL.ID: l, hubH.ID: h, pilotA.ID: a} {
			blamed[n] += blames(all[p])
			if all[p].Leave != nil || len(all[p].Kills) > 0 {
				t.Fatalf("node %s: leave %v, kills %v; want neither", p.Short(), all[p].Leave, all[p].Kills)
			}
		}
	}
	if blamed[h] != 1 || blamed[a] != 1 {
		t.Errorf("the hostile pilot was reported %d times by the hub and %d times by the other pilot, want once each", blamed[h], blamed[a])
	}
	a.Fetched(now, id, wire.Digest{1}, "")
	ended := false
	for range 20 {
		for _, e := range pump(&now, now.Add(time.Second), nodes)[launcherL.ID].Events {
			if x, ok := e.(core.JobEnded); ok {
				ended = x.Outcome == job.OK
			}
		}
	}
	if !ended {
		c, ok := l.Job(id)
		t.Errorf("the job did not succeed: counts %+v, still known: %t", c, ok)
	}
}

// A pilot fetches no files before it is granted a worker.
func TestFetchesWhenGranted(t *testing.T) {
	a := linkedNode(t, core.Config{Config: member.Config{ID: pilotA.ID, Role: wire.RolePilot, Site: "s", Offer: pilotA.Offer, Platform: "linux/amd64"}, Idle: core.Forever}, hubH, launcherL)
	now := mono.At(2 * time.Second)
	id := jobID("J")
	a.Receive(now, hubH.ID, signed(&wire.Advert{Job: id, Epoch: 1, Seq: 1, Primary: launcherL.ID, Open: 1, Lease: time.Minute}))
	fx := a.Ready()
	var claim *wire.Claim
	for _, s := range fx.Sends {
		if m, ok := s.Msg.(*wire.Claim); ok {
			claim = m
		}
	}
	if claim == nil {
		t.Fatal("the pilot sent no claim")
	}
	a.Receive(now, launcherL.ID, &wire.Hold{Job: id, Epoch: 1, Seq: claim.Seq, Workers: 1, TTL: time.Minute})
	if held := a.Ready(); len(fx.Fetches)+len(held.Fetches) > 0 {
		t.Error("the pilot fetched files before it had a grant")
	}
	a.Receive(now, launcherL.ID, &wire.Grant{Job: id, Epoch: 1, Seq: claim.Seq, Lease: time.Minute, Size: 1,
		Program: wire.Program{Argv: []string{"app"}, Root: wire.Digest{1}}, Workers: []wire.Attempt{{Rank: 0, Attempt: 1}}})
	if fx := a.Ready(); len(fx.Fetches) != 1 || len(fx.Starts) != 0 {
		t.Errorf("%d fetches and %d starts, want one fetch and no start yet", len(fx.Fetches), len(fx.Starts))
	}
}

// A node with another protocol version is not welcomed, and does not affect the other nodes.
func TestOtherVersion(t *testing.T) {
	l := newNode(core.Config{Config: member.Config{ID: launcherL.ID, Role: wire.RoleLauncher}}, mono.At(time.Second))
	now := mono.At(time.Second)
	for _, p := range []wire.Peer{pilotA, pilotB} {
		l.LinkUp(now, p)
		version := uint16(wire.ProtocolVersion)
		if p.ID == pilotB.ID {
			version++
		}
		l.Receive(now, p.ID, &wire.Hello{Version: version, Offer: p.Offer, Platform: "linux/amd64"})
	}
	fx := l.Ready()
	welcome := make(map[wire.NodeID]bool)
	for _, s := range fx.Sends {
		if _, ok := s.Msg.(*wire.Welcome); ok {
			welcome[s.To] = true
		}
	}
	if !welcome[pilotA.ID] || welcome[pilotB.ID] {
		t.Errorf("welcomed %v, want only the pilot with the same version", welcome)
	}
}
