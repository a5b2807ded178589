package hub

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

const testSession = "abcdefgh"

var (
	journalBlob  = []byte("result")
	heldJobID    = wire.JobID{1}
	testLauncher = wire.Peer{ID: wire.NodeID{1}, Role: wire.RoleLauncher, Site: "home"}
	testPilot    = wire.Peer{ID: wire.NodeID{2}, Role: wire.RolePilot, Site: "a"}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// credulous accepts every signature.
type credulous struct{}

func (credulous) Verify(*wire.Card, []byte) bool { return true }

// A runningHub is a started hub that knows a running sweep.
type runningHub struct {
	*Hub
	t    *testing.T
	exit func() // ends the hub as its process does; may be called again
}

// startHub starts a hub of a site in the session's directory below base, and waits until it has inherited all results.
func startHub(t *testing.T, base, site string) *runningHub {
	return startHubWith(t, base, &boot.Record{Site: site})
}

func startHubWith(t *testing.T, base string, rec *boot.Record) *runningHub {
	skip.UnlessUnix(t, "hubs run only on Unix")
	authority, err := ca.NewAuthority(testSession, 0)
	must(t, err)
	identity, err := authority.Identity(wire.RoleHub, rec.Site)
	must(t, err)
	endpoint, err := transport.New(transport.Config{Identity: identity})
	must(t, err)
	dir, err := sessiondir.Enter(base, testSession)
	must(t, err)

	a := agent.New(system.Real{}, nil, nil)
	cfg := agent.Member(system.Real{}, identity)
	cfg.Verify = credulous{}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { a.Run(ctx, endpoint, cfg) })

	h := &runningHub{t: t}
	h.Hub = New(t.Context(), Config{Agent: a, Boot: rec, Dir: dir, Log: slog.New(slog.DiscardHandler), Checkpoints: replica.New(t.TempDir())})
	h.exit = sync.OnceFunc(func() {
		stop()
		running.Wait()
		must(t, errors.Join(h.Close(), dir.Leave()))
		endpoint.Close()
	})
	t.Cleanup(h.exit)

	must(t, a.Call(ctx, announceSweep))

	// Hub.Start would search in the background, and offer the records again that a test has dropped.
	close(h.started)
	found, _ := h.holder.search(nil)
	h.holder.offerFound(found)
	return h
}

// Apply is like [Hub.Apply], but also waits for the deletions that it starts.
func (h *runningHub) Apply(ctx context.Context, fx core.Effects) {
	h.Hub.Apply(ctx, fx)

	ho := h.holder
	ho.mu.Lock()
	jobs := slices.Clone(ho.jobs[heldJobID])
	for _, j := range jobs {
		j.enter() // so that this goroutine is the last user
	}
	ho.mu.Unlock()

	for _, j := range jobs {
		isBusy := func() bool {
			ho.mu.Lock()
			defer ho.mu.Unlock()
			return j.isPurging || (len(j.bundles) == 0 && j.users > 1)
		}
		for began := time.Now(); isBusy() && time.Since(began) < time.Minute; {
			<-time.After(time.Millisecond)
		}
		ho.leave(j)
	}
}

// settle waits until the hub has finished to offer the records that its own search has found.
func (h *runningHub) settle() {
	isComplete := func() bool {
		offered := 0
		h.holder.offered.Range(func(_, _ any) bool { offered++; return true })
		return offered == len(h.held())
	}
	for began := time.Now(); !isComplete() && time.Since(began) < time.Minute; {
		<-time.After(time.Millisecond)
	}
}

// announceSweep connects the launcher and the pilot to a node, and lets the launcher advertise its sweep.
func announceSweep(now mono.Instant, n *core.Node) {
	for _, p := range []wire.Peer{testLauncher, testPilot} {
		n.LinkUp(now, p)
		n.Receive(now, p.ID, &wire.Hello{Version: wire.ProtocolVersion, Platform: "linux/amd64"})
		n.Receive(now, p.ID, &wire.Welcome{})
	}
	author := &wire.Author{Role: testLauncher.Role, Site: testLauncher.Site, Signature: make([]byte, wire.SignatureSize)}
	n.Receive(now, testLauncher.ID, &wire.Advert{Job: heldJobID, Epoch: 1, Seq: 1, Primary: testLauncher.ID, Lease: time.Hour, Beat: 10 * time.Second, Author: author})
}

