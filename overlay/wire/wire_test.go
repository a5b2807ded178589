package wire_test

import (
	"bufio"
	"bytes"
	cmporder "cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const goldenFile = "testdata/golden.txt"

// addresses makes cmp compare network addresses with ==.
var addresses = cmpopts.EquateComparable(netip.Prefix{}, netip.AddrPort{})

func id(b byte) (id wire.NodeID) {
	for i := range id {
		id[i] = b
	}
	return id
}

var (
	jobID  = wire.JobID{0xaa, 0xbb, 15: 0xcc}
	digest = wire.Digest{1, 2, 3, 31: 0xff}
	peer   = wire.Peer{ID: id(7), Role: wire.RolePilot, Site: "das5", Name: "node001",
		Offer: wire.Offer{Slots: 16, Cores: 32, Memory: 64 << 30, Disk: 1 << 40, GPUs: 2}, Platform: "linux/amd64", Path: wire.PathSSH, RTT: 1500, Job: "4711_3", Part: 5, Start: 9}
	advert = wire.Advert{Job: jobID, Epoch: 1, Seq: 3, Primary: id(1), Order: 9, Open: 40,
		Needs: wire.Requirements{Cores: 2, Memory: 4 << 30, Disk: 1 << 30, GPUs: 1, Platforms: []string{"linux/amd64", "linux/arm64"}, Runtime: "jvm", Walltime: 2 * time.Hour, Exclusive: true},
		Lease: 10 * time.Minute, Hubs: []wire.NodeID{id(2)}, To: []wire.Ask{{Node: id(4), Workers: 12}, {Node: id(5), Workers: 1}}, Hops: 3, Author: &author, Mandate: &mandate, Place: 1}
	program = wire.Program{Argv: []string{"app.jar", "-x", "é"}, WorkerOptions: wire.WorkerOptions{Env: []string{"A=b", "C="}, JVM: []string{"-Xss1m"}, Outputs: []string{"*.csv"}}, Memory: 1 << 30, Walltime: 3 * time.Hour, Runtime: "jvm", Java: 17,
		Root: digest, Holders: []wire.NodeID{id(2), id(1)}, Stdin: "in/data", GPUs: 2, Times: wire.Digest{4, 5}, ArgumentsFile: "words", Table: "tasks", Packages: []wire.Layer{{Name: digest, Sites: []string{"a"}, Except: true, Env: []string{"A=b"}, Links: []wire.Link{{Path: "a", Target: "/b"}}, Needs: &needs}}, Script: &script}
	script = wire.Script{Scheduler: wire.Slurm, Name: "sim", Path: "sim.sh", SubmitHost: "laptop", Cores: 8, Processes: 4, PerHost: true, ProcessCores: 2, ProcessGPUs: 1, MemoryPerCore: 1 << 30,
		Exclusive: true, Stdout: "%j.out", Stderr: "%j.err", Join: true, Append: true, Dir: "run", Warning: wire.Warning{Signal: "USR1", Before: time.Minute, Shell: true},
		Array: wire.Array{First: 2, Last: 10, Step: 2, Count: 5}, Defaults: []string{"LR=1"}, Withheld: []string{"TOKEN"}}
	exited = wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram, Code: 3, Why: wire.Reason{Code: wire.ReasonOverMemory, Name: "n", Detail: "d", Number: 2, Total: 1, Time: time.Second}}, Root: digest, Stdout: 10, Stderr: 1 << 40, Warnings: []string{"*.csv matches nothing"}, Missing: 3, Memory: 1 << 31, CPU: time.Second, Took: time.Minute, FullWalltime: true, Requeued: true, Times: wire.Digest{4, 5}}
)

var (
	card = wire.Card{ID: id(7), Role: wire.RolePilot, Site: "das5", Hubs: []wire.NodeID{id(2), id(3)}, Offer: peer.Offer, Free: 5,
		Coordinate: []byte{1, 2, 3}, Seq: 12, Proof: []byte{4, 5}, Signature: bytes.Repeat([]byte{9}, wire.SignatureSize)}
	hint    = wire.Hint{ID: id(6), At: &wire.Locality{Site: "das4", Hubs: []wire.NodeID{id(5)}}, Coordinate: coordinate, Age: time.Minute, RTT: 30 * time.Millisecond}
	place   = &wire.Locality{Site: "das5", Hubs: []wire.NodeID{id(2), id(3)}}
	hubCard = wire.Card{ID: id(2), Role: wire.RoleHub, Seq: 1, Signature: bytes.Repeat([]byte{8}, wire.SignatureSize)}
)

var table = wire.Table{Hub: id(4), Site: "das5", Seq: 9, Pilots: 40, Coordinate: &coordinate, Author: &author,
	Classes: []wire.Class{{Offer: peer.Offer, Platform: "linux/amd64", Pilots: 3, Slots: 20, Left: 3 * time.Hour}}}

// flooded is the sample advert without recipients, as it is flooded to all nodes.
var flooded = func() wire.Advert {
	ad := advert
	ad.To = nil
	ad.Hops = 0
	return ad
}()

