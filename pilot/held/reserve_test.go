package held_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/held"
)

func TestReserve(t *testing.T) {
	r := &held.Reserve{Dir: filepath.Join(t.TempDir(), "reserve")}
	size := func() int {
		files, err := os.ReadDir(r.Dir)
		if err != nil {
			t.Fatal(err)
		}
		return len(files)
	}
	r.Fill()
	full := size()

	needsThreeFiles := func() error {
		if size() > full-3 {
			return syscall.ENOSPC
		}
		return nil
	}
	if err := r.Spend(needsThreeFiles); err != nil || size() != full-3 {
		t.Errorf("a write that needs 3 of %d files returns %v, and leaves %d", full, err, size())
	}

	r.Fill()
	if err := r.Spend(func() error { return os.ErrPermission }); err == nil || size() != full {
		t.Errorf("a forbidden write returns %v, and leaves %d of %d files", err, size(), full)
	}
	if err := r.Spend(func() error { return syscall.EDQUOT }); !errors.Is(err, syscall.EDQUOT) || size() != 0 {
		t.Errorf("a write that never fits returns %v, and leaves %d files", err, size())
	}
}
