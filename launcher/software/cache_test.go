package software

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
)

// Recording the use of an artefact protects it from eviction. It must not change the file's modification
// time, which a job that is sending the file relies on.
func TestTouchPreservesModTime(t *testing.T) {
	c, err := cache.Open(filepath.Join(t.TempDir(), "cache"))
	if err != nil {
		t.Fatal(err)
	}
	used := c.Join(cache.Files, "used")
	unused := c.Join(cache.Files, "unused")
	old := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	for path, at := range map[string]time.Time{used: old, unused: old.Add(time.Hour)} {
		if err := errors.Join(os.WriteFile(path, []byte("x"), 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	c.Use(used)
	if err := c.Prune(1, nil); err != nil || localfs.IsFile(unused) {
		t.Errorf("prune() = %v, want nil and the unused artefact removed", err)
	}
	if info, err := os.Stat(used); err != nil || !info.ModTime().Equal(old) {
		t.Errorf("the used artefact was removed or modified: %v", err)
	}
}

// Opening the cache removes the files of a killed process, but not those of a running one.
func TestSweep(t *testing.T) {
	c, err := cache.Open(filepath.Join(t.TempDir(), "cache"))
	if err != nil {
		t.Fatal(err)
	}
	running, remove, err := c.TempDir(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	writeFiles(t, c.Dir, map[string]string{"files/new-1": "", "sets/new-2/a": "", "files/complete": ""})
	Sweep(c.Dir)
	if !localfs.IsDir(running) {
		t.Error("the directory of a running preparation was removed")
	}
	remove()
	if _, err := cache.Open(c.Dir); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(c.Join("*", "*")); len(left) != 1 || filepath.Base(left[0]) != "complete" {
		t.Errorf("the cache has %v, want only the complete file", left)
	}
}

// A run waits only for one that adds the same entry. Nothing is pruned meanwhile.
func TestLockCoversOneEntry(t *testing.T) {
	c, err := cache.Open(filepath.Join(t.TempDir(), "cache"))
	if err != nil {
		t.Fatal(err)
	}
	file := c.Join(cache.Files, "wheel")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	waits := func(entry string) bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		unlock, err := c.Lock(ctx, c.Join(cache.Sets, entry), cancel)
		if err == nil {
			unlock()
		}
		return err != nil
	}

	unlock, err := c.Lock(t.Context(), c.Join(cache.Sets, "python"), func() {})
	if err != nil {
		t.Fatal(err)
	}
	other := waits("java")
	same := waits("python")
	if other || !same {
		t.Errorf("a run waits for another entry: %v, and for the same entry: %v; want false and true", other, same)
	}
	if err := c.Prune(0, nil); err != nil || !localfs.IsFile(file) {
		t.Errorf("Prune beside a run that adds an entry = %v, want nil and the file kept", err)
	}

	unlock()
	if err := c.Prune(0, nil); err != nil || localfs.IsFile(file) || waits("python") {
		t.Errorf("Prune after the run = %v, want nil, the file removed and the entry free", err)
	}
}