// holdTasks stores n bundles of the pilot, each with one task, and a blob.
func (h *runningHub) holdTasks(n int) {
	ho := h.holder
	j, release, err := ho.reserve(heldJobID, 0)
	must(h.t, err)
	defer release()
	must(h.t, errors.Join(j.store.Put(heldJobID, blake3.Sum256(journalBlob), journalBlob), j.store.Flush(heldJobID)))

	for i := range n {
		ended := []wire.TaskEnd{{Index: uint32(i), Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}
		m := &wire.Handover{Job: heldJobID, Epoch: 1, Primary: testLauncher.ID, Lease: time.Hour, Bundle: wire.Bundle{Seq: uint64(i + 1), Ended: ended}}
		output := &heldOutput{lease: j.lease}
		output.record, err = ho.save(j, output, testPilot.ID, m)
		must(h.t, errors.Join(err, ho.hold(j, output, testPilot.ID, m)))
	}
}

// held returns the bundles that the hub offers to the launcher.
func (h *runningHub) held() []wire.BundleID {
	h.holder.mu.Lock()
	defer h.holder.mu.Unlock()
	var ids []wire.BundleID
	for _, j := range h.holder.jobs[heldJobID] {
		ids = slices.AppendSeq(ids, maps.Keys(j.bundles))
	}
	return ids
}

// deliver reports that the launcher has stored n bundles.
func (h *runningHub) deliver(n int) {
	h.Apply(h.t.Context(), core.Effects{Transfers: sweep.Transfers{Discards: h.held()[:n]}})
}

// signal ends the hub as SIGTERM does. A node that leaves drops its jobs.
func (h *runningHub) signal() {
	h.Terminated()
	h.Apply(h.t.Context(), core.Effects{DroppedJobs: []wire.JobID{heldJobID}})
	h.exit()
}

// wantHeld checks that the hub offers n bundles, and that their files exist.
func (h *runningHub) wantHeld(n int) {
	t := h.t
	t.Helper()
	records := held.Paths(h.dir.Path)
	if ids := h.held(); len(ids) != n || len(records) != n {
		t.Fatalf("the hub offers %d bundles and has %d records, want %d", len(ids), len(records), n)
	}

	for _, path := range records {
		blobs := held.NewBlobs()
		must(t, blobs.ReadIndex(filepath.Dir(path)))
		if got, err := blobs.Blob(t.Context(), blake3.Sum256(journalBlob), nil); !bytes.Equal(got, journalBlob) {
			t.Errorf("got the blob %q and the error %v, want %q", got, err, journalBlob)
		}
	}
}

// Each hub of a site finds the results that its predecessors have not delivered, and only those.
func TestSuccessorsFindUndeliveredResults(t *testing.T) {
	const bundles = 3
	for name, tt := range map[string]struct {
		first, second int // the numbers of bundles that the two hubs deliver
		end           func(*runningHub)
	}{
		"a signal ends the second hub":           {0, 0, (*runningHub).signal},
		"both hubs deliver a part":               {1, 1, (*runningHub).signal},
		"the second hub exits at once":           {0, 0, func(h *runningHub) { h.exit() }},
		"the second hub exits after a part":      {0, 2, func(h *runningHub) { h.exit() }},
		"the second hub exits after all of them": {1, 2, func(h *runningHub) { h.exit() }},
	} {
		t.Run(name, func(t *testing.T) {
			base := filepath.Join(t.TempDir(), "base")
			first := startHub(t, base, "a")
			first.holdTasks(bundles)
			first.deliver(tt.first)
			first.signal()

			// Another process of the session keeps its directory from being removed.
			second := startHub(t, base, "a")
			other, err := sessiondir.Enter(base, testSession)
			must(t, err)
			defer other.Leave()

			second.wantHeld(bundles - tt.first)
			second.deliver(tt.second)
			tt.end(second)

			startHub(t, base, "a").wantHeld(bundles - tt.first - tt.second)
		})
	}
}

// The hubs of two sites may share a directory.
func TestHubLeavesResultsOfOtherSite(t *testing.T) {
	base := filepath.Join(t.TempDir(), "base")
	first := startHub(t, base, "a")
	first.holdTasks(1)
	first.signal()

	other := startHub(t, base, "b")
	if held := other.held(); len(held) > 0 {
		t.Errorf("the hub of another site offers %v", held)
	}
	other.signal()
	startHub(t, base, "a").wantHeld(1)
}

// offerStored sends the hub a launcher's request for the results of an ended job, and returns their number.
func (h *runningHub) offerStored(launcher wire.NodeID) int {
	list := h.serveList(h.t.Context(), transport.Peer{ID: launcher}, &wire.ListHeld{Offer: heldJobID, HasEnded: true})
	h.settle()
	return len(list.Bundles)
}

// The end of a job does not release its results.
func TestResultsOutliveTheirJob(t *testing.T) {
	base := filepath.Join(t.TempDir(), "base")
	h := startHub(t, base, "a")
	h.holdTasks(2)
	h.Apply(t.Context(), core.Effects{DroppedJobs: []wire.JobID{heldJobID}})

	if n := h.offerStored(testLauncher.ID); n != 2 {
		t.Errorf("the hub counts %d bundles, want 2", n)
	}
	h.wantHeld(2)
	h.exit()
	startHub(t, base, "a").wantHeld(2)
}

// The deletion of all records in a directory removes their files, whichever hub has stored them.
func TestDeleteByName(t *testing.T) {
	for name, tt := range map[string]struct {
		replaced bool
		remain   int
	}{
		"own copies":              {},
		"an earlier hub's copies": {replaced: true},
		"one of the own copies":   {remain: 1},
		"one of an earlier hub's": {replaced: true, remain: 1},
	} {
		t.Run(name, func(t *testing.T) {
			base := filepath.Join(t.TempDir(), "base")
			h := startHub(t, base, "a")
			h.holdTasks(2)
			if tt.replaced {
				h.signal()
				h = startHub(t, base, "a")
			}
			h.Apply(t.Context(), core.Effects{DroppedJobs: []wire.JobID{heldJobID}})

			names := held.Paths(h.dir.Path)
			h.holder.serveDelete(t.Context(), transport.Peer{}, &wire.DeleteHeld{Names: names[tt.remain:]})
			if records := held.Paths(h.dir.Path); len(records) != tt.remain {
				t.Errorf("the hub has the records %q, want %d", records, tt.remain)
			}
			h.storage.removing.Wait()
			if _, err := os.Stat(filepath.Dir(names[0])); (err == nil) != (tt.remain > 0) {
				t.Errorf("with %d records, the status of their directory is %v", tt.remain, err)
			}
		})
	}
}

// A bundle that the launcher could not store keeps its record, and is offered to the next launcher.
func TestUnstoredResultsWaitForNextLauncher(t *testing.T) {
	h := startHub(t, filepath.Join(t.TempDir(), "base"), "a")
	h.holdTasks(1)
	h.Apply(t.Context(), core.Effects{Transfers: sweep.Transfers{Withdrawals: h.held()}})

	for range 2 { // the launcher repeats its request
		if n := h.offerStored(wire.NodeID{9}); n != 1 {
			t.Errorf("the hub counts %d bundles for the next launcher, want 1", n)
		}
		h.wantHeld(1)
	}
	h.deliver(1)
	h.wantHeld(0)
}

// holdOriginal writes the record of a worker's result as a pilot on the hub's host does.
func (h *runningHub) holdOriginal(pilot wire.NodeID, missing uint32) (*held.Original, wire.Handover) {
	b := wire.WorkerBundle(wire.Attempt{Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}, Missing: missing})
	m := wire.Handover{Job: heldJobID, Epoch: 1, Primary: testLauncher.ID, Lease: time.Hour, Bundle: b}
	original, err := held.NewOriginal(h.dir.Path, "")
	must(h.t, err)
	if b.IsIncomplete() {
		original.KeepUnsendable()
	}
	noOutput := bytes.NewReader(make([]byte, 24))
	must(h.t, original.Hold(h.t.Context(), &held.Record{Site: "a", Pilot: pilot, Handover: m}, nil, noOutput, h.log))
	return original, m
}