// samples holds one message of every kind.
var samples = []wire.Message{
	&wire.Hello{Version: 1, Offer: peer.Offer, Platform: "linux/amd64", Name: "node001", Hubs: []wire.NodeID{id(2), id(3)}, Job: "4711_3", Part: 5, Start: 9},
	&wire.Welcome{Peers: []wire.Peer{peer}, Down: []wire.NodeID{id(9)}, Adverts: []*wire.Advert{&flooded}, Quiet: time.Second, Coordinate: &coordinate},
	&wire.PeersChanged{Up: []wire.Peer{peer}, Down: []wire.NodeID{id(9)}, Why: []wire.Reason{{Code: wire.ReasonWalltime}}},
	&wire.Ping{Seq: 5, Quiet: 2 * time.Second, LauncherQuiet: 3 * time.Second, Period: 4 * time.Second},
	&wire.Pong{Seq: 5},
	&wire.Leave{Reason: wire.Reason{Code: wire.ReasonWalltime}},
	&wire.Tokens{Tokens: []wire.Token{{Name: "t1", Secret: bytes.Repeat([]byte{5}, 32), Role: wire.RolePilot, Joins: 3, TTL: time.Hour}}},
	&wire.Retire{Reason: wire.Reason{Code: wire.ReasonRunOver}},
	&wire.Expel{List: []wire.Expulsion{{Site: "guest-1", Except: wire.NodeID{1}, Serial: 2}, wire.Revocation("guest-2")}},
	&wire.RunningTasksWanted{Job: wire.JobID{1}},
	&wire.RunningTasks{Job: wire.JobID{1}, Tasks: []wire.RunningTask{{Index: 7, Attempt: 1, Elapsed: time.Second}}},
	&wire.LimitReached{Limit: wire.LimitStreams, Max: 4096},
	&wire.Remains{Node: id(7), Dir: "/tmp/zorilla-1000/s-abcdefgh", Detail: "remove archive: something is mounted there"},
	&advert,
	&wire.Claim{Job: jobID, Epoch: 1, Seq: 4, Workers: 8, TTL: 5 * time.Second, Hubs: []wire.NodeID{id(4), id(5)}},
	&wire.Hold{Job: jobID, Epoch: 1, Seq: 4, Workers: 8, TTL: time.Minute},
	&wire.Grant{Job: jobID, Epoch: 1, Seq: 4, Lease: time.Minute, Size: 40, Workers: []wire.Attempt{{Rank: 0, Attempt: 1}, {Rank: 7, Attempt: 2}}, Program: program, From: []wire.From{{}, {Root: digest, Times: wire.Digest{4, 5}, Used: time.Hour}}},
	&wire.Refuse{Job: jobID, Epoch: 1, Seq: 4, Backoff: time.Minute},
	&wire.Release{Job: jobID, Epoch: 1, Seq: 4, Reason: wire.Reason{Code: wire.ReasonOlderJob}, All: true, Ask: true},
	&wire.Report{Job: jobID, Epoch: 1, Seq: 6, Workers: []wire.Status{
		{Attempt: wire.Attempt{Rank: 0, Attempt: 1}, State: wire.WorkerRunning, PID: 4711},
		{Attempt: wire.Attempt{Rank: 7, Attempt: 2}, State: wire.WorkerExited, Result: &exited, Of: id(9)},
		{Attempt: wire.Attempt{Rank: 8, Attempt: 1}, State: wire.WorkerGone}}},
	&wire.Ack{Job: jobID, Epoch: 1, Of: wire.KindRenew, Seq: 6, Before: 4},
	&wire.Stop{Job: jobID, Epoch: 1, Workers: []wire.Attempt{{Rank: 7, Attempt: 2}}, Keep: true, Now: true, Reason: wire.Reason{Code: wire.ReasonSuperseded}},
	&closed,
	&wire.Renew{Job: jobID, Epoch: 1, Seq: 2, Lease: time.Minute},
	&wire.Tasks{Job: jobID, Term: 2, After: 6, Batches: []wire.Batch{
		{Seq: 7, Attempt: 1, Ranges: []wire.Range{{Count: 16}, {First: 40, Count: 1}}, Root: digest, Times: wire.Digest{4, 5}},
		{Seq: 9, Ranges: []wire.Range{{First: 8, Count: 8}}, Recall: true}}, Known: 5, Delivered: 4, Life: 3},
	&wire.TaskReport{Job: jobID, Term: 2, Life: 3, Seen: 9, Delay: time.Second, Now: time.Hour, Bundles: []wire.Bundle{
		{Seq: 6, Ended: []wire.TaskEnd{{Index: 3, Attempt: 1, Exit: exited.Exit, Took: time.Minute, Usage: wire.Usage{CPU: time.Second, Memory: 1 << 20}, Start: -time.Hour, Missing: 1, Warnings: []string{"unreadable"}}}, Root: digest, Times: wire.Digest{4, 5}},
		{Seq: 7, Ended: []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitDrained}}}}}},
	&wire.Appointment{Mandate: mandate, Place: 2, Program: wire.Program{Argv: []string{"app"}},
		Lease: time.Minute, WorkerLease: time.Hour, Beat: time.Second, Tasks: 50, Partition: wire.TaskSet{8, 40}, Inputs: true, Retries: 1, MaxFails: 2, Queue: true,
		Partners: []wire.Partner{{Site: "lab", Managers: []wire.NodeID{id(5)}}}},
	&wire.Borrow{Job: jobID, Seq: 7, Borrowed: wire.TaskSet{8, 40}, Open: wire.TaskSet{8, 2}, Load: wire.Load{Workers: 2, Tasks: 3, Took: time.Second}, Want: 5},
	&wire.Lend{Job: jobID, Seq: 7, Tasks: wire.TaskSet{3, 5}, More: true},
	&wire.Rejoin{Job: jobID, Life: 3, Claim: 1, Workers: 2, Delivered: 4, Last: 7, Held: []wire.HeldTasks{{Tasks: wire.Range{First: 8, Count: 8}, Attempt: 1}}, Done: wire.TaskSet{0, 3}},
	&wire.Ranks{Job: jobID, Generation: wire.Generation{Start: 1, By: id(4), Round: 2, Network: wire.NetworkJob},
		Ranks: []wire.Rank{{Attempt: 2, State: wire.RankLive, Retries: 1}, {}}, Nodes: []wire.RankNode{{ID: id(3), Site: 1}}},
	&wire.SiteWorkers{Job: jobID, Workers: 3},
	&wire.ResultsLost{Job: jobID, Site: "das", Count: 6, Reason: wire.Reason{Code: wire.ReasonKilled}},
	&wire.SiteTasks{Job: jobID, Tasks: wire.TaskSetOf([]wire.Range{{First: 2, Count: 3}})},
	&wire.CancelTasks{Job: jobID, Seq: 2, Tasks: wire.TaskSetOf([]wire.Range{{First: 2, Count: 3}})},
	&wire.TasksCancelled{Job: jobID, Seq: 2},
	&wire.Appointed{Job: jobID, Revision: 2},
	&wire.Delivered{Job: jobID, Done: wire.TaskSetOf([]wire.Range{{First: 2, Count: 3}})},
	&wire.Rejoined{Job: jobID, Life: 3, Term: 2, Workers: []wire.Attempt{{Rank: 1, Attempt: 2}}},
	&wire.Open{Dst: id(3), Src: id(4), Stream: wire.StreamFetch, Hops: 8, Hubs: []wire.NodeID{id(5), id(6)}, Route: []wire.NodeID{id(7), id(5)},
		Flow: bytes.Repeat([]byte{7}, wire.FlowSize), Ticket: bytes.Repeat([]byte{8}, wire.TicketSize), Call: true},
	&wire.Accepted{Error: "no route"},
	&wire.Lane{},
	&wire.AttachLane{Flow: bytes.Repeat([]byte{7}, wire.FlowSize)},
	&wire.Reach{Secret: bytes.Repeat([]byte{6}, wire.ReachSecret), Port: 5000, Listens: true, Local: []netip.Prefix{netip.MustParsePrefix("10.141.0.7/16"), netip.MustParsePrefix("2001:db8::7/64")},
		Observed: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:6000"), netip.MustParseAddrPort("[2001:db8::7]:5000")}},
	&wire.Punch{Go: true, Timeout: 5 * time.Second},
	&wire.Observed{Endpoint: netip.MustParseAddrPort("192.0.2.1:6000")},
	&wire.Listen{Toward: "node001"},
	&wire.Listening{Address: "10.141.0.1:40000", Error: "forbidden"},
	&wire.Dial{Address: "inner3:22"},
	&wire.GrowOrder{Seq: 3, Submit: "qsub -t 1-$1 x", Status: "qstat", Cancel: `qdel "$@"`, Workers: 16, Submits: true, Interval: time.Minute, Away: 30 * time.Second, TTL: time.Hour, Jobs: []string{"17.2", "4711_[3];das5"}, Period: time.Hour},
	&wire.Grown{Seq: 3, Jobs: []wire.GrowJob{{ID: "17.2", State: wire.GrowDone}, {ID: "18.1", State: wire.GrowQueued, Ours: true, Cancelled: true}}, Submitted: 1, Cancelled: 1, Commands: 7, Error: "exit status 1", Usage: wire.PilotUsage{PilotSeconds: 60, CoreSeconds: 240, Complete: true}},
	&wire.Handover{Job: jobID, Epoch: 1, Primary: id(1), Lease: time.Minute, Size: 1 << 40, Now: time.Hour, Bundle: wire.WorkerBundle(wire.Attempt{Rank: 7, Attempt: 2}, exited)},
	&wire.Export{Key: jobID, Src: "/data/x", Sites: []wire.SiteRate{{Site: "das", Rate: 50e6}}, Rate: 50e6},
	&wire.SiteFileWanted{Key: jobID, Copy: true, Src: "/data/x", Proof: wire.SiteFileProof{1}, Listed: wire.Stamp{Size: 4096, ModTime: 1e18}, Nonce: 7},
	&wire.SiteFile{Key: jobID, Root: digest},
	&wire.Exported{Ready: true, Stamp: wire.Stamp{Digest: digest, IsDir: true}, Size: 4096, Links: []wire.SiteLink{{To: "lab", From: wire.Traffic{Content: 4096, Bytes: 1000}}}},
	&wire.SwarmJoin{Job: jobID, Root: digest, Tracker: true, Hub: id(2), Compress: true},
	&wire.Roster{Neighbours: []wire.Neighbour{{ID: id(1), Hub: id(2), Site: "das", Senior: true}}, Feeds: true, Rate: 50e6},
	&wire.SwarmStatus{Missing: 1 << 20, From: []wire.Traffic{{Site: "das", Content: 4096, Bytes: 1000}}},
	&wire.Have{Pieces: []uint64{5, 1 << 63}},
	&wire.PieceWanted{Piece: wire.AnyPiece},
	&wire.Piece{Piece: 7, Error: "not held"},
	&wire.NewVersion{Job: jobID, Of: wire.Attempt{Rank: 7, Attempt: 2}, Version: wire.FileVersion{Ticket: wire.Ticket{9}, Root: digest, Times: digest}, Warning: "full", Checkpoint: 3, Step: 40, Last: true},
	&wire.Deposit{Job: jobID, Checkpoint: wire.Checkpoint{Of: wire.Attempt{Rank: 7, Attempt: 2}, Version: wire.FileVersion{Ticket: wire.Ticket{9}, Root: digest, Times: digest}, Number: 3, Step: 40}, Done: true},
	&wire.CheckpointWanted{Job: jobID, Of: wire.Attempt{Rank: 7, Attempt: 2}, Failed: wire.Ticket{9}},
	&wire.Replicate{Drop: []wire.Ticket{{8}}, Depot: &wire.DepotOrder{Job: jobID, Lease: time.Hour, After: 3, Site: "das", Saved: wire.TaskSet{2, 1}}},
	&wire.VersionReply{Error: "full", Wait: true, Version: wire.FileVersion{Ticket: wire.Ticket{9}, Root: digest, Times: digest}, From: []wire.Address{{ID: id(1)}}},
	&wire.PackagesWanted{Job: jobID, Platform: "manylinux_2_36_x86_64", Lacks: []string{"python 3.12"}, Layer: digest},
	&wire.Packages{Wait: true, Root: digest, Times: wire.Digest{4, 5}, Error: "no wheel"},
	&wire.Join{Token: "t1", Proof: bytes.Repeat([]byte{6}, 32), CSR: []byte{1}, HubCSR: []byte{2}},
	&wire.Admitted{Error: "late", Chain: [][]byte{{1}, {2}}, Hub: []byte{3}, Time: 1234567890, Proof: []byte{4}, Warrant: []byte{5}},
	&wire.Want{Job: jobID, Digests: []wire.Digest{digest}},
	&wire.Missing{Digest: digest, Reason: "not here"},
	&wire.Output{Job: jobID, Rank: 7, Attempt: 2, FD: 1},
	&wire.Resume{Offset: 77, Refused: true},
	&wire.Received{Offset: 77},
	&wire.Exchange{Seq: 8, Entries: []wire.Entry{{Card: &card, Age: 7 * time.Second}}},
	&wire.ExchangeReply{Seq: 8, Entries: []wire.Entry{{Card: &card}, {Card: &hubCard, Age: time.Millisecond}}},
	&wire.Datagram{Src: id(7), SrcHubs: []wire.NodeID{id(2), id(3)}, Dst: id(8), Hubs: []wire.NodeID{id(4)}, Route: []wire.NodeID{id(3), id(4)}, Hops: 8,
		Body: wire.BodyOf(&wire.Placed{Seq: 9, At: place, Coordinate: coordinate})},
	&wire.Probe{Seq: 1 << 60, At: place, Coordinate: coordinate, Hints: []wire.Hint{hint}},
	&wire.ProbeReply{Seq: 1 << 60, PlacedSeq: 3, At: place, Coordinate: coordinate, Hints: []wire.Hint{hint}},
	&wire.Placed{Seq: 3, At: place, Coordinate: coordinate},
	&wire.Free{Seq: 4, Slots: 7, Left: time.Hour},
	&wire.Tables{Rows: []wire.Row{{Table: &table, Age: time.Second}}},
	&wire.Find{Seq: 6, Needs: advert.Needs},
	&wire.Found{Seq: 6, Rows: []wire.Row{{Table: &table, Age: time.Second, Links: []wire.HubLink{{ID: id(9), RTT: 1500}}}, {Table: &wire.Table{Hub: id(5), Seq: 1}}}, More: true},
	&wire.LinkStates{States: []*wire.LinkState{{Origin: id(2), Role: wire.RoleHub, Site: "das5", Seq: 12, Links: []wire.HubLink{{ID: id(3), RTT: 12345}, {ID: id(4)}},
		Proof: []byte{4, 5}, Signature: bytes.Repeat([]byte{9}, wire.SignatureSize)}}},
	&wire.LinksHeld{Held: []wire.Held{{Origin: id(2), Seq: 12}}, More: true},
	&wire.Advice{Hubs: []wire.HubHint{{ID: id(3), Site: "das4", RTT: 12 * time.Millisecond, Cuts: []wire.NodeID{id(2)}}}, Deputies: []wire.NodeID{id(7), id(8)}},
	&wire.Serve{Hub: id(2), Term: 3, Answer: true, Serves: true},
	&wire.MembershipRequests{Job: jobID, Life: 2, Have: 9, Batch: 3, Term: 5, Hash: wire.MembershipHash{1}, Requests: []wire.MembershipEvent{
		{Kind: wire.MemberJoined, Member: wire.Attempt{Rank: 7, Attempt: 2}, Data: "4000", Site: "das5", Host: "worker-7", Closed: true, Serial: 4}}},
	&wire.MembershipEvents{Job: jobID, Life: 2, After: 9, Batch: 3, Answers: []wire.MembershipAnswer{{Event: 10}, {Refusal: wire.RefusedClosed}}, Events: []wire.MembershipEvent{
		{Kind: wire.MemberSignal, Member: wire.Attempt{Rank: 7, Attempt: 2}, Name: "stop", To: []wire.Attempt{{Attempt: 1}}}}},
	&notice,
}

