package staging

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// ReportsHoles is disk.ReportsHoles, for external tests.
var ReportsHoles = disk.ReportsHoles

// holeFiller is the origin of a sparse file. It writes into the file's hole when the file is opened for the
// nth time.
type holeFiller struct {
	path  string
	nth   int64
	opens atomic.Int64
	hole  int64
}

func (o *holeFiller) name(uint32, string) string { return o.path }

func (o *holeFiller) open(uint32, string) (*os.File, error) {
	if o.opens.Add(1) == o.nth {
		f, err := os.OpenFile(o.path, os.O_WRONLY, 0)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte("late"), o.hole); err != nil {
			return nil, err
		}
	}
	return os.Open(o.path)
}

// If a hole is filled while the file is hashed, the set has either the old or the new content, never a
// mixture.
func TestHoleFilledWhileRead(t *testing.T) {
	const size = 200 << 20
	for nth := int64(1); nth <= 4; nth++ {
		path := filepath.Join(t.TempDir(), "sparse")
		if err := os.WriteFile(path, []byte("begin"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, size); err != nil {
			t.Fatal(err)
		}
		old := time.Unix(1e9, 0) // so that every write changes the time
		if err := os.Chtimes(path, old, old); err != nil {
			t.Fatal(err)
		}
		from := &holeFiller{path: path, nth: nth, hole: 150 << 20}
		fi, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		m := newMaker(context.Background(), from, nil)
		changes := 0
		m.onReadError = func(e *entry, _ int) (bool, error) {
			changes++
			fi, err := os.Stat(path)
			if err == nil {
				e.mtime = nanos(fi.ModTime())
			}
			return true, err
		}
		if err := m.add(entry{file: wire.File{Path: "f", Mode: 0o600, Size: size}, mtime: nanos(fi.ModTime())}); err != nil {
			t.Fatal(err)
		}
		s, err := m.finish()
		if err != nil {
			t.Fatal(err)
		}
		late := from.opens.Load() >= nth
		if stored := s.Stored(); (stored == 2*wire.ChunkSize(size)) != late || (changes > 0) != late {
			t.Errorf("hole filled at open %d of %d: %d bytes stored, %d changes detected", nth, from.opens.Load(), stored, changes)
		}
	}
}
