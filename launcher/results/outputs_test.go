package results

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

const testSession = "aaaaaaaa"

var (
	testJob       = wire.JobID{1}
	pilotA        = wire.Peer{ID: wire.NodeID{1}, Role: wire.RolePilot, Site: "lab"}
	pilotB        = wire.Peer{ID: wire.NodeID{2}, Role: wire.RolePilot, Site: "lab"}
	hub           = wire.Peer{ID: wire.NodeID{3}, Role: wire.RoleHub, Site: "lab"}
	errConnection = errors.New("connection lost")
)

// A fixture has the Outputs of one job, and implements [Holders] in memory. It runs in a synctest bubble.
type fixture struct {
	t       *testing.T
	outputs *Outputs
	out     *record.Out
	serving sync.WaitGroup

	mu       sync.Mutex
	sets     map[wire.NodeID]*staging.Set  // the files that each node serves
	stalled  map[wire.NodeID]chan struct{} // a node with an entry answers only after it is closed
	gone     map[wire.NodeID]bool
	heldIn   string // see [Location]
	expects  bool   // ExpectResults has been called
	warnings int
}

func withFixture(t *testing.T, test func(t *testing.T, w *fixture)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &fixture{
			t:       t,
			sets:    make(map[wire.NodeID]*staging.Set),
			stalled: make(map[wire.NodeID]chan struct{}),
			gone:    make(map[wire.NodeID]bool),
			heldIn:  "/scratch/s-" + testSession,
		}
		state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
		w.must(err)
		dir, err := state.Create(record.Header{Run: testSession, Time: time.Now()})
		w.must(err)
		defer dir.Close()
		w.out, err = record.CreateOut("", filepath.Join(t.TempDir(), "out"), testSession, 0)
		w.must(err)
		defer w.out.Close()
		events := record.NewEmitter(testSession, dir.Journal, func(e record.Event) {
			if _, ok := e.Data.(record.Warned); ok {
				w.locked(func() { w.warnings++ })
			}
		})
		defer events.Close()
		w.outputs = NewOutputs(Config{
			Job:        testJob,
			Dir:        dir.Path,
			Out:        w.out,
			Holders:    w,
			Attachable: true,
			Library:    new(staging.Library),
			Events:     events,
			Log:        slog.New(slog.DiscardHandler),
		})
		defer w.serving.Wait()
		defer w.outputs.Close()
		test(t, w)
	})
}

