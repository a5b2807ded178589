package replica

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

func newPilotEndpoint(h keepingHub) *transport.Endpoint {
	authority, err := ca.NewAuthority("abcdefgh", 0)
	h.check(err)
	identity, err := authority.Identity(wire.RolePilot, "das")
	h.check(err)
	e, err := transport.New(transport.Config{Identity: identity, Logger: slog.New(slog.DiscardHandler)})
	h.check(err)
	h.t.Cleanup(func() { e.Close() })
	return e
}

// A pilot without a launcher holds only the newest checkpoint of a program. The workers of a parallel job need several,
// so that there is a step for which each of them has one.
func TestPilotHoldsNewestCheckpoints(t *testing.T) {
	for name, tt := range map[string]struct {
		program Program
		want    []string
	}{
		"task":        {Program{Task: true, Workers: 2}, []string{"5"}},
		"one worker":  {Program{Workers: 1}, []string{"5"}},
		"two workers": {Program{Workers: 2}, []string{"3", "4", "5"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newKeepingHub(t, t.TempDir())
			h.Endpoint = newPilotEndpoint(h)
			h.Disk = &PilotDisk{NewDir: func(int64) (string, error) {
				dir := h.KeptDir()
				return dir, os.Mkdir(dir, 0o700)
			}}
			f := &Follower{Program: tt.program, node: h.Node}
			f.Launcher = func() (wire.NodeID, bool) { return wire.NodeID{}, true }

			for number := range uint32(5) {
				data := []byte{byte(number)}
				chunk := wire.Chunk{Digest: blake3.Sum256(data), Size: 1}
				v := snapshot.New(h.Store)
				v.Files = []snapshot.File{{File: wire.File{Path: "state", Mode: 0o600, Size: 1, Chunks: []wire.Chunk{chunk}}}}
				h.check(v.Put(chunk.Digest, data))
				h.check(v.Seal())
				f.updateRecords(t.Context(), &wire.NewVersion{Version: h.Hold(v), Checkpoint: number + 1})
			}

			var got []string
			for _, path := range h.KeptRecords() {
				got = append(got, filepath.Base(path)[len(RecordPrefix):])
			}
			slices.Sort(got)
			if !slices.Equal(got, tt.want) {
				t.Errorf("got the checkpoints %q, want %q", got, tt.want)
			}
		})
	}
}

// A pilot removes its record once the hub has accepted the checkpoint. The hub therefore writes its own, even if it has
// already found that of the pilot.
func TestHubCopiesInheritedCheckpoint(t *testing.T) {
	h := newKeepingHub(t, t.TempDir())
	dir := t.TempDir()
	ofPilot := keptRecord{Job: keptOrder.Job, Site: keptOrder.Site}
	ofPilot.Deposit.Checkpoint = wire.Checkpoint{Of: wire.Attempt{Rank: 1, Attempt: 1}, Version: wire.FileVersion{Ticket: wire.Ticket{1}}}
	h.check(ofPilot.write(dir))
	h.KeptRecords = func() []string { return []string{ofPilot.pathIn(dir)} }
	h.manageDepot(&keptOrder)

	h.store(wire.RolePilot, 1)
	removeKept(ofPilot.pathIn(dir))
	h.restart().expect(keptOrder, 1)
}

func TestHubAnswersWhileSharedDirHangs(t *testing.T) {
	h := newKeepingHub(t, t.TempDir())
	h.expect(keptOrder)
	h.PilotRecords = func() []string {
		if !h.mu.TryLock() {
			t.Error("the node is locked while it lists the shared directory")
			return nil
		}
		h.mu.Unlock()
		return nil
	}
	h.manageDepot(&keptOrder)
}

func TestProgramEndsWhileSharedDirHangs(t *testing.T) {
	h := newKeepingHub(t, t.TempDir())
	hangs := make(chan struct{})
	h.Hub = func() wire.NodeID { return wire.NodeID{} }
	h.Disk = &PilotDisk{IsShared: true, NewDir: func(int64) (string, error) {
		close(hangs)
		select {
		case <-t.Context().Done():
		case <-time.After(time.Minute):
			t.Error("End waits for the shared directory")
		}
		return "", os.ErrDeadlineExceeded
	}}

	ctx, stop := context.WithCancel(t.Context())
	f := &Follower{node: h.Node, stop: stop}
	f.Launcher = func() (wire.NodeID, bool) { return wire.NodeID{}, true }
	v := snapshot.New(h.Store)
	h.check(v.Seal())
	f.latest.Store(&wire.NewVersion{Version: h.Hold(v), Checkpoint: 1})
	f.running.Go(func() { f.depositCheckpoints(ctx) })

	<-hangs
	f.End(false, wire.Exit{})
}
