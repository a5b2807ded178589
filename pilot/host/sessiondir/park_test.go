//go:build unix

package sessiondir_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// The workers and tasks of a job are parked in one directory, with their outputs unpacked. A later agent
// does not remove that directory before the lease ends.
func TestPark(t *testing.T) {
	const session = "abcd2345"
	base := filepath.Join(t.TempDir(), "base")
	dir, err := sessiondir.Enter(base, session)
	if err != nil {
		t.Fatal(err)
	}
	results := sessiondir.NewResults(dir, "true", "true")
	place := ""
	for index := range uint32(2) {
		bundle := t.TempDir()
		packed := (&sweep.Output{Index: index, Attempt: 1, Stdout: []byte("said")}).Append(nil)
		packed = (&sweep.Output{Index: 9, Attempt: 1, Stdout: []byte("output of another task")}).Append(packed)
		if err := os.WriteFile(filepath.Join(bundle, sweep.PackName), packed, 0o600); err != nil {
			t.Fatal(err)
		}
		if place, err = results.Park(bundle, &wire.Retain{Lease: time.Hour, Tasks: []wire.TaskNumber{{Index: index, Number: 10 + index}}}); err != nil {
			t.Fatal(err)
		}
	}
	worker := t.TempDir()
	if err := os.WriteFile(filepath.Join(worker, "result"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := results.Park(worker, &wire.Retain{Lease: time.Hour, Bundle: wire.Key{Rank: 3, Attempt: 1}.Bundle()}); err != nil {
		t.Fatal(err)
	}
	if err := dir.Leave(); err != nil {
		t.Fatal(err)
	}
	if removed, err := sessiondir.RemoveStale(t.Context(), base); len(removed) > 0 || err != nil {
		t.Errorf("the next agent removed %q: %v", removed, err)
	}
	got, _ := fs.Glob(os.DirFS(place), "*/*")
	if want := []string{"task-10/stdout", "task-11/stdout", "worker-3-1/result"}; !slices.Equal(got, want) {
		t.Errorf("%s contains %q, want %q", place, got, want)
	}
	for path, want := range map[string]bool{
		place:                                  true,
		"/home/me/x":                           false,
		"/home/me/parked-abcd2345":             false,
		"/results-abcd2345/job/x":              false,
		"/results-abcd2345/../parked-abcd2345": false,
		"/results-abcd2345/job/link/../parked-abcd2345": false,
	} {
		if got := sessiondir.IsPlace(path, session); got != want {
			t.Errorf("IsPlace(%q) = %v", path, got)
		}
	}
}
