package packages

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Recording the use of an artefact protects it from eviction. It must not change the file's modification
// time, which a job that is sending the file relies on.
func TestTouchPreservesModTime(t *testing.T) {
	c, err := OpenCache(filepath.Join(t.TempDir(), "cache"))
	if err != nil {
		t.Fatal(err)
	}
	used, unused := c.join(filesName, "used"), c.join(filesName, "unused")
	old := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	for path, at := range map[string]time.Time{used: old, unused: old.Add(time.Hour)} {
		if err := errors.Join(os.WriteFile(path, []byte("x"), 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	c.touch(used)
	if err := c.prune(1); err != nil || isFile(unused) {
		t.Errorf("prune() = %v, want nil and the unused artefact removed", err)
	}
	if info, err := os.Stat(used); err != nil || !info.ModTime().Equal(old) {
		t.Errorf("the used artefact was removed or modified: %v", err)
	}
}
