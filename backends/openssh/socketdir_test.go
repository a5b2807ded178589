package openssh

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// Another user may put a link at the path of a directory that the watchdog has removed.
func TestSocketDirIsNotFoundByItsPath(t *testing.T) {
	skip.UnlessUnix(t, "the test removes a directory that is open")
	t.Parallel()
	d, err := newSocketDir()
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(d.path)
	if err := d.check(); err != nil {
		t.Error(err)
	}

	thesis := filepath.Join(t.TempDir(), "thesis")
	if err := errors.Join(os.WriteFile(thesis, nil, 0o600), os.Remove(d.path), os.Symlink(filepath.Dir(thesis), d.path)); err != nil {
		t.Fatal(err)
	}
	if d.check() == nil {
		t.Error("check accepts the link")
	}
	d.remove()
	if _, err := os.Stat(thesis); err != nil {
		t.Errorf("remove has followed the link: %v", err)
	}
}
