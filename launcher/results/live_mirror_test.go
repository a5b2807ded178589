//go:build unix

package results

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/store"
)

type files map[string]string

type mirrorTest struct {
	*testing.T
	mirror
	store *store.Store
	room  int64
}

func newMirrorTest(t *testing.T) *mirrorTest {
	out, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { out.Close() })
	return &mirrorTest{T: t, mirror: newMirror(out, 0, "w"), store: store.OpenLazy(filepath.Join(t.TempDir(), "chunks"), disk.Free)}
}

// send updates the mirror to the given files, which it splits into chunks of four bytes. It sends only the
// chunks that the mirror lacks, and returns their total size.
func (b *mirrorTest) send(all files) (sent int, err error) {
	v := snapshot.New(b.store)
	here := b.index()
	defer v.Release()
	for name, text := range all {
		f := snapshot.File{File: wire.File{Path: name, Mode: 0o644, Size: int64(len(text))}, Modified: 1e18}
		for data := range slices.Chunk([]byte(text), 4) {
			c := staging.ChunkOf(data)
			if f.Chunks = append(f.Chunks, c); !here.has(c.Digest) {
				sent = sent + len(data)
				err = errors.Join(err, v.Put(c.Digest, data))
			}
		}
		v.Files = append(v.Files, f)
	}
	if err := errors.Join(err, v.Seal()); err != nil {
		b.Fatal(err)
	}
	err = b.update(b.Context(), v, here, b.room)
	return sent, err
}

func (b *mirrorTest) wantFiles(want files) {
	b.Helper()
	got := files{}
	fs.WalkDir(b.out.FS(), ".", func(name string, _ fs.DirEntry, _ error) error {
		if text, err := b.out.ReadFile(name); err == nil {
			got[strings.TrimPrefix(name, "w/")] = string(text)
		}
		return nil
	})
	if !maps.Equal(got, want) {
		b.Errorf("got %v, want %v", got, want)
	}
}

func TestMirror(t *testing.T) {
	b := newMirrorTest(t)
	for _, step := range []struct {
		what  string
		files files
		sent  int
	}{
		{"new", files{"log": "abcdef"}, 6},
		{"grown", files{"log": "abcdefghi"}, 5},
		{"rewritten", files{"log": "abcdEFGHij"}, 6},
		{"rotated", files{"log": "x", "old/log": "abcdEFGHij"}, 1},
		{"truncated", files{"log": "", "old/log": "abcd"}, 0},
		{"file for directory", files{"log/1": "abcd", "old": "y"}, 1},
		{"deleted", files{}, 0},
	} {
		before, _ := b.out.Stat("w/log")
		if sent, err := b.send(step.files); err != nil || sent != step.sent {
			t.Errorf("%s: %d bytes sent, want %d: %v", step.what, sent, step.sent, err)
		}
		b.wantFiles(step.files)
		if after, _ := b.out.Stat("w/log"); after != nil && !after.IsDir() && os.SameFile(before, after) != (step.what == "grown") {
			t.Errorf("%s: the inode must be unchanged if and only if the file has grown", step.what)
		}
	}
}

func TestMirrorPreservesUserFiles(t *testing.T) {
	b := newMirrorTest(t)
	b.send(files{"d/log": "abcd", "stdout": "file"})
	for _, name := range []string{"w/d/log", "w/d/synced", "w/mine"} {
		b.out.WriteFile(name, []byte("user"), 0o644)
	}
	b.out.Symlink("..", "w/up")
	if _, err := b.send(files{"d/log": "abcde", "stdout": "file", "mine": "site", "up/report.json": "site"}); !IsMirrorFault(err) {
		t.Errorf("a path through a symbolic link: %v, want a mirror fault", err)
	}
	want := files{"d/log": "abcde", "d/synced": "user", "mine": "user", "stdout.file": "file"}
	b.wantFiles(want)
	b.room = 100
	if _, err := b.send(files{"d/log": strings.Repeat("bomb", 100)}); !errors.Is(err, staging.ErrFull) {
		t.Errorf("a version larger than the free space: %v, want ErrFull", err)
	}
	b.wantFiles(want)
	b.clear()
	b.wantFiles(files{"d~live/synced": "user", "mine": "user"})
}
