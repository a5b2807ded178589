package staging

import (
	"fmt"
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestChunkSize(t *testing.T) {
	const mib, gib = int64(1 << 20), int64(1 << 30)
	for _, tt := range []struct{ size, want int64 }{
		{1, mib / 4}, {32 * mib, mib / 16}, {128 * mib, mib / 8}, {128*mib + 1, mib / 4}, {8 * gib, mib}, {512 * gib, 8 * mib}, {wire.MaxFileSize, 16 * mib},
	} {
		if got := wire.ChunkSize(tt.size); got != tt.want {
			t.Errorf("ChunkSize(%d) = %d, want %d", tt.size, got, tt.want)
		}
	}
}

// emptyOrigin is the origin of files that have no content.
type emptyOrigin struct{}

func (emptyOrigin) open(uint32, string) (*os.File, error) { return nil, os.ErrNotExist }
func (emptyOrigin) name(_ uint32, path string) string     { return path }

// A large set has several manifests, and adding one file changes only a few of them.
func TestManyFiles(t *testing.T) {
	const dirs, files = 100, 1000
	make := func(extra string) *Set {
		dir, err := os.OpenRoot(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { dir.Close() })
		m := newMaker(t.Context(), emptyOrigin{}, dir)
		add := func(path string, mode uint32) {
			if err := m.add(entry{file: wire.File{Path: path, Mode: mode}, mtime: int64(len(path))}); err != nil {
				t.Fatal(err)
			}
		}
		for d := range dirs {
			add(fmt.Sprintf("%03d", d), wire.ModeDir|0o755)
			for f := range files {
				add(fmt.Sprintf("%03d/%04d", d, f), 0o644)
				if name := fmt.Sprintf("%03d/%04d", d, f) + "x"; name == extra {
					add(name, 0o644)
				}
			}
		}
		s, err := m.finish()
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := make("")
	l, err := openListing(t.Context(), s.Name(), s.lists.all)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	leaves := 0
	for {
		next, err := l.next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if next == nil {
			break
		}
		leaves++
		for i, f := range next.files {
			if next.time(i) != int64(len(f.Path)) {
				t.Fatalf("%s has the wrong time %d", f.Path, next.time(i))
			}
		}
		n += len(next.files)
	}
	if n != dirs*(files+1) || s.Len() != n || leaves < 4 || leaves > 13 {
		t.Errorf("got %d entries in %d manifests, want all entries in 4 to 13 manifests", n, leaves)
	}
	other := make("050/0500x")
	common := 0
	for d := range other.lists.held {
		if _, ok := s.lists.held[d]; ok {
			common++
		}
	}
	if other.Root() == s.Root() || common < len(s.lists.held)-6 {
		t.Errorf("only %d of %d lists are unchanged after adding a file, or the root digest is the same", common, len(s.lists.held))
	}
}
