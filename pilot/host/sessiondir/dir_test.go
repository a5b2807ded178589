//go:build unix

package sessiondir

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

func enter(t *testing.T, base string) *Dir {
	t.Helper()
	d, err := Enter(base, "abcdefgh")
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func leave(t *testing.T, d *Dir) {
	t.Helper()
	if err := d.Leave(); err != nil {
		t.Error(err)
	}
}

// namesIn returns the names in a directory, or nil if the directory does not exist.
func namesIn(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	var list []string
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

func makeFile(t *testing.T, path string) {
	t.Helper()
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestLastAgentRemovesDirectory(t *testing.T) {
	t.Parallel()
	base := filepath.Join(t.TempDir(), "base")
	first := enter(t, base)
	second := enter(t, base)
	if first.Path != second.Path {
		t.Fatalf("two agents of one session use different directories: %s and %s", first.Path, second.Path)
	}
	for _, dir := range []string{base, first.Path} {
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("%s has mode %v, %v; want 0700", dir, info.Mode(), err)
		}
	}
	mark, err := first.WritePIDFile()
	if err != nil {
		t.Fatal(err)
	}
	host, _ := os.Hostname()
	if text, err := os.ReadFile(mark); err != nil || string(text) != clock.StartTime()+"\n"+host+"\n" {
		t.Errorf("the agent's marker file contains %q, %v; want %q and %q", text, err, clock.StartTime(), host)
	}
	if other, err := second.WritePIDFile(); err != nil || other == mark { // the second agent has the same process ID, as it could on another host
		t.Errorf("WritePIDFile returned %q and %q, %v; want different paths", mark, other, err)
	} else if err := os.Remove(other); err != nil {
		t.Error(err)
	}
	makeFile(t, filepath.Join(first.Path, "file of another agent"))
	leave(t, first)
	if len(namesIn(t, second.Path)) != 3 {
		t.Errorf("after the first agent left, the directory contains %q; want 3 entries", namesIn(t, second.Path))
	}
	third := enter(t, base)
	leave(t, second)
	leave(t, third)
	if _, err := os.Stat(base); !os.IsNotExist(err) {
		t.Errorf("after the last agent left, the base directory contains %q, %v; want it removed", namesIn(t, base), err)
	}
}

func TestLeavePreservesOtherFiles(t *testing.T) {
	t.Parallel()
	base := filepath.Join(t.TempDir(), "base")
	d := enter(t, base)
	makeFile(t, filepath.Join(base, "pilot-0123"))
	leave(t, d)
	if d := cmp.Diff([]string{"pilot-0123"}, namesIn(t, base)); d != "" {
		t.Errorf("remaining files (-want +got):\n%s", d)
	}
}

// A pilot shares the hub's directory if its node is the login node, or if the launcher runs there and has a local site.
// The pilot's cleanup may come after the hub's.
func TestUndeliveredResultsRemain(t *testing.T) {
	t.Parallel()
	kill := func(d *Dir) {
		filelock.Release(d.lock)
		if d.shield != nil {
			d.shield.Close()
		}
	}
	for name, clean := range map[string]func(*Dir) error{
		"last agent": (*Dir).Leave,
		"reaper": func(d *Dir) error {
			kill(d)
			return ReaperMain(strings.NewReader(""), d.Path, d.suffix)
		},
		"local site": func(d *Dir) error {
			kill(d)
			return Remove(d.base, "abcdefgh")
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := enter(t, filepath.Join(t.TempDir(), "base"))
			kept := filepath.Join(d.Path, held.DirPrefix+"1")
			if err := os.Mkdir(kept, 0o700); err != nil {
				t.Fatal(err)
			}
			makeFile(t, filepath.Join(kept, held.RecordPrefix+"1"))

			if err := clean(d); err != nil {
				t.Error(err)
			}
			if len(held.Paths(d.Path)) == 0 {
				t.Error("the results were removed")
			}
		})
	}
}

// While agents enter and leave concurrently, each one's directory exists until it leaves. No session
// directory remains at the end.
func TestConcurrentEnterAndLeave(t *testing.T) {
	t.Parallel()
	base := filepath.Join(t.TempDir(), "base")
	if err := disk.SafeDir(base); err != nil {
		t.Fatal(err)
	}
	keep := filepath.Join(base, "keep") // this file prevents the removal of the base directory
	makeFile(t, keep)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 50 {
				d, err := Enter(base, "abcdefgh")
				if err != nil {
					t.Error(err)
					return
				}
				if !filelock.IsAt(d.lock, filepath.Join(d.Path, LockName)) {
					t.Error("the directory was removed while an agent held its lock")
				}
				if err := d.Leave(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if d := cmp.Diff([]string{"keep"}, namesIn(t, base)); d != "" {
		t.Errorf("remaining files (-want +got):\n%s", d)
	}
}

func TestRemoveStale(t *testing.T) {
	t.Parallel()
	base := filepath.Join(t.TempDir(), "base")
	kept := enter(t, base)
	old := time.Now().Add(-2 * staleAfter)
	for _, dir := range []string{"s-deadbeef", "s-nolockxx", "s-freshone", "s-openopen", "other"} {
		path := filepath.Join(base, dir)
		if err := os.Mkdir(path, 0o700); err != nil {
			t.Fatal(err)
		}
		if dir != "s-nolockxx" {
			makeFile(t, filepath.Join(path, LockName))
		}
		makeFile(t, filepath.Join(path, "file"))
		if dir == "s-openopen" {
			if err := os.Chmod(path, 0o755); err != nil {
				t.Fatal(err)
			}
		}
	}
	makeFile(t, filepath.Join(base, "pilot-kept"))
	makeFile(t, filepath.Join(base, "s-a-file"))
	elsewhere := t.TempDir()
	makeFile(t, filepath.Join(elsewhere, "file"))
	if err := os.Symlink(elsewhere, filepath.Join(base, "s-linklink")); err != nil {
		t.Fatal(err)
	}
	for _, name := range namesIn(t, base) {
		if name != "s-freshone" && name != "s-linklink" {
			if err := os.Chtimes(filepath.Join(base, name), old, old); err != nil {
				t.Fatal(err)
			}
		}
	}
	removed, err := RemoveStale(t.Context(), base)
	if err != nil {
		t.Error(err)
	}
	slices.Sort(removed)
	if d := cmp.Diff([]string{filepath.Join(base, "s-deadbeef"), filepath.Join(base, "s-nolockxx")}, removed); d != "" {
		t.Errorf("removed (-want +got):\n%s", d)
	}
	want := []string{"other", "pilot-kept", "s-a-file", "s-abcdefgh", "s-freshone", "s-linklink", "s-openopen"}
	if d := cmp.Diff(want, namesIn(t, base)); d != "" {
		t.Errorf("remaining files (-want +got):\n%s", d)
	}
	if len(namesIn(t, elsewhere)) != 1 {
		t.Error("RemoveStale followed a symbolic link out of the base directory")
	}
	leave(t, kept)
	if removed, err := RemoveStale(t.Context(), filepath.Join(base, "absent")); err != nil || removed != nil {
		t.Errorf("RemoveStale of a missing directory = %q, %v; want nil, nil", removed, err)
	}
}

// An agent can enter an old session directory while RemoveStale is removing it.
func TestEnterDuringRemoveStale(t *testing.T) {
	t.Parallel()
	base := filepath.Join(t.TempDir(), "base")
	if err := disk.SafeDir(base); err != nil {
		t.Fatal(err)
	}
	makeFile(t, filepath.Join(base, "keep"))
	old := time.Now().Add(-2 * staleAfter)
	for range 50 {
		path := filepath.Join(base, Name("abcdefgh"))
		if err := os.Mkdir(path, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, old, old); err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := RemoveStale(t.Context(), base); err != nil {
				t.Error(err)
			}
		})
		d, err := Enter(base, "abcdefgh")
		wg.Wait()
		if err != nil {
			t.Fatal(err)
		}
		if !filelock.IsAt(d.lock, filepath.Join(d.Path, LockName)) {
			t.Fatal("RemoveStale removed the directory of a running agent")
		}
		leave(t, d)
	}
}

func TestUnsafeBaseIsRejected(t *testing.T) {
	t.Parallel()
	real := t.TempDir()
	if err := os.Chmod(real, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		make func(base string) error
		text string // data that the error must contain
	}{
		"symlink":              {func(base string) error { return os.Symlink(real, base) }, ""},
		"file":                 {func(base string) error { return os.WriteFile(base, nil, 0o600) }, ""},
		"group writable":       {func(base string) error { os.Mkdir(base, 0o700); return os.Chmod(base, 0o770) }, "0770"},
		"accessible to others": {func(base string) error { os.Mkdir(base, 0o700); return os.Chmod(base, 0o701) }, "0701"},
		"other user": {func(base string) error {
			os.Mkdir(base, 0o700)
			return os.Chown(base, 12345, -1)
		}, "12345"},
		"no parent": {func(base string) error { return os.Remove(filepath.Dir(base)) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "other user" && os.Getuid() != 0 {
				t.Skip("only root can change the owner of a directory")
			}
			base := filepath.Join(t.TempDir(), "parent", "base")
			if err := os.Mkdir(filepath.Dir(base), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := c.make(base); err != nil {
				t.Fatal(err)
			}
			_, err := Enter(base, "abcdefgh")
			_, expected := errors.AsType[*disk.TakenError](err)
			if name == "no parent" {
				expected = errors.Is(err, os.ErrNotExist)
			}
			if !expected || !strings.Contains(err.Error(), c.text) {
				t.Errorf("Enter: unexpected result %v; the error must contain %q", err, c.text)
			}
			if name != "no parent" {
				if removed, err := RemoveStale(t.Context(), base); err == nil || removed != nil {
					t.Errorf("RemoveStale = %q, %v; want an error", removed, err)
				}
			}
			if len(namesIn(t, real)) != 0 {
				t.Errorf("the link's target contains %q, want nothing", namesIn(t, real))
			}
		})
	}
	t.Run("session directory", func(t *testing.T) {
		base := filepath.Join(t.TempDir(), "base")
		if err := disk.SafeDir(base); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(real, filepath.Join(base, Name("abcdefgh"))); err != nil {
			t.Fatal(err)
		}
		if _, err := Enter(base, "abcdefgh"); err == nil {
			t.Error("Enter followed a symbolic link to a directory")
		}
	})
	t.Run("lock", func(t *testing.T) {
		base := filepath.Join(t.TempDir(), "base")
		dir := filepath.Join(base, Name("abcdefgh"))
		if err := disk.SafeDir(base); err != nil {
			t.Fatal(err)
		}
		if err := disk.SafeDir(dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(filepath.Join(real, "lock"), filepath.Join(dir, LockName)); err != nil {
			t.Fatal(err)
		}
		if _, err := Enter(base, "abcdefgh"); err == nil || len(namesIn(t, real)) != 0 {
			t.Errorf("Enter followed a symbolic link to a lock file: %v", err)
		}
	})
}
