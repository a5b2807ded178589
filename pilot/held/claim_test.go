package held_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const mib = 1 << 20

// Room comes back when its owner releases it, or when anybody removes its files.
func TestClaimsShareLimit(t *testing.T) {
	dir := t.TempDir()
	a := held.NewClaim(filepath.Join(dir, "kept-a"), 10*mib)
	b := held.NewClaim(filepath.Join(dir, "kept-b"), 10*mib)
	check := func(c *held.Claim, bytes int64, want error) {
		t.Helper()
		if err := c.Reserve(bytes); !errors.Is(err, want) {
			t.Fatalf("reserve %d bytes: got %v, want %v", bytes, err, want)
		}
	}

	check(b, 1<<50, disk.ErrFull)
	check(a, 8*mib, nil)
	check(b, 3*mib, disk.ErrFull)
	a.Release(2 * mib)
	check(b, 3*mib, nil)
	check(b, 6*mib, disk.ErrFull)

	if err := os.Remove(filepath.Join(dir, "kept-a")); err != nil {
		t.Fatal(err)
	}
	check(b, 6*mib, nil)
	if entries, _ := os.ReadDir(dir); len(entries) != 2 {
		t.Errorf("the directory has %v, want one subdirectory and its claim", entries)
	}
}

func TestRacingClaimsStayWithinLimit(t *testing.T) {
	dir := t.TempDir()
	var accepted atomic.Int64
	var wg sync.WaitGroup
	for i := range 16 {
		wg.Go(func() {
			c := held.NewClaim(filepath.Join(dir, fmt.Sprint("kept-", i)), 10*mib)
			for c.Reserve(mib) == nil {
				accepted.Add(1)
			}
		})
	}
	wg.Wait()
	if n := accepted.Load(); n > 10 {
		t.Errorf("%d MiB were accepted, want at most 10", n)
	}
}
