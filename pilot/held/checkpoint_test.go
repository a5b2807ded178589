package held_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

func privateDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "session")
	if err := disk.SafeDir(dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The checkpoints of pilots count towards the limit of an unnamed home directory.
func TestSharedDiskHasLimit(t *testing.T) {
	session := privateDir(t)
	shared := held.SharedDisk("das", session, 1<<20)
	if _, err := shared.NewDir(600 << 10); err != nil {
		t.Fatal(err)
	}

	if _, err := shared.NewDir(600 << 10); !errors.Is(err, disk.ErrFull) {
		t.Errorf("two checkpoints of 600 KiB with a limit of 1 MiB: got %v, want %v", err, disk.ErrFull)
	}
	if dirs, _ := filepath.Glob(filepath.Join(session, held.DirPrefix+"*")); len(dirs) != 1 {
		t.Errorf("got the directories %q, want only that of the first checkpoint", dirs)
	}
}

// Another user may have created the session's directory again after it was removed.
func TestSharedDiskMustBePrivate(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("directories have no modes")
	}
	session := privateDir(t)
	if err := os.Chmod(session, 0o777); err != nil {
		t.Fatal(err)
	}

	if dir, err := held.SharedDisk("das", session, 0).NewDir(1); err == nil {
		t.Errorf("a checkpoint goes to %s, whose parent all users can write", dir)
	}
}
