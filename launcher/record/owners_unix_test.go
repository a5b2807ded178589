//go:build unix

package record

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestRunsDirIsSharedLikeItsParent(t *testing.T) {
	for _, c := range []struct{ parent, umask, runs, ignore fs.FileMode }{
		{0o755, 0o022, 0o755, 0o644},
		{0o755, 0o077, 0o700, 0o600},
		{0o775, 0o002, 0o775, 0o664},
		{0o775, 0o022, 0o775 | fs.ModeSticky, 0o644},
		{0o770, 0o077, 0o770 | fs.ModeSticky, 0o644},
		{0o775 | fs.ModeSticky, 0o002, 0o775 | fs.ModeSticky, 0o644},
		{0o777 | fs.ModeSticky, 0o022, 0o777 | fs.ModeSticky, 0o644},
	} {
		dir := t.TempDir()
		if err := os.Chmod(dir, c.parent); err != nil {
			t.Fatal(err)
		}
		out, err := CreateOut(dir, "", "aaaaaaaa", disk.NewUmask(c.umask))
		if err != nil {
			t.Fatal(err)
		}
		out.Close()

		runs := filepath.Dir(out.Path)
		for path, want := range map[string]fs.FileMode{runs: c.runs, filepath.Join(runs, ignoreName): c.ignore, out.Path: 0o777 &^ c.umask} {
			info, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if got := info.Mode() & (fs.ModePerm | fs.ModeSticky); got != want {
				t.Errorf("in a directory with mode %v and umask %03o, %s has mode %v, want %v", c.parent, c.umask, path, got, want)
			}
		}
	}
}

func TestOwnerInReceipt(t *testing.T) {
	for user, want := range map[string]string{UserName(): "", "colleague": "colleague"} {
		out := t.TempDir()
		if err := os.WriteFile(filepath.Join(out, receiptName), []byte(`{"user":"`+user+`"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := otherUserInReceipt(out); got != want {
			t.Errorf("for a receipt of %s: got %q, want %q", user, got, want)
		}
	}
}

// In a sticky directory, the link of a colleague cannot be replaced. Root can replace it, so the test does not try.
func TestColleagueHoldsLastAndRunsDir(t *testing.T) {
	const colleague = 43210
	dir := t.TempDir()
	runs := filepath.Join(dir, RunsDir)
	theirs := filepath.Join(runs, "aaaaaaaa")
	if err := os.MkdirAll(theirs, 0o755); err != nil {
		t.Fatal(err)
	}
	pointLast(dir, theirs, pointers(0))

	mine := &Out{Path: filepath.Join(runs, "bbbbbbbb"), before: theirs}
	if got := mine.LastHolder(); got != "" {
		t.Errorf("the user's own link is held by %q", got)
	}
	if err := errors.Join(os.Lchown(filepath.Join(dir, LastOut), colleague, -1), os.Lchown(runs, colleague, -1)); err != nil {
		t.Skip("cannot give files to another user:", err)
	}
	if got := mine.LastHolder(); got != "43210" {
		t.Errorf("the colleague's link is held by %q", got)
	}
	if err := creationError(mine.Path, fs.ErrPermission); !strings.Contains(err.Error(), "43210") {
		t.Errorf("the error %q does not name the owner of %s", err, RunsDir)
	}
}