func (w *fixture) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *fixture) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *fixture) OpenFetch(ctx context.Context, node wire.NodeID) (staging.Stream, error) {
	var stalled chan struct{}
	w.locked(func() { stalled = w.stalled[node] })
	if stalled != nil {
		select {
		case <-stalled:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	var set *staging.Set
	w.locked(func() { set = w.sets[node] })
	if set == nil {
		return nil, errConnection
	}
	here, there := staging.NewPipe()
	w.serving.Go(func() {
		staging.Serve(context.Background(), there, func(wire.JobID) (staging.Source, error) { return set, nil })
	})
	return here, nil
}

func (w *fixture) Locate(_ context.Context, node wire.NodeID) (Location, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.gone[node] {
		return Location{}, ErrNodeGone
	}
	site := &sites.Site{Name: "lab", URLs: []*url.URL{{Scheme: "ssh", Host: "head"}}}
	if node == hub.ID {
		return Location{Role: wire.RoleHub, Site: site, HeldIn: w.heldIn}, nil
	}
	return Location{Role: wire.RolePilot, Site: site, HeldOn: "node1", HeldIn: w.heldIn}, nil
}

func (w *fixture) ExpectResults() { w.locked(func() { w.expects = true }) }

// finish grants an attempt of a rank to a pilot. The attempt's only output file is "result", with the
// given text.
func (w *fixture) finish(pilot wire.Peer, rank, attempt uint32, text string) core.Collect {
	w.t.Helper()
	file := filepath.Join(w.t.TempDir(), "result")
	w.must(os.WriteFile(file, []byte(text), 0o600))
	built, err := staging.Build(w.t.Context(), []staging.Input{{Src: file, Dst: "result"}}, staging.BuildOptions{})
	w.must(err)
	w.locked(func() { w.sets[pilot.ID] = built.Set })
	key := wire.Key{Job: testJob, Rank: rank, Attempt: attempt}
	w.outputs.Grant(key, pilot)
	name := built.Name()
	return core.Collect{Job: testJob, Node: pilot.ID, Bundle: wire.WorkerBundle(key.Bundle().Worker, wire.Result{Root: name.Root, Times: name.Times})}
}

// stall makes a node answer no fetch until resume is called.
func (w *fixture) stall(node wire.Peer) (resume func()) {
	c := make(chan struct{})
	w.locked(func() { w.stalled[node.ID] = c })
	return func() { close(c) }
}

// start runs f in a goroutine until it blocks. The returned function waits for its error.
func start(f func() error) (wait func() error) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	synctest.Wait()
	return func() error { return <-done }
}

func (w *fixture) collect(c core.Collect) (wait func() error) {
	return start(func() error { return w.outputs.Collect(w.t.Context(), c) })
}

// wantResult checks the file of a rank. An empty text means that there must be none.
func (w *fixture) wantResult(rank int, want string) {
	w.t.Helper()
	got, err := os.ReadFile(filepath.Join(w.out.Path, record.WorkerName(rank), "result"))
	if string(got) != want {
		w.t.Errorf("result of worker %d: %q (%v), want %q", rank, got, err, want)
	}
}

func (w *fixture) wantWarnings(want int) {
	w.t.Helper()
	synctest.Wait()
	w.locked(func() {
		if w.warnings != want {
			w.t.Errorf("%d warnings, want %d", w.warnings, want)
		}
	})
}

// A fullDisk fails every write until it is freed.
type fullDisk struct {
	mu     sync.Mutex
	freed  bool
	writes int
}

func (d *fullDisk) store(context.Context, staging.ResultRequest) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writes++
	if d.freed {
		return nil
	}
	return staging.DestinationError(syscall.ENOSPC)
}

func (w *fixture) receive(holder wire.Peer, rank uint32, d *fullDisk) (wait func() error) {
	set := &ResultSet{Holder: holder.ID, ID: wire.Key{Job: testJob, Rank: rank, Attempt: 1}.Bundle()}
	return start(func() error { return w.outputs.Receive(w.t.Context(), set, d.store) })
}

func TestResultArrivesTwice(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		c := w.finish(pilotA, 0, 1, "once")
		resume := w.stall(pilotA)
		first := w.collect(c)
		second := w.collect(c)
		resume()
		errs := []error{first(), second(), w.collect(c)()}
		stored := false
		for _, err := range errs {
			stored = stored || err == nil
			if err != nil && !errors.Is(err, staging.ErrSuperseded) {
				t.Errorf("Collect: %v", err)
			}
		}
		if !stored {
			t.Errorf("no Collect has succeeded: %v", errs)
		}
		w.wantResult(0, "once")
		w.wantWarnings(0)
	})
}

func TestOlderAttemptArrivesLast(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		older := w.finish(pilotA, 0, 1, "older")
		w.must(w.collect(w.finish(pilotB, 0, 2, "newer"))())
		if err := w.collect(older)(); !errors.Is(err, staging.ErrSuperseded) {
			t.Errorf("Collect of the older attempt: %v, want ErrSuperseded", err)
		}
		w.wantResult(0, "newer")
		w.wantWarnings(0)
	})
}

func TestHolderDies(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.stall(pilotA)
		resume := w.stall(pilotB)
		lost := w.collect(w.finish(pilotA, 0, 1, "lost"))
		other := w.collect(w.finish(pilotB, 1, 1, "other"))
		w.outputs.Lost(pilotA.ID)
		if err := lost(); !errors.Is(err, ErrNodeGone) {
			t.Errorf("Collect: %v, want ErrNodeGone", err)
		}
		resume()
		w.must(other())
		w.wantResult(0, "")
		w.wantResult(1, "other")
		w.wantWarnings(0)
	})
}

