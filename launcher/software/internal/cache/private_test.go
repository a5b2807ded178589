//go:build unix

package cache

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestOpenRepairsOnlyReadableDirs(t *testing.T) {
	for _, name := range []string{"", toolsName, treesName} {
		for mode, isRepaired := range map[fs.FileMode]bool{0o755: true, 0o775: false, 0o757: false} {
			dir := filepath.Join(t.TempDir(), "packages")
			path := filepath.Join(dir, name)
			if err := cmp.Or(os.MkdirAll(path, 0o700), os.Chmod(path, mode)); err != nil {
				t.Fatal(err)
			}

			_, err := Open(dir)
			if (err == nil) != isRepaired || (disk.CheckDir(path) == nil) != isRepaired {
				t.Errorf("%q with mode %o: error %v; want a repair: %v", name, mode, err, isRepaired)
			}
			if err != nil && len(hint.Of(err).Hints()) == 0 {
				t.Errorf("%q with mode %o: %v has no hint", name, mode, err)
			}
		}
	}
}
