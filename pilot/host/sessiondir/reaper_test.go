//go:build unix

package sessiondir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

func wantNames(t *testing.T, dir string, want ...string) {
	t.Helper()
	if diff := cmp.Diff(want, namesIn(t, dir)); diff != "" {
		t.Errorf("%s (-want +got):\n%s", dir, diff)
	}
}

// This test must not run in parallel, because a child process that is being started inherits the locks.
func TestReaperRemovesOnlyFilesOfDeadAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		base := filepath.Join(t.TempDir(), "base")
		first := enter(t, base)
		second := enter(t, base)
		first.suffix = "aaaaaaaa-1"
		second.suffix = "bbbbbbbb-1"
		for _, d := range []*Dir{first, second} {
			makeFile(t, d.Own("log"))
			makeFile(t, d.Temporary())
		}
		makeFile(t, filepath.Join(base, "other"))
		kill := func(d *Dir) error {
			d.lock.Close()
			return ReaperMain(strings.NewReader(""), d.Path, d.suffix)
		}

		all := namesIn(t, first.Path)
		if err := ReaperMain(strings.NewReader(string(reaperDone)), first.Path, first.suffix); err != nil {
			t.Error(err)
		}
		wantNames(t, first.Path, all...)

		if err := kill(first); !errors.Is(err, filelock.ErrLocked) {
			t.Errorf("beside a running agent: got %v, want ErrLocked", err)
		}
		wantNames(t, first.Path, LockName, filepath.Base(second.Own("log")), filepath.Base(second.Temporary()))

		if err := kill(second); err != nil {
			t.Error(err)
		}
		wantNames(t, base, "other")
	})
}

func TestInternalCommandsRefuseOtherDirectories(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	data := filepath.Join(top, "data")
	sessionLink := filepath.Join(top, sessionPrefix+"abcdefgh")
	if err := errors.Join(os.Mkdir(data, 0o700), os.Symlink(data, sessionLink)); err != nil {
		t.Fatal(err)
	}
	makeFile(t, filepath.Join(data, LockName))
	makeFile(t, filepath.Join(data, "thesis"))

	for _, dir := range []string{data, sessionLink} {
		if ReaperMain(strings.NewReader(""), dir, "x") == nil {
			t.Errorf("ReaperMain accepted %s", dir)
		}
	}
	wantNames(t, data, LockName, "thesis")
}
