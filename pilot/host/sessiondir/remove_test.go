package sessiondir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

func TestRemove(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		base := filepath.Join(t.TempDir(), "base")
		dir, err := Enter(base, "abcdefgh")
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"s-abcdefgh/worker/file", "s-abcdefgh.RENAMED/file", "s-bbbbbbbb/file"} {
			path := filepath.Join(base, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o400)); err != nil {
				t.Fatal(err)
			}
		}

		if err := Remove(base, "abcdefgh"); !errors.Is(err, ErrInUse) {
			t.Errorf("Remove beside a pilot = %v, want ErrInUse", err)
		}
		if Remove(base, "") == nil {
			t.Error("Remove accepted an empty session name")
		}

		// The pilot dies.
		dir.lock.Close()
		if dir.shield != nil {
			dir.shield.Close()
		}
		if err := Remove(base, "abcdefgh"); err != nil {
			t.Error(err)
		}
		if left, _ := os.ReadDir(base); len(left) != 1 || left[0].Name() != "s-bbbbbbbb" {
			t.Errorf("the base has %v, want only the other session", left)
		}
	})
}