func TestHubTakesOverFromADyingPilot(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		resume := w.stall(pilotA)
		c := w.finish(pilotA, 0, 1, "handed over")
		wait := w.collect(c)
		w.locked(func() {
			w.sets[hub.ID] = w.sets[pilotA.ID]
			delete(w.sets, pilotA.ID)
		})
		w.outputs.HeldByHub(c.ID().Key(), hub)
		w.outputs.Lost(pilotA.ID)
		resume()
		w.must(wait())
		w.wantResult(0, "handed over")
	})
}

// Results wait for as long as the disk is full. The user gets one warning at the start and one at
// the end, however many results wait.
func TestFullDiskIsFreed(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		var d fullDisk
		first := w.receive(pilotA, 0, &d)
		second := w.receive(pilotB, 1, &d)
		<-time.After(time.Hour + time.Second/2)
		w.wantWarnings(1)
		d.mu.Lock()
		d.freed = true
		writes := d.writes
		d.mu.Unlock()
		w.must(errors.Join(first(), second()))
		w.wantWarnings(2)
		if writes > 300 || w.expects {
			t.Errorf("%d writes in an hour, sets left at the site: %v; want two a minute for each set, and none", writes, w.expects)
		}
	})
}

// An interrupt leaves the results that wait for the disk at their site.
func TestFullDiskAtTheEnd(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		var d fullDisk
		waits := []func() error{w.receive(pilotA, 0, &d), w.receive(pilotA, 1, &d)}
		w.outputs.StopWaiting()
		for _, wait := range waits {
			err := wait()
			left, ok := errors.AsType[*UndeliveredError](err)
			if !ok || left.Undelivered.Path != w.heldIn || !left.Undelivered.Attachable {
				t.Errorf("Receive: %#v, want a set that can be attached in %s", err, w.heldIn)
			}
		}
		if !w.expects || !w.outputs.HasLeftResults() {
			t.Error("the cleanup would discard the results")
		}
	})
}

func TestStopReceivingLeavesTransfers(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.stall(pilotA)
		running := w.finish(pilotA, 0, 1, "slow")
		wait := w.collect(running)
		w.outputs.StopReceiving()
		later := w.finish(pilotB, 1, 1, "late")
		for key, err := range map[wire.Key]error{running.ID().Key(): wait(), later.ID().Key(): w.collect(later)()} {
			away := w.outputs.Undelivered(key)
			if _, ok := errors.AsType[*agent.NotStoredError](err); !ok || away == nil || away.Path == "" {
				t.Errorf("worker %d: error %v, away %+v; want a NotStoredError and a place", key.Rank, err, away)
			}
		}
	})
}

func TestResultsWithoutPlace(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"the holder is gone":    func(w *fixture) { w.gone[pilotA.ID] = true },
		"the site has no place": func(w *fixture) { w.heldIn = "" },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, w *fixture) {
				change(w)
				away := w.outputs.Leave(t.Context(), &ResultSet{Holder: pilotA.ID}, ErrRunEnded)
				if away.Path != "" || away.Reason == "" {
					t.Errorf("Leave = %+v, want a reason and no place", away)
				}
			})
		})
	}
}

// An error that waiting does not end leaves the results at their site. For a while, later results with the same error do not wait.
func TestLastingWriteError(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		for rank, step := range []struct {
			err  error
			wait time.Duration
		}{
			{syscall.EFBIG, writeTimeout},
			{fmt.Errorf("another text: %w", syscall.EFBIG), 0},
			{syscall.EIO, writeTimeout},
			{syscall.EFBIG, writeTimeout}, // its entry has expired during the previous step
		} {
			began := time.Now()
			set := &ResultSet{Holder: pilotA.ID, ID: wire.Key{Job: testJob, Rank: uint32(rank), Attempt: 1}.Bundle()}
			err := w.outputs.Receive(t.Context(), set, func(context.Context, staging.ResultRequest) error {
				return staging.DestinationError(step.err)
			})
			if _, ok := errors.AsType[*UndeliveredError](err); !ok || time.Since(began) != step.wait {
				t.Errorf("step %d: %v after %v, want an undelivered set after %v", rank, err, time.Since(began), step.wait)
			}
		}
	})
}
