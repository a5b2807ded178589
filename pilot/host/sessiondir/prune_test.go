package sessiondir

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// Only the newest cached pilot programs are retained, and old ones expire.
func TestPrunePilots(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, days := range map[string]int{"pilot-a": 0, "pilot-b": 1, "pilot-c": 40, "pilot-d": 2, "pilot-e": 3, "pilot-f": 4, "other": 50} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, nil, 0o700); err != nil {
			t.Fatal(err)
		}
		at := time.Now().Add(-time.Duration(days) * 24 * time.Hour)
		if err := os.Chtimes(path, at, at); err != nil {
			t.Fatal(err)
		}
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{filepath.Join(dir, "pilot-f"), filepath.Join(dir, "pilot-c")}
	if d := cmp.Diff(want, prunePilots(dir, entries)); d != "" {
		t.Errorf("removed (-want +got):\n%s", d)
	}
}
