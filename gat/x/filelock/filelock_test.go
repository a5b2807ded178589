package filelock_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func mustLock(t *testing.T, path string, mode filelock.Mode) *os.File {
	t.Helper()
	f, err := filelock.TryPath(path, mode)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { filelock.Release(f) })
	return f
}

func TestModes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	first := mustLock(t, path, filelock.Shared)
	second := mustLock(t, path, filelock.Shared)
	if held, err := filelock.Held(path); held || err != nil {
		t.Errorf("Held with shared locks = %v, %v; want false", held, err)
	}
	if err := filelock.Try(first, filelock.Exclusive); !errors.Is(err, filelock.ErrLocked) {
		t.Errorf("exclusive lock beside a shared one: got %v, want ErrLocked", err)
	}
	filelock.Release(second)
	if err := filelock.Try(first, filelock.Exclusive); err != nil {
		t.Fatal(err)
	}
	if held, err := filelock.Held(path); !held || err != nil {
		t.Errorf("Held with an exclusive lock = %v, %v; want true", held, err)
	}
}

func TestWaitPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "lock")
		holder := mustLock(t, path, filelock.Exclusive)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := filelock.WaitPath(ctx, path, filelock.Shared); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
		released := make(chan struct{})
		defer func() { <-released }()
		time.AfterFunc(time.Second, func() {
			filelock.Release(holder)
			close(released)
		})
		f, err := filelock.WaitPath(t.Context(), path, filelock.Exclusive)
		if err != nil {
			t.Fatal(err)
		}
		filelock.Release(f)
	})
}

func TestReplacedFile(t *testing.T) {
	skip.UnlessUnix(t, "Windows cannot remove an open file")
	path := filepath.Join(t.TempDir(), "lock")
	f := mustLock(t, path, filelock.Exclusive)
	if err := errors.Join(os.Remove(path), os.Symlink("elsewhere", path)); err != nil {
		t.Fatal(err)
	}
	if filelock.IsAt(f, path) {
		t.Error("IsAt is true for a removed file")
	}
	if _, err := filelock.TryPath(path, filelock.Shared); err == nil {
		t.Error("TryPath followed a symbolic link")
	}
}
