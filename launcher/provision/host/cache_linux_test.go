package host_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The script removes a cache, but neither packages that a pilot has locked nor the pilot of a running session.
func TestCacheScript(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("flock"); err != nil {
		t.Skip(err)
	}
	parent := hermetic.TempDir(t)
	base := filepath.Join(parent, disk.BaseName(os.Getuid()))
	stays := map[string]bool{
		"packages/used/ready":  true,
		"packages/idle/ready":  false,
		"packages/idle/tree/a": false,
		"files/pack-1":         false,
		"hosts/node1":          true,
		"pilot-1":              true,
		"s-abcd2345/lock":      true,
	}
	for name := range stays {
		file := filepath.Join(base, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(filepath.Join(base, "packages/idle/tree"), 0o500); err != nil { // installed packages are read-only
		t.Fatal(err)
	}
	remove := exec.Command("/bin/sh", "-c", host.CacheScript, "zorilla", parent)
	again := exec.Command(remove.Path, remove.Args[1:]...)

	lock, err := filelock.TryPath(filepath.Join(base, "packages/used.lock"), filelock.Shared)
	if err != nil {
		t.Fatal(err)
	}
	if err := remove.Run(); err == nil {
		t.Error("the script succeeds although packages are in use")
	}
	for name, want := range stays {
		if _, err := os.Stat(filepath.Join(base, name)); (err == nil) != want {
			t.Errorf("%s: error %v; want the file to remain: %v", name, err, want)
		}
	}

	filelock.Release(lock)
	if err := os.RemoveAll(filepath.Join(base, "s-abcd2345")); err != nil {
		t.Fatal(err)
	}
	out, err := again.Output()
	if left, _ := os.ReadDir(parent); err != nil || len(left) > 0 || !strings.Contains(string(out), "node1") {
		t.Errorf("the script printed %q, error %v, and left %v; want the host's name and no files", out, err, left)
	}
}

// The directory of a cache may hold the user's own files. The script touches none, and follows no link to them.
func TestCacheScriptSparesOtherFiles(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	base := filepath.Join(parent, disk.BaseName(os.Getuid()))
	if err := os.Mkdir(base, 0o700); err != nil {
		t.Fatal(err)
	}
	names := []string{"packages", "files", "hosts", "pilot-study"}
	for _, name := range names {
		if err := os.MkdirAll(filepath.Join(parent, name, "mine"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(filepath.Join(parent, name), filepath.Join(base, name)); err != nil {
			t.Fatal(err)
		}
	}

	out, _ := exec.Command("/bin/sh", "-c", host.CacheScript, "zorilla", parent).CombinedOutput() // may fail, because a link remains
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(parent, name, "mine")); err != nil {
			t.Errorf("%v; the script printed %q", err, out)
		}
	}
}
