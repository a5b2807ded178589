// Package disktest provides a fake disk that records the synced files, and can make a sync fail.
package disktest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// ErrSync is the error of a sync that a test makes fail.
var ErrSync = errors.New("the disk has failed")

// A Disk is the real system, except that SyncTrees copies the files to another directory. That directory thus has
// what would remain after a power failure. It is safe for concurrent use.
type Disk struct {
	system.Real
	t            *testing.T
	root, synced string

	mu     sync.Mutex
	calls  int // number of syncs since the last call of FailAt
	failAt int
}

// New returns a disk for the files below root.
func New(t *testing.T, root string) *Disk {
	return &Disk{t: t, root: root, synced: t.TempDir()}
}

// Synced returns the directory that has the synced files, by their paths below the root.
func (d *Disk) Synced() string { return d.synced }

// FailAt makes the nth sync from now on fail. If n is 0, none fails.
func (d *Disk) FailAt(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls = 0
	d.failAt = n
}

// HasFailed reports whether the sync that FailAt has selected was attempted.
func (d *Disk) HasFailed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return 0 < d.failAt && d.failAt <= d.calls
}

// SyncTrees implements [system.Disk].
func (d *Disk) SyncTrees(paths ...string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls++
	if d.calls == d.failAt {
		return ErrSync
	}

	for _, path := range paths {
		if err := d.copy(path); err != nil {
			d.t.Errorf("sync %s: %v", path, err)
		}
	}
	return nil
}

// copy replaces the synced version of a file or directory.
func (d *Disk) copy(path string) error {
	name, err := filepath.Rel(d.root, path)
	if err != nil || !filepath.IsLocal(name) {
		return fmt.Errorf("the path is outside %s", d.root)
	}
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	to := filepath.Join(d.synced, name)
	if err := errors.Join(err, disk.Remove(to), os.MkdirAll(filepath.Dir(to), 0o700)); err != nil {
		return err
	}
	if info.IsDir() {
		return os.CopyFS(to, os.DirFS(path))
	}
	data, err := os.ReadFile(path)
	return errors.Join(err, os.WriteFile(to, data, 0o600))
}

// EachFailure runs a subtest in which the first sync fails, one in which the second does, and so on. In the last
// subtest no sync fails. The function test must pass n to [Disk.FailAt], and return that disk.
func EachFailure(t *testing.T, test func(t *testing.T, n int) *Disk) {
	t.Helper()
	for n := 1; ; n++ {
		var d *Disk
		t.Run(fmt.Sprint("sync ", n), func(t *testing.T) { d = test(t, n) })
		if d == nil { // the subtest has failed, or was not selected
			return
		}
		if !d.HasFailed() {
			if n == 1 {
				t.Error("nothing was synced")
			}
			return
		}
	}
}

// Write creates files below dir. It maps their slash-separated paths to their contents.
func Write(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		path := filepath.Join(dir, filepath.FromSlash(name))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// Read returns the content of the file with a slash-separated path below dir, or "" if it cannot be read.
func Read(dir, name string) string {
	data, _ := os.ReadFile(filepath.Join(dir, filepath.FromSlash(name)))
	return string(data)
}