// A hub offers the original of a pilot that is gone, unless some of its files cannot be sent.
func TestHubOffersOriginalOfLostPilot(t *testing.T) {
	for name, tt := range map[string]struct {
		pilot   wire.NodeID
		missing uint32
		want    int
	}{
		"connected pilot": {pilot: testPilot.ID},
		"lost pilot":      {pilot: wire.NodeID{7}, want: 1},
		"incomplete":      {pilot: wire.NodeID{7}, missing: 1},
	} {
		t.Run(name, func(t *testing.T) {
			h := startHub(t, filepath.Join(t.TempDir(), "base"), "a")
			h.holdOriginal(tt.pilot, tt.missing)
			found, _ := h.holder.search(nil)
			h.holder.offerFound(found)
			h.settle()
			if got := h.held(); len(got) != tt.want {
				t.Errorf("the hub offers %v, want %d bundles", got, tt.want)
			}
		})
	}
}

// A file that cannot be sent does not hold back the tasks of a lost pilot, and remains after their delivery.
func TestHubOffersTasksWithUnsendableFile(t *testing.T) {
	h := startHub(t, filepath.Join(t.TempDir(), "base"), "a")
	exit := wire.Exit{Reason: wire.ExitProgram}
	b := wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Attempt: 1, Exit: exit}, {Index: 1, Attempt: 1, Exit: exit, Missing: 1}}}
	m := wire.Handover{Job: heldJobID, Epoch: 1, Primary: testLauncher.ID, Lease: time.Hour, Bundle: b}
	original, err := held.NewOriginal(h.dir.Path, t.TempDir())
	must(t, err)
	original.KeepUnsendable()
	must(t, original.Hold(t.Context(), &held.Record{Site: "a", Pilot: wire.NodeID{7}, Handover: m}, nil, nil, h.log))

	found, _ := h.holder.search(nil)
	h.holder.offerFound(found)
	h.settle()
	if got := h.held(); len(got) != 1 {
		t.Fatalf("the hub offers %v, want one bundle", got)
	}

	h.deliver(1)
	h.exit()
	if records := held.Paths(h.dir.Path); len(records) != 1 || !held.IsUnsendable(records[0]) {
		t.Errorf("got the records %q, want only that of the unsendable file", records)
	}
	_, err = os.Stat(original.Files())
	must(t, err)
}

