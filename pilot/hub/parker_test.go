package hub

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
)

// A hub serves a parked bundle under its original name, although its files have moved. It removes them when the bundle
// is released.
func TestHubServesParkedBundle(t *testing.T) {
	h := startHub(t, filepath.Join(t.TempDir(), "base"), "a")
	dir := h.dir.Own("bundle")
	for _, task := range []string{"0", "1"} {
		must(t, os.MkdirAll(filepath.Join(dir, task), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, task, "result"), []byte("result of "+task), 0o600))
	}
	root, err := os.OpenRoot(dir)
	must(t, err)
	defer root.Close()
	found, err := staging.Collect(t.Context(), root)
	must(t, err)

	// The launcher has accepted only the first task.
	name := found.Set.Name()
	ended := []wire.TaskEnd{{Index: 0, Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}
	bundle := wire.Bundle{Seq: 1, Ended: ended, Root: name.Root, Times: name.Times}
	h.agent.Library().Add(heldJobID, found.Set)
	retained, err := NewParker(h.agent, h.dir, "true", "true", slog.New(slog.DiscardHandler)).Park(t.Context(), dir, &wire.Retain{
		Bundle: bundle.ID(heldJobID),
		Lease:  time.Hour,
		Root:   name.Root,
		Times:  name.Times,
		Tasks:  []wire.TaskNumber{{Index: 0, Number: 7}},
		Offer:  &wire.Handover{Job: heldJobID, Primary: wire.NodeID{9}, Lease: time.Hour, Bundle: bundle},
	}, nil)
	must(t, err)
	h.agent.Library().Remove(heldJobID, found.Set)
	if _, err := os.Stat(filepath.Join(retained.Dir, sessiondir.TaskName(wire.TaskNumber{Number: 7}), "result")); err != nil {
		t.Errorf("the user cannot copy the results: %v", err)
	}

	if n := h.offerStored(testLauncher.ID); n != 1 {
		t.Fatalf("the hub counts %d bundles, want 1", n)
	}
	request := staging.LocalRequest(t.Context(), h.agent.Library().Lookup)
	request.Job = heldJobID
	request.Set = name
	copied, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer copied.Close()
	_, err = new(staging.Gathered).Fetch(t.Context(), staging.ResultRequest{Request: request}, copied)
	must(t, err)
	for _, task := range []string{"0", "1"} {
		if got, err := copied.ReadFile(task + "/result"); string(got) != "result of "+task {
			t.Errorf("task %s has the result %q, error %v", task, got, err)
		}
	}

	h.deliver(1)
	h.exit()
	if _, err := os.Stat(filepath.Dir(retained.Dir)); err == nil {
		t.Error("the directory of the delivered results remains")
	}
}
