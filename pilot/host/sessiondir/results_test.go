package sessiondir

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// RemoveStale removes results whose lease has ended, in case the process that should remove them was
// killed. It does not remove other results.
func TestRemoveStaleRemovesOnlyExpiredResults(t *testing.T) {
	t.Parallel()
	base := filepath.Join(t.TempDir(), "base")
	dir := filepath.Join(base, resultsPrefix+"abcdefgh")
	for name, left := range map[string]time.Duration{"worker-0-1": -time.Second, "worker-1-1": time.Hour} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(path, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(path, "result"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		end := time.Now().Add(left)
		if err := os.Chtimes(path, end, end); err != nil {
			t.Fatal(err)
		}
	}
	removed, err := RemoveStale(t.Context(), base)
	if d := cmp.Diff([]string{filepath.Join(dir, "worker-0-1")}, removed); d != "" || err != nil {
		t.Errorf("removed (-want +got), error %v:\n%s", err, d)
	}
	if _, err := os.Stat(filepath.Join(dir, "worker-1-1", "result")); err != nil {
		t.Error(err)
	}
}

// Another session may remove expired results between the reservation of the directory and the move.
func TestStoreDuringRemovalOfExpiredResults(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("true")
	if err != nil {
		t.Skip(err)
	}
	dir, err := Enter(filepath.Join(t.TempDir(), "base"), "abcdefgh")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Leave()
	results := NewResults(dir, program, "true")
	release, err := results.reserve("worker-0-1")
	if err == nil {
		_, err = removeExpiredResults(results.dir)
	}
	if _, statErr := os.Stat(results.dir); err != nil || statErr != nil {
		t.Fatalf("the reserved directory is gone: %v, %v", err, statErr)
	}
	release()

	place, err := results.store(t.TempDir(), "worker-0-1", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if list, err := os.ReadDir(filepath.Dir(place)); len(list) != 1 || list[0].Name() != "worker-0-1" {
		t.Errorf("the results directory contains %v, error %v; want only the results", list, err)
	}
}