// A hub that already offers a pilot's original must keep the copy that this pilot then sends.
func TestCopyReplacesOriginal(t *testing.T) {
	h := startHub(t, filepath.Join(t.TempDir(), "base"), "a")
	original, m := h.holdOriginal(testPilot.ID, 0)
	h.offerStored(testLauncher.ID)

	ho := h.holder
	j, release, err := ho.reserve(heldJobID, 0)
	must(t, err)
	defer release()
	output := &heldOutput{lease: j.lease}
	output.record, err = ho.save(j, output, testPilot.ID, &m)
	must(t, errors.Join(err, ho.hold(j, output, testPilot.ID, &m), original.Delete()))

	if records := held.Paths(h.dir.Path); len(records) != 1 || len(h.held()) != 1 {
		t.Errorf("the hub has the records %q, and offers %v; want its copy", records, h.held())
	}
}

// Results in the shared directory survive the loss of the hub's own directory.
func TestResultsInSharedDirectorySurviveReboot(t *testing.T) {
	skip.UnlessUnix(t, "hubs run only on Unix")
	shared, err := sessiondir.Enter(filepath.Join(t.TempDir(), "shared"), testSession)
	must(t, err)
	t.Cleanup(func() { must(t, shared.Leave()) })
	rec := &boot.Record{Site: "a", Shared: shared.Path}

	first := startHubWith(t, filepath.Join(t.TempDir(), "before"), rec)
	first.holdTasks(2)
	first.signal()

	second := startHubWith(t, filepath.Join(t.TempDir(), "after"), rec)
	if held := second.held(); len(held) != 2 {
		t.Errorf("the second hub has the bundles %v, want two", held)
	}
}
