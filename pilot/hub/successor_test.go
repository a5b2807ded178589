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
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

const testSession = "abcdefgh"

var (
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
	h.Start(identity, nil)
	h.holder.busy.Wait()
	return h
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
	records := sessiondir.HeldRecords(h.dir.Path)
	if held := h.held(); len(held) != n || len(records) != n {
		t.Fatalf("the hub offers %d bundles and has %d records, want %d", len(held), len(records), n)
	}

	for _, path := range records {
		blobs, err := readIndex(filepath.Dir(path))
		must(t, err)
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

// offerStored sends the hub a launcher's request for the stored results, and returns the number in its answer.
func (h *runningHub) offerStored(launcher wire.NodeID) int {
	stored := h.serveStored(h.t.Context(), transport.Peer{ID: launcher}, &wire.OfferStored{Job: heldJobID})
	h.holder.busy.Wait()
	return int(stored.Bundles)
}

// The end of a job does not release its results. Only the end of their retention removes them.
func TestResultsOutliveTheirJob(t *testing.T) {
	for name, tt := range map[string]struct {
		expired []wire.JobID
		remain  int
	}{
		"the job ends":       {nil, 2},
		"the retention ends": {[]wire.JobID{heldJobID}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			base := filepath.Join(t.TempDir(), "base")
			h := startHub(t, base, "a")
			h.holdTasks(2)
			h.Apply(t.Context(), core.Effects{DroppedJobs: []wire.JobID{heldJobID}, Expired: tt.expired})

			if n := h.offerStored(testLauncher.ID); n != tt.remain {
				t.Errorf("the hub counts %d bundles, want %d", n, tt.remain)
			}
			h.wantHeld(tt.remain)
			h.exit()
			startHub(t, base, "a").wantHeld(tt.remain)
		})
	}
}

// The release of a complete job removes its files, whichever hub has stored them. Those of other jobs and retained
// results remain.
func TestReleaseOfCompleteJob(t *testing.T) {
	endJob := func(h *runningHub) { h.Apply(t.Context(), core.Effects{DroppedJobs: []wire.JobID{heldJobID}}) }
	otherJob := wire.JobID{2}
	for name, tt := range map[string]struct {
		released           wire.JobID
		replaced, retained bool
		remain             int
	}{
		"own copy":            {released: heldJobID},
		"earlier hub's copy":  {released: heldJobID, replaced: true},
		"another job":         {released: otherJob, remain: 2},
		"one retained result": {released: heldJobID, retained: true, remain: 1},
	} {
		t.Run(name, func(t *testing.T) {
			base := filepath.Join(t.TempDir(), "base")
			h := startHub(t, base, "a")
			h.holdTasks(2)
			dir := filepath.Dir(sessiondir.HeldRecords(h.dir.Path)[0])
			if tt.retained {
				must(t, h.holder.retain(testLauncher.ID, h.held()[0]))
			}
			if tt.replaced {
				h.signal()
				h = startHub(t, base, "a")
			}
			endJob(h)

			h.serveRelease(t.Context(), transport.Peer{}, &wire.ReleaseStored{Jobs: []wire.JobID{tt.released}})
			if records := sessiondir.HeldRecords(h.dir.Path); len(records) != tt.remain {
				t.Errorf("the hub has the records %q, want %d", records, tt.remain)
			}
			h.storage.removing.Wait()
			if _, err := os.Stat(dir); (err == nil) != (tt.remain > 0) {
				t.Errorf("with %d records, the status of their directory is %v", tt.remain, err)
			}
		})
	}
}

// An earlier hub's job may never be announced again. The wait for it ends when its results are released.
func TestInheritingEndsWithRelease(t *testing.T) {
	h := startHub(t, filepath.Join(t.TempDir(), "base"), "a")
	h.holdTasks(1)
	records := h.holder.recordsOf(heldJobID)
	records[0].Handover.Job = wire.JobID{2}
	h.holder.releaseStored(&wire.ReleaseStored{Jobs: []wire.JobID{heldJobID}})

	defer time.AfterFunc(time.Minute, h.exit).Stop()
	must(t, h.holder.inherit(filepath.Dir(records[0].path), records))
}

// A launcher releases a bundle that it could not store, after it has asked the hub to retain it. No hub may offer that
// bundle to the same launcher again.
func TestRetainedResultsWaitForNextLauncher(t *testing.T) {
	base := filepath.Join(t.TempDir(), "base")
	first := startHub(t, base, "a")
	first.holdTasks(1)
	must(t, first.holder.retain(testLauncher.ID, first.held()[0]))
	first.deliver(1)
	first.exit()

	h := startHub(t, base, "a")
	if n := h.offerStored(testLauncher.ID); n > 0 || len(h.held()) > 0 {
		t.Fatalf("the hub counts %d bundles for the same launcher, and offers %v", n, h.held())
	}

	next := wire.NodeID{9}
	for range 2 { // the launcher repeats its request
		if n := h.offerStored(next); n != 1 {
			t.Errorf("the hub counts %d bundles for the next launcher, want 1", n)
		}
		h.wantHeld(1)
	}
	h.deliver(1)
	h.wantHeld(0)
}

// Results in the shared directory survive the loss of the hub's own directory.
func TestResultsInSharedDirectorySurviveReboot(t *testing.T) {
	skip.UnlessUnix(t, "hubs run only on Unix")
	shared, err := sessiondir.Enter(filepath.Join(t.TempDir(), "shared"), testSession)
	must(t, err)
	t.Cleanup(func() { must(t, shared.Leave()) })
	rec := &boot.Record{Site: "a", Publish: []string{filepath.Join(shared.Path, "hubs")}, HoldInShared: true}

	first := startHubWith(t, filepath.Join(t.TempDir(), "before"), rec)
	first.holdTasks(2)
	first.signal()

	second := startHubWith(t, filepath.Join(t.TempDir(), "after"), rec)
	if held := second.held(); len(held) != 2 {
		t.Errorf("the second hub has the bundles %v, want two", held)
	}
}