var manifest = wire.Manifest{Files: []wire.File{
	{Path: "app.jar", Mode: 0o644, Size: 5, Chunks: []wire.Chunk{{Digest: digest, Size: 5}}},
	{Path: "lib", Mode: wire.ModeDir | 0o755},
	{Path: "lib/link", Mode: wire.ModeLink | 0o777, Link: "../app.jar"},
	{Path: "lib/r\xe9sultat", Mode: 0o600, Size: 1<<30 + 7, Chunks: []wire.Chunk{{Size: 1 << 30}, {Digest: digest, Size: 7}}},
	{Path: "lib/sock", Absent: wire.AbsentSocket},
	{Path: "lib.txt"},
	{Path: "m", Mode: 0o644, Size: 2, Chunks: []wire.Chunk{{Digest: digest, Size: 5}}, Offset: 3},
}}

// root is the root manifest of a file set that has parts, and times is a list of modification times.
var (
	root  = wire.Manifest{Parts: []wire.Part{{Digest: digest, Files: 20000, Bytes: 1 << 40}, {Digest: digest, Files: 1}}}
	times = wire.Times{Of: []int64{1700000000123456789, 0, -1}}
)

// encodings returns the encoding of every sample, by type name.
func encodings() (names []string, all map[string][]byte) {
	all = make(map[string][]byte)
	for _, m := range samples {
		name := strings.TrimPrefix(fmt.Sprintf("%T", m), "*wire.")
		names = append(names, name)
		all[name] = wire.Encode(m)
	}
	all["Manifest"] = wire.EncodeManifest(&manifest)
	all["RootManifest"] = wire.EncodeManifest(&root)
	all["Times"] = wire.EncodeTimes(&times)
	all["RootTimes"] = wire.EncodeTimes(&wire.Times{Parts: []wire.Digest{digest}})
	all["PublicListen"] = wire.Encode(&wire.Listen{Public: 7420})
	return append(names, "Manifest", "RootManifest", "Times", "RootTimes", "PublicListen"), all
}

