package record_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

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
