//go:build unix

package sessiondir_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// Only a real directory below the session's directory can be offered.
func TestOpenOffered(t *testing.T) {
	dir, err := sessiondir.Enter(filepath.Join(t.TempDir(), "base"), "abcd2345")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Leave()
	results := dir.Own("results")
	link := dir.Own("link")
	if err := errors.Join(os.Mkdir(results, 0o700), os.Symlink(filepath.Base(results), link)); err != nil {
		t.Fatal(err)
	}

	for i, path := range []string{results, link, t.TempDir()} {
		id := wire.BundleID{Seq: uint64(i + 1)}
		dir.Offer(id, wire.Digest{1}, path)
		root := sessiondir.OpenOffered(dir.Path, id, wire.Digest{1})
		if (root != nil) != (path == results) {
			t.Errorf("OpenOffered for %s returned %v", path, root)
		}
		if root != nil {
			root.Close()
		}
	}
}
