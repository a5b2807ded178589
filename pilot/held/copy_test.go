package held_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A copy that exceeds the limit, or the user's quota, leaves nothing in the shared directory.
func TestRefusedCopyIsRemoved(t *testing.T) {
	for name, tt := range map[string]struct {
		limit       int64
		write, want error
	}{
		"limit": {limit: mib / 2, want: disk.ErrFull},
		"quota": {limit: 10 * mib, write: &fs.PathError{Op: "write", Err: syscall.EDQUOT}, want: syscall.EDQUOT},
	} {
		dir := filepath.Join(t.TempDir(), "s-abcdefgh")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		c := held.Copy{Dir: dir, Limit: tt.limit}
		c.Record.Handover.Bundle.Root = wire.Digest{1}
		c.Fetch = func(files *staging.Store) error {
			data := make([]byte, mib)
			return errors.Join(files.Put(wire.JobID{}, blake3.Sum256(data), data), files.Flush(wire.JobID{}), tt.write)
		}

		if err := c.Hold(); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("%s: %v remain", name, left)
		}
	}
}

func TestOversizedCopyIsNotBegun(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "s-abcdefgh")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	c := held.Copy{Dir: dir, Limit: mib, Size: 2 * mib}
	c.Record.Handover.Bundle.Root = wire.Digest{1}
	c.Fetch = func(*staging.Store) error { return errors.New("the files were fetched") }

	if err := c.Hold(); !errors.Is(err, disk.ErrFull) {
		t.Errorf("got %v, want %v", err, disk.ErrFull)
	}
}
