package process_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// The pilots of a session share the names of short directories. Neither may use or remove the directory of the other.
func TestShortDirOfTwoPilots(t *testing.T) {
	session := t.TempDir()
	first := openWith(t, process.Config{Root: filepath.Join(session, "first"), Slots: 1})
	second := openWith(t, process.Config{Root: filepath.Join(session, "second"), Slots: 2})
	newDir := func(sup *process.Supervisor, slot int, id string) *process.WorkDir {
		t.Helper()
		d, err := sup.NewShortDir(slot, id, "job-0")
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Root().WriteFile(id, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		return d
	}

	old := newDir(first, 0, "old")
	path := old.Path()
	if rival := newDir(second, 0, "rival"); rival.Path() == path {
		t.Errorf("two workers run in %s", path)
	}

	if err := old.ReleaseName(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(old.Path(), "old")); err != nil {
		t.Errorf("the result of the old attempt is lost: %v", err)
	}

	newDir(second, 1, "next")
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(path, "next")); err != nil {
		t.Errorf("the next attempt has no file at the same path: %v", err)
	}
}
