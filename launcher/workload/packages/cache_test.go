package packages

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestUseChangesNoArtefact: the one that was used last stays, with the time that a job which sends it has seen.
func TestUseChangesNoArtefact(t *testing.T) {
	c, err := OpenCache(filepath.Join(t.TempDir(), "cache"))
	if err != nil {
		t.Fatal(err)
	}
	used, unused := c.at(filesName, "used"), c.at(filesName, "unused")
	old := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	for path, at := range map[string]time.Time{used: old, unused: old.Add(time.Hour)} {
		if err := errors.Join(os.WriteFile(path, []byte("x"), 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	c.touch(used)
	if err := c.prune(1); err != nil || isFile(unused) {
		t.Errorf("the unused one stays: %v", err)
	}
	if info, err := os.Stat(used); err != nil || !info.ModTime().Equal(old) {
		t.Errorf("the used one is gone or has changed: %v", err)
	}
}
