// Package viewtest writes the records of imaginary runs, for tests of the code that displays them.
package viewtest

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Run is the record of a run. It counts as running until [Run.Kill] or [Run.End], but has no control socket.
type Run struct {
	*record.Dir
	Out     string // the output directory, which has no results at first
	Started time.Time

	t testing.TB
}

// NewRun creates the record of a run that started an hour ago, and writes its first event. Sweep is nil for a run
// that is not a sweep.
func NewRun(t testing.TB, state *record.State, started record.RunStarted, sweep *tasks.Sweep) *Run {
	t.Helper()
	header := record.Header{Time: time.Now().Add(-time.Hour).Truncate(time.Second), Out: t.TempDir(), Command: []string{"zorilla", "run", "./sim"}}
	return NewRunFrom(t, state, header, started, sweep)
}

// NewRunFrom is like [NewRun] for a run with the given header. It chooses the run's ID.
func NewRunFrom(t testing.TB, state *record.State, header record.Header, started record.RunStarted, sweep *tasks.Sweep) *Run {
	t.Helper()
	r := &Run{Out: header.Out, Started: header.Time, t: t}
	name := strings.ToLower(rand.Text()[:8])
	header.Run = name
	header.Dir = r.Out

	var err error
	r.Dir, err = state.Create(header)
	if err == nil {
		err = os.MkdirAll(filepath.Join(r.Out, record.RecordsDir, name), 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Kill)

	if sweep != nil {
		request := workload.Request{Spec: workload.FullSpec{Earlier: &workload.Earlier{Run: name, Sweep: sweep, Out: r.Out}}}
		if err := request.Save(r.Path); err != nil {
			t.Fatal(err)
		}
		if started.Sweep == nil {
			started.Sweep = &record.SweepStarted{Tasks: sweep.Count()}
		}
	}

	started.Out = r.Out
	r.At(0, started)
	return r
}

// At records events that happen the given number of seconds after the start.
func (r *Run) At(seconds float64, events ...record.EventData) {
	r.t.Helper()
	at := r.Started.Add(time.Duration(seconds * float64(time.Second)))
	for _, data := range events {
		if err := r.Journal.Write(record.Event{Time: at, Run: r.Name, Data: data}); err != nil {
			r.t.Fatal(err)
		}
	}
}

// End records the end of the run and closes its record.
func (r *Run) End(seconds float64, outcome record.Outcome) {
	r.t.Helper()
	r.At(seconds, record.RunEnded{Outcome: outcome, Out: r.Out, Wall: seconds})
	r.Kill()
}

// Kill closes the record without an end, as the death of a launcher does.
func (r *Run) Kill() { r.Close() }

// WriteFile writes a file in the output directory.
func (r *Run) WriteFile(name, content string) {
	r.t.Helper()
	path := filepath.Join(r.Out, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		r.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// PilotUp returns the event of a pilot that joins. Its node ID is the name of its host.
func PilotUp(site, host string, slots int) record.PilotChanged {
	return record.PilotChanged{Site: site, Node: host, Name: host, Role: wire.RolePilot, State: record.PilotUp, Slots: slots, Cores: slots}
}

// Worker returns the event of a worker on a pilot of [PilotUp].
func Worker(rank, attempt int, site, host string, state record.WorkerState) record.WorkerChanged {
	return record.WorkerChanged{Rank: rank, Attempt: attempt, Site: site, Node: host, Host: host, State: state}
}
