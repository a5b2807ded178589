package filelock

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func openLock(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// wantLock checks the result of taking an emulated lock.
func wantLock(t *testing.T, f *os.File, mode Mode, want error) {
	t.Helper()
	if err := addHolder(f, mode, false); !errors.Is(err, want) {
		t.Fatalf("lock with mode %d: got %v, want %v", mode, err, want)
	}
}

func TestEmulatedModes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	a := openLock(t, path)
	b := openLock(t, path)
	c := openLock(t, path)
	wantLock(t, a, Shared, nil)
	wantLock(t, b, Shared, nil)
	wantLock(t, c, Exclusive, ErrLocked)

	// A failed change of the mode ends the lock, so the last holder succeeds.
	wantLock(t, a, Exclusive, ErrLocked)
	wantLock(t, b, Exclusive, nil)
	reader, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	wantLock(t, reader, Shared, ErrLocked)
	wantLock(t, b, Shared, nil)
	wantLock(t, reader, Shared, nil)

	removeHolder(b)
	wantLock(t, c, Exclusive, nil)
	c.Close()
	wantLock(t, a, Exclusive, nil)
}

func TestEmulatedLocksExclude(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	var inside atomic.Int32
	var wg sync.WaitGroup
	for range 4 {
		f := openLock(t, path)
		wg.Go(func() {
			for range 100 {
				if addHolder(f, Exclusive, false) != nil {
					continue
				}
				inside.Add(1)
				f.Sync()
				if inside.Add(-1) != 0 {
					t.Error("two files have the exclusive lock")
				}
				removeHolder(f)
			}
		})
	}
	wg.Wait()

	f := openLock(t, path)
	wantLock(t, f, Exclusive, nil)
	if info, err := f.Stat(); err != nil || info.Size() > 500 {
		t.Errorf("the log was not shortened: %v, %v", info, err)
	}
}

func TestEmulatedLockEndsWithProcess(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	f := openLock(t, path)
	child := exec.Command("sleep", "600")
	child.ExtraFiles = []*os.File{f}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Wait()
	defer child.Process.Kill()
	fmt.Fprint(f, holder{id: "child", mode: Exclusive, host: thisHost(), pid: child.Process.Pid, fd: 3})

	old := time.Now().Add(-2 * lease) // the lease does not apply on this host
	if err := os.Chtimes(path, old, old); err != nil {
		t.Fatal(err)
	}
	wantLock(t, openLock(t, path), Shared, ErrLocked)

	child.Process.Kill()
	for unix.Waitid(unix.P_PID, child.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
	}
	wantLock(t, openLock(t, path), Shared, nil) // the child is a zombie
}

func TestEmulatedLockOfAnotherHost(t *testing.T) {
	for _, hasFlock := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "lock")
		f := openLock(t, path)
		fmt.Fprint(f, holder{id: "far", mode: Shared, hasFlock: hasFlock, host: "another host", pid: 1 << 30}, "\nan incomplete 1 entry")
		wantLock(t, f, Exclusive, ErrLocked)
		if err := addHolder(f, Exclusive, true); (err == nil) != hasFlock {
			t.Errorf("lock with flock beside a holder with hasFlock = %t: %v", hasFlock, err)
		}

		old := time.Now().Add(-lease)
		if err := os.Chtimes(path, old, old); err != nil {
			t.Fatal(err)
		}
		wantLock(t, f, Exclusive, nil)
	}
}

func TestEmulatedLockIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "lock")
		wantLock(t, openLock(t, path), Exclusive, nil)
		for range 2 {
			old := time.Unix(1, 0)
			if err := os.Chtimes(path, old, old); err != nil {
				t.Fatal(err)
			}
			<-time.After(renewInterval + time.Second)
			if info, err := os.Stat(path); err != nil || info.ModTime().Equal(old) {
				t.Fatalf("the lease was not renewed: %v", err)
			}
		}
		wantLock(t, openLock(t, path), Shared, ErrLocked)
	})
}
