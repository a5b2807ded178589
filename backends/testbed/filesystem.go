package testbed

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// WholeSecondDir returns an empty directory on a file system that stores times in whole seconds, as Lustre does. It is
// ext4 with 128-byte inodes, and is removed when the test ends. WholeSecondDir skips or fails the test as [Require] does.
func WholeSecondDir(t testing.TB) string {
	t.Helper()
	require(t, "e2fsprogs")
	top := t.TempDir()

	const script = `truncate -s 64M "$0/disk" && mkfs.ext4 -q -I 128 "$0/disk" && mount -o loop "$0/disk" "$0"`
	if output, err := exec.CommandContext(t.Context(), "sh", "-c", script, top).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a file as a file system: %v: %s", err, output)
	}
	t.Cleanup(func() {
		if output, err := exec.Command("umount", "-l", top).CombinedOutput(); err != nil {
			t.Errorf("unmount %s: %v: %s", top, err, output)
		}
	})

	dir := filepath.Join(top, "dir")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}
