package record_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/internal/filltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The keys are on disk only while the session has a sweep. They include the tokens that were issued before
// the sweep.
func TestSweepsOfASession(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const session, first, second = "ssssssss", "aaaaaaaa", "bbbbbbbb"
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	must(err)
	var dir *record.Dir
	for _, b := range []record.Header{{Run: first, Session: session}, {Run: second, Session: session}, {Run: session}} {
		b.Lease = 3600
		dir, err = state.Create(b)
		must(err)
		must(dir.Close())
	}
	waiting := func(run string, want ...string) {
		t.Helper()
		info, err := state.Run(run)
		if got := record.WaitingJobs(info); err != nil || !slices.Equal(got, want) {
			t.Errorf("waiting sweeps of run %s = %q, want %q: %v", run, got, want, err)
		}
	}
	noKeys := func() {
		t.Helper()
		if _, err := os.Stat(filepath.Join(dir.Path, record.SavedPrefix+"keys")); err == nil {
			t.Error("the keys are on disk although there is no sweep")
		}
	}

	keys := &record.Keys{Epoch: 1}
	must(keys.Save(dir.Path))
	must(keys.AddToken("lab", wire.Token{Name: "t", Role: wire.RoleHub}))
	noKeys()
	must(keys.Add(first, record.SavedJob{Job: wire.JobID{1}}))
	must(keys.Add(second, record.SavedJob{Job: wire.JobID{2}}))
	waiting(session, first, second)
	waiting(first, first)

	next, err := record.ReadKeys(dir.Path)
	if must(err); next.Epoch != 2 || len(next.Tokens) != 1 {
		t.Errorf("epoch %d, tokens %v", next.Epoch, next.Tokens)
	}
	must(next.Save(dir.Path))
	must(next.Forget(first))
	waiting(first)
	waiting(session, second)
	must(next.Forget(second))
	noKeys()
}

func TestKeysHaveWholeJob(t *testing.T) {
	var saved record.SavedJob
	filltest.Fill(&saved)
	dir := t.TempDir()
	keys := new(record.Keys)
	if err := errors.Join(keys.Save(dir), keys.Add("run", saved)); err != nil {
		t.Fatal(err)
	}

	next, err := record.ReadKeys(dir)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(saved, next.Jobs["run"]); diff != "" {
		t.Errorf("the job has changed (-saved +read):\n%s", diff)
	}
}

// A run must not go on as if another launcher could take it over.
func TestUnwrittenKeysAreReported(t *testing.T) {
	keys := new(record.Keys)
	if err := keys.Save(filepath.Join(t.TempDir(), "missing")); err != nil {
		t.Fatal(err)
	}
	if keys.Add("run", record.SavedJob{}) == nil || keys.Begin("run") == nil {
		t.Error("a change of the keys has succeeded without their file")
	}
}

// The job of a dead launcher continues from when it has begun, until its lease has ended. Its results wait for as long
// as a site may have a disk with them.
func TestDeadRunMayHaveResults(t *testing.T) {
	const lease = time.Hour
	const year = 365 * 24 * time.Hour
	directory := record.Resource{Site: "a", Kind: record.KindDir}
	order := func(ends time.Duration) record.Resource {
		return record.Resource{Site: "a", Kind: record.KindOrder, Details: record.Details{Until: time.Now().Add(ends)}}
	}

	for name, tt := range map[string]struct {
		begun     bool
		dead      time.Duration
		left      []record.Resource
		continues bool
		resumable bool
	}{
		"not begun":        {resumable: true},
		"within the lease": {begun: true, continues: true, resumable: true},
		"clean site":       {begun: true, dead: lease},
		"host":             {begun: true, dead: year, left: []record.Resource{directory}, resumable: true},
		"running instance": {begun: true, dead: lease, left: []record.Resource{order(time.Hour), directory}, resumable: true},
		"expired instance": {begun: true, dead: lease, left: []record.Resource{order(-time.Hour), directory}},
	} {
		t.Run(name, func(t *testing.T) {
			state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
			if err != nil {
				t.Fatal(err)
			}
			dir, err := state.Create(record.Header{Run: "aaaaaaaa", Lease: lease.Seconds()})
			if err != nil {
				t.Fatal(err)
			}

			keys := new(record.Keys)
			err = errors.Join(keys.Save(dir.Path), keys.Add(dir.Name, record.SavedJob{}))
			if tt.begun {
				err = errors.Join(err, keys.Begin(dir.Name))
			}
			for _, m := range tt.left {
				_, declareErr := dir.Ledger.Declare(m)
				err = errors.Join(err, declareErr)
			}
			died := time.Now().Add(-tt.dead - time.Minute)
			err = errors.Join(err, dir.Close(), os.Chtimes(filepath.Join(dir.Path, "heartbeat"), died, died))
			info, runErr := state.Run(dir.Name)
			if err := errors.Join(err, runErr); err != nil {
				t.Fatal(err)
			}

			if got := record.Continues(info); got != tt.continues {
				t.Errorf("Continues = %t, want %t", got, tt.continues)
			}
			if got := record.Resumable(info); got != tt.resumable {
				t.Errorf("Resumable = %t, want %t", got, tt.resumable)
			}
		})
	}
}
