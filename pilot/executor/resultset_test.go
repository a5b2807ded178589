//go:build linux

package executor

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A pilot keeps the files that it cannot send after it has delivered the rest of their bundle. On an instance it does
// not, because their record would keep the instance running.
func TestUnsendableFilesOutliveDelivery(t *testing.T) {
	deep := "mkdir -p " + strings.Repeat("d/", 205) + " && touch " + strings.Repeat("d/", 205) + "a.out"
	for name, tt := range map[string]struct {
		rented bool
		kept   int
	}{
		"host":     {kept: 1},
		"instance": {rented: true},
	} {
		t.Run(name, func(t *testing.T) {
			x := newExecutor(t, 1)
			x.Holds = true
			x.Rented = tt.rented
			wantRecords := func(when string, sendable int) {
				t.Helper()
				all := held.Paths(x.Dir.Path)
				others := slices.DeleteFunc(slices.Clone(all), held.IsUnsendable)
				if len(others) != sendable || len(all) != sendable+tt.kept {
					t.Errorf("%s: got the records %q, want %d for a hub and %d for unsendable files", when, all, sendable, tt.kept)
				}
			}

			s := newSweepOn(t, x, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, taskWithArgs(deep))
			s.sendBatch(false, 0, 1)
			s.awaitEnds(1)
			wantRecords("before the delivery", 1)

			x.Apply(t.Context(), core.Effects{Transfers: sweep.Transfers{Discards: []wire.BundleID{{Job: s.job, Seq: 1}}}})
			if err := x.Close(); err != nil {
				t.Fatal(err)
			}
			wantRecords("after the delivery", 0)
		})
	}
}

// A pilot that leaves before the hub has accepted a set still has the only copy.
func TestOriginalOutlivesUnfinishedHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &Executor{
			Config: Config{
				Agent: agent.New(system.Real{}, nil, nil), // it does not run, so no handover can succeed
				Dir:   &sessiondir.Dir{Path: t.TempDir()},
				Holds: true,
			},
			handovers: semaphore.NewWeighted(1),
		}
		x.reserve.Dir = t.TempDir()
		b := wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Exit: wire.Exit{Reason: wire.ExitProgram}}}}
		r := x.newResultSet(t.Context(), b.ID(wire.JobID{1}), slog.New(slog.DiscardHandler), nil)
		r.moveToOriginal()
		r.hold(new(core.Start), b)

		x.running.Go(func() { r.handOver(&wire.Handover{Job: r.id.Job, Bundle: b}) })
		synctest.Wait()
		r.withdraw()
		x.running.Wait()
		r.release(undelivered)

		if records := held.Paths(x.Dir.Path); len(records) != 1 {
			t.Errorf("got the records %q, want the original", records)
		}
	})
}

// The end of a job withdraws a set that the launcher has just acknowledged, before the removal of that set has begun.
func TestDiscardedSetLeavesNoRecord(t *testing.T) {
	x := newExecutor(t, 1)
	x.Holds = true
	s := newSweepOn(t, x, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, taskWithArgs("exit 1"))
	s.sendBatch(false, 0, 1)
	s.awaitEnds(1)

	id := wire.BundleID{Job: s.job, Seq: 1}
	x.findResultSet(id).drop = func(fate) {} // as if its goroutine were late
	x.Apply(t.Context(), core.Effects{Transfers: sweep.Transfers{Discards: []wire.BundleID{id}}})
	if err := x.tasks[s.job].results.close(); err != nil {
		t.Fatal(err)
	}
	if records := held.Paths(x.Dir.Path); len(records) > 0 {
		t.Errorf("got the records %q, want none", records)
	}
}
