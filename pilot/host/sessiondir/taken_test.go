//go:build unix

package sessiondir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An attacker can replace the base directory with a link to a private directory of the user. No cleanup may follow
// that link.
func TestTakenBaseCountsAsGone(t *testing.T) {
	t.Parallel()
	base := filepath.Join(t.TempDir(), disk.BaseName(os.Getuid()))
	d := enter(t, base)
	var reported error
	d.OnGone = func(err error) { reported = err }
	if err := d.Check(); err != nil {
		t.Fatal(err)
	}

	other := filepath.Join(t.TempDir(), "other")
	private := filepath.Join(other, filepath.Base(d.Path))
	err := errors.Join(os.MkdirAll(private, 0o700), os.Rename(base, base+"-moved"), os.Symlink(other, base))
	if err != nil {
		t.Fatal(err)
	}
	makeFile(t, filepath.Join(private, LockName))
	makeFile(t, filepath.Join(private, "thesis"))

	if err := d.Check(); !disk.IsTaken(err) || !disk.IsTaken(reported) {
		t.Errorf("Check returned %v and reported %v; want a TakenError", err, reported)
	}
	if ReaperMain(strings.NewReader(""), d.Path, d.suffix) == nil {
		t.Error("ReaperMain accepted the directory")
	}
	if err := errors.Join(d.Leave(), Remove(base, "abcdefgh")); err != nil {
		t.Error(err)
	}
	wantNames(t, private, LockName, "thesis")
}
