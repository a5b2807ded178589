package results

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestRecordsForSite(t *testing.T) {
	const run = "runs/abcdefgh/"
	want := []string{run + "report.json", run + "run.json", run + "take-over-1-inputs.sha256", "tasks.csv"}
	private := []string{
		"runs/tasks.jsonl", "runs/result-files.jsonl", "runs/in-place.json",
		run + "request.json", run + "events.jsonl", run + "events.jsonl.gz", run + "changes.patch", run + "shared-inputs.csv",
	}
	out := t.TempDir()
	for _, name := range slices.Concat(want, private) {
		disktest.Write(t, out, map[string]string{name: "x"})
	}

	built, err := staging.Build(t.Context(), recordFiles(out), staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	entries, err := built.Entries()
	var got []string
	for _, e := range entries {
		if disktest.Read(out, filepath.FromSlash(e.File.Path)) != "" {
			got = append(got, e.File.Path)
		}
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

// connectHub returns a launcher's agent, and the ID of a hub that passes each request for an output directory to seen.
func connectHub(t *testing.T, seen func(*wire.OutRequest)) (*agent.Agent, wire.NodeID) {
	t.Helper()
	authority, err := ca.NewAuthority("abcdefgh", 0)
	if err != nil {
		t.Fatal(err)
	}
	id, err := authority.Identity(wire.RoleLauncher, "laptop")
	if err != nil {
		t.Fatal(err)
	}
	ep, err := transport.New(transport.Config{Identity: id})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ep.Close() })

	serve := transport.Handle(func(_ context.Context, _ transport.Peer, m *wire.OutRequest) *wire.OutReply {
		seen(m)
		return new(wire.OutReply)
	})
	hub := hostile.Connect(t, authority, ep, map[wire.StreamKind]transport.Handler{wire.StreamOutDir: serve})

	a := agent.New(system.Real{}, nil, nil)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { a.Run(t.Context(), ep, agent.Member(system.Real{}, id)) })
	if err := a.Call(t.Context(), func(mono.Instant, *core.Node) {}); err != nil { // the agent runs
		t.Fatal(err)
	}
	return a, hub.ID()
}

// The table changes while End waits for the hub. The hub is offered the new table, because the old one can no longer be read.
func TestRecordsChangeDuringWaitForHub(t *testing.T) {
	out := t.TempDir()
	disktest.Write(t, out, map[string]string{tasks.TableName: "before"})

	ends := make(chan *wire.EndOut, 1)
	a, hub := connectHub(t, func(m *wire.OutRequest) {
		if m.End != nil {
			ends <- m.End
		}
	})
	changeTable := sync.OnceFunc(func() { disktest.Write(t, out, map[string]string{tasks.TableName: "after the wait"}) })
	awaitHub := func(context.Context) (wire.NodeID, error) {
		changeTable()
		return hub, nil
	}

	d := NewSiteDir(SiteConfig{Job: wire.JobID{1}, Agent: a, Hub: awaitHub})
	d.openedAt = hub
	d.wasOpened.Store(true)
	if err := d.End(t.Context(), &record.Out{Path: out}, false); err != nil {
		t.Fatal(err)
	}

	want, err := staging.Build(t.Context(), recordFiles(out), staging.BuildOptions{Adapt: protectRecords})
	if err != nil {
		t.Fatal(err)
	}
	if got := (<-ends).Root; got != want.Root() {
		t.Errorf("the hub is offered the records %v, want %v", got, want.Root())
	}
}
