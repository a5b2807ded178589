package disk_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Cleaners of temporary files must skip a directory that is in use. systemd-tmpfiles checks for a lock,
// and other cleaners check the access times.
func TestShieldAndFreshen(t *testing.T) {
	t.Parallel()
	base := t.TempDir()
	held, err := disk.Shield(base)
	if err != nil {
		t.Fatal(err)
	}
	again, err := disk.Shield(base)
	if err != nil {
		t.Errorf("second call to Shield: %v", err)
	} else {
		again.Close()
	}
	other, err := os.Open(base)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := filelock.Try(other, filelock.Exclusive); err == nil {
		t.Error("a cleaner can lock the shielded directory")
	}

	old := time.Now().Add(-40 * 24 * time.Hour).Truncate(time.Second)
	file := filepath.Join(base, "s", "worker", "input")
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(file, old, old); err != nil {
		t.Fatal(err)
	}
	disk.Freshen(t.Context(), base)
	var st unix.Stat_t
	if err := unix.Stat(file, &st); err != nil {
		t.Fatal(err)
	}
	if read := time.Unix(st.Atim.Unix()); !read.After(old) {
		if opts, _ := exec.Command("findmnt", "-no", "OPTIONS", "-T", base).Output(); strings.Contains(string(opts), "noatime") {
			t.Skipf("this file system does not record access times: %s", opts)
		}
		t.Errorf("the access time is still %v", read)
	}
	if written := time.Unix(st.Mtim.Unix()); !written.Equal(old) {
		t.Errorf("the modification time changed to %v", written)
	}
	if err := held.Close(); err != nil {
		t.Fatal(err)
	}
	if err := filelock.Try(other, filelock.Exclusive); err != nil {
		t.Errorf("the directory is still locked after Close: %v", err)
	}
}
