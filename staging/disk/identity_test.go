//go:build unix

package disk_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Another host may have a stale copy at the same path.
func TestIdentityOfCopy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "project")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	original := disk.Identity(dir)
	if original == "" || disk.Identity(dir) != original {
		t.Fatalf("one directory has the identities %q and %q", original, disk.Identity(dir))
	}

	if err := os.Rename(dir, dir+".old"); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if disk.Identity(dir) == original {
		t.Errorf("two directories have the identity %q", original)
	}
}
