//go:build unix

package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

func TestWaitForLiveHolderOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		waits := func(path string, want time.Duration) {
			began := time.Now()
			runFirstExclusively(t.Context(), path, func() error { return nil })
			if got := time.Since(began); (got - want).Abs() > time.Second {
				t.Errorf("waited %v for %s, want %v", got, path, want)
			}
		}
		slow := t.TempDir() + "/slow"
		stopped := t.TempDir() + "/stopped"
		go runFirstExclusively(t.Context(), slow, func() error { time.Sleep(3 * lockTimeout); return nil }) //nolint:forbidigo // it advances the fake clock
		synctest.Wait()
		waits(slow, 3*lockTimeout)

		f, err := filelock.TryPath(stopped, filelock.Exclusive)
		if err != nil {
			t.Fatal(err)
		}
		defer filelock.Release(f)
		waits(stopped, lockTimeout)
	})
}
