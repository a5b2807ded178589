package gang

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// The next launcher counts a worker as done only if its results were collected.
func TestOnlyCollectedWorkersAreDone(t *testing.T) {
	dir := t.TempDir()
	log := slog.New(slog.DiscardHandler)
	first := newCollections(dir, log)
	for rank, err := range []error{nil, io.ErrUnexpectedEOF} {
		var c core.Collect
		c.Bundle.Worker = &wire.WorkerEnd{Attempt: wire.Attempt{Rank: uint32(rank), Attempt: 1}}
		c.Bundle.Worker.Result.Exit.Reason = wire.ExitProgram
		if got := first.collected(c, nil, err); !errors.Is(got, err) {
			t.Errorf("rank %d: got %v, want %v", rank, got, err)
		}
	}
	if err := first.append([]byte("{half a line")); err != nil {
		t.Fatal(err)
	}

	earlier := make(earlierWorkers)
	for rank, state := range []record.WorkerState{record.WorkerRunning, record.WorkerDone, record.WorkerLost} {
		earlier.replay(record.Event{Data: record.WorkerChanged{Rank: rank, Attempt: 1, State: state, Node: "01"}})
	}
	second := newCollections(dir, log)
	list, err := second.load()
	if err != nil {
		t.Fatal(err)
	}
	earlier.markCollected(list)

	var got []job.Change
	for _, w := range earlier.byRank() {
		got = append(got, w.Change)
	}
	if want := []job.Change{job.Done, job.Running, job.Lost}; !slices.Equal(got, want) {
		t.Errorf("got the workers %v, want %v", got, want)
	}
	if !earlier.wasGranted(wire.Key{Rank: 2, Attempt: 1}) || earlier.wasGranted(wire.Key{Rank: 2, Attempt: 2}) {
		t.Error("exactly the first attempt of rank 2 should count as granted")
	}
}

// A launcher that is stopped during its roll call gives up an attempt that it has invented. The next one must still
// accept the result of the real attempt.
func TestUnseenAttemptIsIgnored(t *testing.T) {
	earlier := make(earlierWorkers)
	earlier.replay(record.Event{Data: record.WorkerChanged{Attempt: 1, State: record.WorkerGranted, Site: "das"}})
	earlier.replay(record.Event{Data: record.WorkerChanged{Attempt: 2, State: record.WorkerLost}})

	want := job.EarlierWorker{Attempt: wire.Attempt{Attempt: 1}, Site: "das", Change: job.Running}
	if got := earlier[0]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// An attach asks again for results that were not downloaded, unless it is known that no hub can offer them.
func TestUnconfirmedRetentionIsAttachable(t *testing.T) {
	for name, tt := range map[string]struct {
		undelivered *record.Undelivered
		want        bool
	}{
		"downloaded":                {nil, false},
		"retained":                  {&record.Undelivered{Path: "/results", Attachable: true}, true},
		"holder did not answer":     {&record.Undelivered{Reason: "no route"}, true},
		"files that cannot be sent": {&record.Undelivered{Path: "/results"}, false},
	} {
		if got := len(withoutAttachable([]collection{{Undelivered: tt.undelivered}})) == 0; got != tt.want {
			t.Errorf("%s: attachable = %v, want %v", name, got, tt.want)
		}
	}
}

// A short job is never saved, unless a hub waits for that.
func TestSaverDelay(t *testing.T) {
	for name, c := range map[string]struct {
		runs  time.Duration
		hurry bool
		want  bool
	}{
		"short":   {inputs.SaveAfter / 2, false, false},
		"long":    {inputs.SaveAfter * 2, false, true},
		"hurried": {inputs.SaveAfter / 2, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.runs)
			defer cancel()
			s := newSaver(inputs.SaveAfter)
			saved := false
			s.start(ctx, func() { saved = true })
			if c.hurry {
				s.hurry(ctx)
			}

			s.wait()
			if saved != c.want {
				t.Errorf("%s: saved = %v, want %v", name, saved, c.want)
			}
		})
	}
}

func TestWhyARestartGetsNoFiles(t *testing.T) {
	r := &restarts{
		sites: func() []*sites.Site { return []*sites.Site{{Name: "vault", DataStaysAtSite: true}} },
		lost:  map[uint32]wire.ExitReason{1: wire.ExitLost, 2: wire.ExitDrained},
	}
	if why := r.whyNoFiles(0, "lab", "lab"); why != "" {
		t.Errorf("a retry at the same site has the reason %q, want none", why)
	}

	golden.Check(t, "lost", r.whyNoFiles(1, "", "lab"))
	golden.Check(t, "drained", r.whyNoFiles(2, "", "lab"))
	for _, savedAt := range []string{"das", "vault", "guest-1"} {
		golden.Check(t, savedAt, r.whyNoFiles(2, savedAt, "lab"))
	}
}

// A hub removes its copy of a stopped worker's results only if this launcher has stored them completely.
func TestStoredWorkers(t *testing.T) {
	attempt := wire.Attempt{Attempt: 1}
	for name, tt := range map[string]struct {
		save    bool
		missing string
		err     error
		want    bool
	}{
		"complete":            {want: true},
		"failed download":     {err: io.ErrUnexpectedEOF},
		"retained files":      {err: new(agent.NotStoredError)},
		"missing stdout":      {missing: "the disk was full"},
		"files for a restart": {save: true},
	} {
		c := newCollections(t.TempDir(), slog.New(slog.DiscardHandler))
		c.put(collection{Attempt: attempt, Missing: tt.missing})

		download := core.Collect{Save: tt.save, Bundle: wire.WorkerBundle(attempt, wire.Result{})}
		if err := c.collected(download, nil, tt.err); !errors.Is(err, tt.err) {
			t.Errorf("%s: got the error %v, want %v", name, err, tt.err)
		}
		if got := c.hasStored(download.Bundle.StoredWorker(download.Job)); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