func TestGolden(t *testing.T) {
	names, all := encodings()
	if golden.Rewrite() {
		var out strings.Builder
		for _, name := range names {
			fmt.Fprintf(&out, "%s %x\n", name, all[name])
		}
		if err := os.WriteFile(goldenFile, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.Open(goldenFile)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	seen := 0
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		name, want, _ := strings.Cut(lines.Text(), " ")
		if got := hex.EncodeToString(all[name]); got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
		seen++
	}
	if err := lines.Err(); err != nil || seen != len(names) {
		t.Errorf("%d golden lines for %d messages: %v", seen, len(names), err)
	}
}

// Every kind of message has a sample, and therefore golden bytes.
func TestEveryKind(t *testing.T) {
	have := make(map[wire.Kind]bool)
	for _, m := range samples {
		have[m.Kind()] = true
	}
	for k := range 256 {
		known := wire.IsKnownKind(wire.Kind(k))
		if known != have[wire.Kind(k)] {
			t.Errorf("kind %#x: known = %v, has a sample = %v", k, known, have[wire.Kind(k)])
		}
	}
}

func TestKindNames(t *testing.T) {
	for kind, want := range map[wire.Kind]string{wire.KindClaim: "claim", wire.KindExchangeReply: "exchangereply", 0xff: "kind255"} {
		if got := kind.String(); got != want {
			t.Errorf("Kind(%d).String() = %q, want %q", uint8(kind), got, want)
		}
	}
}

func TestRoundTrip(t *testing.T) {
	var stream bytes.Buffer
	for _, m := range samples {
		got, err := wire.Decode(wire.Encode(m))
		if err != nil {
			t.Errorf("%T: %v", m, err)
		}
		if d := cmp.Diff(m, got, addresses); d != "" {
			t.Errorf("%T (-want +got):\n%s", m, d)
		}
		if err := wire.WriteFrame(&stream, m); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range samples {
		got, err := wire.ReadFrame(&stream, 0)
		if err != nil {
			t.Fatalf("%T: %v", m, err)
		}
		if d := cmp.Diff(m, got, addresses); d != "" {
			t.Errorf("frame of %T (-want +got):\n%s", m, d)
		}
	}
	if _, err := wire.ReadFrame(&stream, 0); err != io.EOF {
		t.Errorf("ReadFrame at the end of the stream: got error %v, want EOF", err)
	}
	got, err := wire.DecodeManifest(wire.EncodeManifest(&manifest))
	if d := cmp.Diff(&manifest, got); err != nil || d != "" {
		t.Errorf("manifest: %v\n%s", err, d)
	}
}

// The largest valid messages fit in a frame.
func TestLargest(t *testing.T) {
	long := strings.Repeat("n", wire.MaxName)
	p := wire.Peer{ID: id(255), Role: wire.RolePilot, Site: long, Name: long, Platform: long, Job: long,
		Offer: wire.Offer{Slots: wire.MaxSlots, Cores: wire.MaxCores, Memory: wire.MaxBytes, Disk: wire.MaxBytes, GPUs: wire.MaxCores}}
	ad := &wire.Advert{Job: jobID, Epoch: 1 << 31, Seq: 1 << 63, Primary: id(255), Order: 1 << 63, Open: wire.MaxRanks, Lease: wire.MaxTime,
		Needs: wire.Requirements{Cores: wire.MaxCores, Memory: wire.MaxBytes, Disk: wire.MaxBytes, GPUs: wire.MaxCores,
			Sites: repeat(long[:wire.MaxJobSiteBytes/wire.MaxJobSites], wire.MaxJobSites), Gang: wire.MaxRanks,
			Platforms: repeat(long, wire.MaxPlatform), Runtime: strings.Repeat("r", 64), Walltime: wire.MaxTime}}
	by := &wire.Author{Role: wire.RoleHub, Site: long, Proof: make([]byte, wire.MaxProof), Signature: make([]byte, wire.SignatureSize)}
	ad.Author = by // a mandate counts as further adverts; see flood.Board.Open
	var attempts []wire.Attempt
	for i := range wire.MaxSlots {
		attempts = append(attempts, wire.Attempt{Rank: uint32(wire.MaxRanks - wire.MaxSlots + i), Attempt: 1 << 31})
	}
	var status []wire.Status
	for _, a := range attempts[:wire.MaxWorkers] {
		status = append(status, wire.Status{Attempt: a, State: wire.WorkerExited, Result: &wire.Result{
			Exit: wire.Exit{Reason: wire.ExitLost, Code: -1 << 31, Signal: 64, Why: largestReason(wire.MaxReason)}, Root: digest, Stdout: 1 << 62, Stderr: 1 << 62,
			Memory: wire.MaxBytes, CPU: 1 << 62, Took: wire.MaxTime,
			Warnings: repeat(strings.Repeat("w", wire.MaxWarningBytes/wire.MaxWarnings), wire.MaxWarnings)}})
	}
	args := repeat("", wire.MaxArgs)
	args[0] = strings.Repeat("a", wire.MaxProgram-wire.MaxArgs*3)
	if len(args[0]) > wire.MaxText {
		args[1] = args[0][wire.MaxText:]
		args[0] = args[0][:wire.MaxText]
	}
	asking := *ad
	asking.Hubs = repeat(id(2), 1)
	asking.To = repeat(wire.Ask{Node: id(255), Workers: wire.MaxRanks}, wire.MaxAsks)
	asking.Hops = wire.MaxHops
	rows := repeat(wire.Row{Age: wire.MaxTime, Links: hubLinks(wire.MaxRowLinks), Table: &wire.Table{Hub: id(255), Site: long, Seq: 1 << 63, Pilots: wire.MaxCounted, Coordinate: &coordinate, Author: by,
		Classes: repeat(wire.Class{Offer: p.Offer, Platform: long, Pilots: wire.MaxCounted, Slots: wire.MaxCounted * wire.MaxSlots, Left: wire.MaxTime}, wire.MaxClasses)}}, wire.MaxRows)
	for _, m := range []wire.Message{
		&wire.Welcome{Peers: repeat(p, wire.MaxPeers), Down: repeat(id(255), wire.MaxPeers), Adverts: repeat(ad, wire.MaxAdverts), Quiet: wire.MaxTime},
		&wire.PeersChanged{Up: repeat(p, wire.MaxPeers), Down: repeat(id(255), wire.MaxPeers), Why: repeat(largestReason(wire.MaxListedReason), wire.MaxPeers)},
		&wire.Tokens{Tokens: repeat(wire.Token{Name: strings.Repeat("t", 64), Secret: make([]byte, 64), Role: wire.RoleHub, Joins: 1 << 31, TTL: wire.MaxTime}, wire.MaxTokens)},
		&wire.Grant{Job: jobID, Epoch: 1 << 31, Seq: 1 << 63, Lease: wire.MaxTime, Size: wire.MaxRanks, Workers: attempts, Program: wire.Program{
			Argv: args, WorkerOptions: wire.WorkerOptions{Env: repeat("A=", wire.MaxArgs), JVM: repeat("", wire.MaxArgs), Outputs: repeat("", wire.MaxOutputs)}, Holders: repeat(id(255), wire.MaxHolders),
			Stdin: strings.Repeat("s", wire.MaxPath), Runtime: strings.Repeat("r", 64)}},
		&wire.Report{Job: jobID, Epoch: 1 << 31, Seq: 1 << 63, Workers: status},
		&wire.Stop{Job: jobID, Workers: attempts, Reason: largestReason(wire.MaxReason)},
		&wire.Want{Job: jobID, Digests: repeat(digest, 1024)},
		&asking,
		&wire.GrowOrder{Seq: 1 << 63, Submit: strings.Repeat("x", wire.MaxGrowText), Status: strings.Repeat("x", wire.MaxGrowText), Cancel: strings.Repeat("x", wire.MaxGrowText),
			Workers: wire.MaxCounted, Submits: true, Interval: wire.MaxTime, Away: wire.MaxTime, TTL: wire.MaxTime, Jobs: repeat(long, wire.MaxGrowJobs),
			Sizes: wire.GrowSizes{SubmitSmall: strings.Repeat("x", wire.MaxGrowText), Cores: wire.MaxCounted, Each: wire.MaxCounted, UsesAllCores: true}},
		&wire.Grown{Seq: 1 << 63, Jobs: repeat(wire.GrowJob{ID: long, State: wire.GrowDone, Ours: true, Cancelled: true}, wire.MaxGrowJobs), Error: strings.Repeat("x", wire.MaxReason)},
		&wire.Found{Seq: 1 << 63, More: true, Rows: rows},
	} {
		if err := m.Validate(); err != nil {
			t.Errorf("%T should be valid: %v", m, err)
			continue
		}
		b := wire.Encode(m) // panics if the message is too large
		if _, err := wire.Decode(b); err != nil {
			t.Errorf("%T of %d bytes: %v", m, len(b), err)
		}
	}
}

func repeat[T any](v T, n int) []T {
	list := make([]T, n)
	for i := range list {
		list[i] = v
	}
	return list
}

func TestRefused(t *testing.T) {
	grant := func(f func(*wire.Grant)) *wire.Grant {
		g := &wire.Grant{Job: jobID, Size: 2, Workers: []wire.Attempt{{Rank: 0, Attempt: 1}}, Program: wire.Program{Argv: []string{"x"}}}
		f(g)
		return g
	}
	status := func(s wire.Status) *wire.Report { return &wire.Report{Workers: []wire.Status{s}} }
	reach := func(f func(*wire.Reach)) *wire.Reach {
		m := &wire.Reach{Secret: make([]byte, wire.ReachSecret), Port: 5000, Local: []netip.Prefix{netip.MustParsePrefix("10.0.0.1/24")},
			Observed: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:6000")}}
		if err := m.Validate(); err != nil {
			t.Errorf("%T should be valid: %v", m, err)
		}
		f(m)
		return m
	}
	for name, m := range map[string]wire.Message{
		"offer of too many slots":          &wire.Hello{Offer: wire.Offer{Slots: wire.MaxSlots + 1}},
		"negative memory":                  &wire.Hello{Offer: wire.Offer{Memory: -1}},
		"name that is not UTF-8":           &wire.Hello{Name: "\xff"},
		"peer without identity":            &wire.PeersChanged{Up: []wire.Peer{{Role: wire.RoleHub}}},
		"peer without role":                &wire.PeersChanged{Up: []wire.Peer{{ID: id(1)}}},
		"too many peers down":              &wire.PeersChanged{Down: make([]wire.NodeID, wire.MaxPeers+1)},
		"nil advert":                       &wire.Welcome{Adverts: []*wire.Advert{nil}},
		"negative time":                    &wire.Ping{Quiet: -1},
		"time too long":                    &wire.Ping{Quiet: wire.MaxTime + 1},
		"long reason":                      &wire.Leave{Reason: largestReason(wire.MaxReason + 1)},
		"token for a launcher":             &wire.Tokens{Tokens: []wire.Token{{Name: "x", Secret: make([]byte, 32), Role: wire.RoleLauncher}}},
		"expelled site is no guest":        &wire.Expel{List: []wire.Expulsion{wire.Revocation("das")}},
		"short secret":                     &wire.Tokens{Tokens: []wire.Token{{Name: "x", Secret: make([]byte, 15), Role: wire.RoleHub}}},
		"recipient without ID":             &wire.Advert{Primary: id(1), To: make([]wire.Ask, 1)},
		"too many recipients":              &wire.Advert{Primary: id(1), To: repeat(wire.Ask{Node: id(2), Workers: 1}, wire.MaxAsks+1)},
		"recipient without workers":        &wire.Advert{Primary: id(1), To: []wire.Ask{{Node: id(2)}}},
		"recipients in a welcome":          &wire.Welcome{Adverts: []*wire.Advert{&advert}},
		"too many free slots":              &wire.Free{Slots: wire.MaxSlots + 1},
		"no table":                         &wire.Tables{Rows: make([]wire.Row, 1)},
		"too many tables":                  &wire.Tables{Rows: repeat(wire.Row{Table: &table}, wire.MaxRows+1)},
		"table without hub":                &wire.Tables{Rows: []wire.Row{{Table: &wire.Table{Seq: 1}}}},
		"more free than slots":             &wire.Found{Rows: []wire.Row{{Table: &wire.Table{Hub: id(1), Seq: 1, Pilots: 1, Classes: []wire.Class{{Offer: wire.Offer{Slots: 1}, Pilots: 1, Slots: 2}}}}}},
		"too many links in a row":          &wire.Found{Rows: []wire.Row{{Table: &table, Links: hubLinks(wire.MaxRowLinks + 1)}}},
		"advert without primary":           &wire.Advert{},
		"claim for no workers":             &wire.Claim{},
		"hold for no workers":              &wire.Hold{},
		"grant of no workers":              grant(func(g *wire.Grant) { g.Workers = nil }),
		"attempt zero":                     grant(func(g *wire.Grant) { g.Workers[0].Attempt = 0 }),
		"rank too high":                    grant(func(g *wire.Grant) { g.Workers[0].Rank = wire.MaxRanks }),
		"ranks not in order":               grant(func(g *wire.Grant) { g.Workers = []wire.Attempt{{Rank: 1, Attempt: 1}, {Rank: 0, Attempt: 1}} }),
		"no program":                       grant(func(g *wire.Grant) { g.Program.Argv = nil }),
		"NUL in a variable":                grant(func(g *wire.Grant) { g.Program.Env = []string{"A=a\x00b"} }),
		"start directory outside":          grant(func(g *wire.Grant) { g.Program.Dir = "../x" }),
		"environment without name":         grant(func(g *wire.Grant) { g.Program.Env = []string{"=x"} }),
		"environment without value":        grant(func(g *wire.Grant) { g.Program.Env = []string{"x"} }),
		"standard input outside":           grant(func(g *wire.Grant) { g.Program.Stdin = "../x" }),
		"too much text":                    grant(func(g *wire.Grant) { g.Program.Argv = repeat(strings.Repeat("x", 1<<16), 3) }),
		"exited without result":            status(wire.Status{Attempt: wire.Attempt{Attempt: 1}, State: wire.WorkerExited}),
		"running with result":              status(wire.Status{Attempt: wire.Attempt{Attempt: 1}, State: wire.WorkerRunning, Result: &exited}),
		"unknown state":                    status(wire.Status{Attempt: wire.Attempt{Attempt: 1}, State: 9}),
		"unknown exit":                     status(wire.Status{Attempt: wire.Attempt{Attempt: 1}, State: wire.WorkerExited, Result: &wire.Result{}}),
		"too many statuses":                &wire.Report{Workers: make([]wire.Status, wire.MaxWorkers+1)},
		"stop of no workers":               &wire.Stop{},
		"acknowledged claim":               &wire.Ack{Of: wire.KindClaim},
		"long warnings":                    status(wire.Status{Attempt: wire.Attempt{Attempt: 1}, State: wire.WorkerExited, Result: &wire.Result{Exit: exited.Exit, Warnings: repeat(strings.Repeat("w", 1000), 3)}}),
		"too many hops":                    &wire.Open{Stream: wire.StreamLink, Hops: wire.MaxHops + 1},
		"unknown stream":                   &wire.Open{Stream: 99},
		"short ticket":                     &wire.Open{Stream: wire.StreamLane, Ticket: make([]byte, 31)},
		"call without a ticket":            &wire.Open{Stream: wire.StreamLane, Call: true},
		"long flow ID":                     &wire.Open{Stream: wire.StreamFetch, Flow: make([]byte, 17)},
		"lane without flow ID":             &wire.AttachLane{},
		"hub with a zero ID":               &wire.Open{Stream: wire.StreamLink, Hubs: make([]wire.NodeID, 1)},
		"three hubs":                       &wire.Open{Stream: wire.StreamLink, Hubs: []wire.NodeID{id(1), id(2), id(3)}},
		"zero ID in route":                 &wire.Open{Stream: wire.StreamLink, Hops: 8, Route: make([]wire.NodeID, 1)},
		"repeated hub in route":            &wire.Open{Stream: wire.StreamLink, Hops: 8, Route: []wire.NodeID{id(1), id(2), id(1)}},
		"destination in route":             &wire.Open{Stream: wire.StreamLink, Hops: 8, Dst: id(2), Route: []wire.NodeID{id(1), id(2)}},
		"source in route":                  &wire.Open{Stream: wire.StreamLink, Hops: 8, Src: id(1), Route: []wire.NodeID{id(1), id(2)}},
		"route too long":                   &wire.Open{Stream: wire.StreamLink, Hops: 1, Route: []wire.NodeID{id(1), id(2)}},
		"reach without secret":             reach(func(m *wire.Reach) { m.Secret = nil }),
		"reach without port":               reach(func(m *wire.Reach) { m.Port = 0 }),
		"too many candidates":              reach(func(m *wire.Reach) { m.Observed = repeat(m.Observed[0], wire.MaxCandidates) }),
		"candidate with a zone":            reach(func(m *wire.Reach) { m.Observed[0] = netip.MustParseAddrPort("[fe80::1%eth0]:6000") }),
		"IPv4-mapped candidate":            reach(func(m *wire.Reach) { m.Observed[0] = netip.MustParseAddrPort("[::ffff:127.0.0.1]:6000") }),
		"candidate without port":           reach(func(m *wire.Reach) { m.Observed[0] = netip.MustParseAddrPort("192.0.2.1:0") }),
		"invalid local prefix":             reach(func(m *wire.Reach) { m.Local = make([]netip.Prefix, 1) }),
		"punch timeout too long":           &wire.Punch{Timeout: wire.MaxPunch + 1},
		"no observed address":              &wire.Observed{},
		"listen without address":           &wire.Listen{},
		"listen with host and public port": &wire.Listen{Host: "10.141.0.1", Public: 7420},
		"listen with host and target":      &wire.Listen{Host: "10.141.0.1", Toward: "node001"},
		"long name of a job":               &wire.Hello{Job: strings.Repeat("j", wire.MaxName+1)},
		"job that is not UTF-8":            &wire.PeersChanged{Up: []wire.Peer{{ID: id(1), Role: wire.RolePilot, Job: "\xff"}}},
		"part of a job too high":           &wire.Hello{Part: wire.MaxPart + 1},
		"peer's part too high":             &wire.PeersChanged{Up: []wire.Peer{{ID: id(1), Role: wire.RolePilot, Part: wire.MaxPart + 1}}},
		"negative time left":               &wire.Free{Left: -1},
		"too few reasons":                  &wire.PeersChanged{Down: []wire.NodeID{id(1), id(2)}, Why: []wire.Reason{{Code: wire.ReasonKilled}}},
		"long reason in a list":            &wire.PeersChanged{Down: []wire.NodeID{id(1)}, Why: []wire.Reason{largestReason(wire.MaxListedReason + 1)}},
		"class with negative time left":    &wire.Found{Rows: []wire.Row{{Table: &wire.Table{Hub: id(1), Seq: 1, Pilots: 1, Classes: []wire.Class{{Offer: wire.Offer{Slots: 1}, Pilots: 1, Slots: 1, Left: -1}}}}}},
		"too many GPUs":                    grant(func(g *wire.Grant) { g.Program.GPUs = wire.MaxCores + 1 }),
		"negative wall time":               &wire.Advert{Primary: id(1), Needs: wire.Requirements{Walltime: -1}},
		"grow order without script":        &wire.GrowOrder{Seq: 1, Interval: time.Minute, Submit: "x", Status: "x"},
		"grow order without interval":      &wire.GrowOrder{Seq: 1, Submit: "x", Status: "x", Cancel: "x"},
		"NUL in a grow order":              &wire.GrowOrder{Submit: "x\x00"},
		"long script in a grow order":      &wire.GrowOrder{Submit: strings.Repeat("x", wire.MaxGrowText+1)},
		"job name like an option":          &wire.GrowOrder{Jobs: []string{"-1"}},
		"small job named like an option":   &wire.GrowOrder{Sizes: wire.GrowSizes{SmallJobs: []string{"-1"}}},
		"NUL in a script for small pilots": &wire.GrowOrder{Sizes: wire.GrowSizes{SubmitSmall: "x\x00"}},
		"job name with a space":            &wire.GrowOrder{Jobs: []string{"1 2"}},
		"job name with shell syntax":       &wire.GrowOrder{Jobs: []string{"$(x)"}},
		"too many jobs in a grow order":    &wire.GrowOrder{Jobs: repeat("1", wire.MaxGrowJobs+1)},
		"grow order lifetime too long":     &wire.GrowOrder{TTL: wire.MaxTime + 1},
		"too many pilots in a grow order":  &wire.GrowOrder{Workers: wire.MaxCounted + 1},
		"pilots too large in a grow order": &wire.GrowOrder{Sizes: wire.GrowSizes{Each: wire.MaxCounted + 1}},
		"too many jobs grown":              &wire.Grown{Jobs: repeat(wire.GrowJob{ID: "1"}, wire.MaxGrowJobs+1)},
		"grown job without name":           &wire.Grown{Jobs: make([]wire.GrowJob, 1)},
		"grown job with unknown state":     &wire.Grown{Jobs: []wire.GrowJob{{ID: "1", State: 6}}},
		"output of descriptor 0":           &wire.Output{},
		"request for no digests":           &wire.Want{},
	} {
		if err := m.Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: got error %v, want ErrInvalid", name, err)
		}
	}
}

func TestRefusedManifest(t *testing.T) {
	for name, f := range map[string][]wire.File{
		"absolute path":        {{Path: "/x", Mode: 0o644}},
		"path with ..":         {{Path: "a/../../x", Mode: 0o644}},
		"path twice":           {{Path: "a", Mode: 0o644}, {Path: "a", Mode: 0o644}},
		"path with NUL":        {{Path: "a\x00b", Mode: 0o644}},
		"wrong order":          {{Path: "a.b", Mode: 0o644}, {Path: "a/b", Mode: 0o644}},
		"link without target":  {{Path: "a", Mode: wire.ModeLink}},
		"absent with content":  {{Path: "a", Size: 5, Chunks: []wire.Chunk{{Size: 5}}, Absent: wire.AbsentPipe}},
		"setuid":               {{Path: "a", Mode: 0o4755}},
		"chunks too short":     {{Path: "a", Mode: 0o644, Size: 9, Chunks: []wire.Chunk{{Size: 5}}}},
		"chunk too large":      {{Path: "a", Mode: 0o644, Size: wire.MaxChunk + 1, Chunks: []wire.Chunk{{Digest: digest, Size: wire.MaxChunk + 1}}}},
		"hole too large":       {{Path: "a", Mode: 0o644, Size: wire.MaxHole + 1, Chunks: []wire.Chunk{{Size: wire.MaxHole + 1}}}},
		"beyond its group":     {{Path: "a", Size: 3, Offset: 3, Chunks: []wire.Chunk{{Digest: digest, Size: 5}}}},
		"group too large":      {{Path: "a", Size: 3, Chunks: []wire.Chunk{{Digest: digest, Size: wire.MaxGroup + 1}}}},
		"offset without group": {{Path: "a", Size: 5, Offset: 1, Chunks: []wire.Chunk{{Digest: digest, Size: 5}}}},
		"directory with size":  {{Path: "a", Mode: wire.ModeDir, Size: 1}},
	} {
		m := &wire.Manifest{Files: f}
		if err := m.Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: got error %v, want ErrInvalid", name, err)
		}
	}
}

// ComparePaths orders paths as a depth-first walk visits them.
func TestComparePaths(t *testing.T) {
	want := []string{"a", "a/b", "a/b/c", "a/b.c", "a/c", "a b", "a-b", "a.b", "aa", "b", "b\xff"}
	for i, x := range want {
		for j, y := range want {
			if got := wire.ComparePaths(x, y); got != cmporder.Compare(i, j) {
				t.Errorf("ComparePaths(%q, %q) = %d", x, y, got)
			}
		}
	}
}

func TestReadFrame(t *testing.T) {
	frame := new(bytes.Buffer)
	if err := wire.WriteFrame(frame, &wire.Ping{Seq: 1}); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		in   []byte
		want error
	}{
		"nothing":        {nil, io.EOF},
		"half a length":  {[]byte{0, 0}, io.ErrUnexpectedEOF},
		"half a message": {frame.Bytes()[:frame.Len()-1], io.ErrUnexpectedEOF},
		"only a length":  {frame.Bytes()[:4], io.ErrUnexpectedEOF},
		"empty message":  {[]byte{0, 0, 0, 0}, wire.ErrInvalid},
		"giant message":  {[]byte{0xff, 0xff, 0xff, 0xff, 1}, wire.ErrInvalid},
		"unknown kind":   {[]byte{0, 0, 0, 1, 0xee}, wire.ErrInvalid},
	} {
		if m, err := wire.ReadFrame(bytes.NewReader(tt.in), 0); !errors.Is(err, tt.want) {
			t.Errorf("%s: ReadFrame = %v, %v; want error %v", name, m, err, tt.want)
		}
	}
	if _, err := wire.ReadFrame(bytes.NewReader(frame.Bytes()), 3); !errors.Is(err, wire.ErrInvalid) {
		t.Errorf("frame above the caller's limit: got error %v, want ErrInvalid", err)
	}
}

func FuzzDecode(f *testing.F) {
	addCorpus(f)
	for _, m := range samples {
		f.Add(wire.Encode(m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := wire.Decode(b)
		if err != nil {
			if !errors.Is(err, wire.ErrInvalid) {
				t.Fatalf("error %v does not match ErrInvalid", err)
			}
			return
		}
		again := wire.Encode(m)
		back, err := wire.Decode(again)
		if err != nil {
			t.Fatalf("%x decodes, but its re-encoding %x does not: %v", b, again, err)
		}
		if !bytes.Equal(wire.Encode(back), again) {
			t.Fatalf("encoding of %x is not stable", b)
		}
	})
}

func FuzzDecodeManifest(f *testing.F) {
	addCorpus(f)
	f.Add(wire.EncodeManifest(&manifest))
	f.Add(wire.EncodeManifest(&root))
	f.Add(wire.EncodeTimes(&times))
	f.Add(wire.EncodeManifest(&wire.Manifest{}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if times, err := wire.DecodeTimes(b); err == nil {
			again := wire.EncodeTimes(times)
			if back, err := wire.DecodeTimes(again); err != nil || !bytes.Equal(wire.EncodeTimes(back), again) {
				t.Fatalf("%x: encoding of times is not stable: %v", b, err)
			}
		}
		sameAsLibrary(t, b)
		m, err := wire.DecodeManifest(b)
		if err != nil {
			return
		}
		again := wire.EncodeManifest(m)
		if back, err := wire.DecodeManifest(again); err != nil || !bytes.Equal(wire.EncodeManifest(back), again) {
			t.Fatalf("%x: encoding is not stable: %v", b, err)
		}
	})
}

func FuzzReadFrame(f *testing.F) {
	addCorpus(f)
	for _, m := range samples {
		var b bytes.Buffer
		if err := wire.WriteFrame(&b, m); err != nil {
			f.Fatal(err)
		}
		f.Add(b.Bytes())
	}
	f.Add([]byte{0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		for {
			before := r.Len()
			if _, err := wire.ReadFrame(r, 0); err != nil {
				return
			}
			if r.Len() >= before {
				t.Fatal("ReadFrame succeeded without consuming input")
			}
		}
	})
}

// Arguments and variables survive encoding, whatever bytes they contain.
func TestArgumentsRoundTrip(t *testing.T) {
	for _, w := range []wire.Arguments{{}, {Args: []string{"", "a\nb", "\xff", "--x=" + wire.DirMark + "/y"}, Env: []string{"A=", "B=c"}}, {Env: []string{"X=1"}}, {Args: []string{""}}} {
		got, err := wire.DecodeArguments(w.Encode())
		if err != nil || !slices.Equal(got.Args, w.Args) || !slices.Equal(got.Env, w.Env) {
			t.Errorf("%q decodes as %q, %v", w, got, err)
		}
	}
	for _, text := range []string{"", "1", "x\x00", "2\x00a\x00", "-1\x00a\x00", "1\x00a"} {
		if w, err := wire.DecodeArguments([]byte(text)); err == nil {
			t.Errorf("malformed input %q decodes as %q", text, w)
		}
	}
}
