package snapshot

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/store"
)

func TestSmallVersionIsSentInline(t *testing.T) {
	newStore := func() *store.Store {
		return store.OpenLazy(filepath.Join(t.TempDir(), "chunks"), func(string) (int64, error) { return 1 << 20, nil })
	}
	v := New(newStore())
	text := []byte("step 7")
	c := staging.ChunkOf(text)
	v.Files = []File{{File: wire.File{Path: "log", Mode: 0o644, Size: int64(c.Size), Chunks: []wire.Chunk{c}}}}
	if err := errors.Join(v.Put(c.Digest, text), v.Seal()); err != nil || v.Blobs(t.Context(), 20) != nil {
		t.Fatalf("Put and Seal returned %v, or Blobs ignored a limit of 20 bytes", err)
	}
	blobs := v.Blobs(t.Context(), 1000)
	got, err := FromBlobs(newStore(), blobs, Filter{})
	if err != nil {
		t.Fatal(err)
	}
	if data, err := Read(t.Context(), got, c); string(data) != string(text) || got.Name != v.Name {
		t.Errorf("%q, %v", data, err)
	}
	if _, err := FromBlobs(newStore(), blobs, Filter{Allows: func(string) bool { return false }}); !errors.Is(err, wire.ErrInvalid) {
		t.Errorf("with a file that the filter rejects: got %v, want ErrInvalid", err)
	}
	blobs[2][0]++
	for n := range len(blobs) + 1 {
		if _, err := FromBlobs(newStore(), blobs[:n], Filter{}); err == nil {
			t.Errorf("FromBlobs accepted %d blobs that lack the correct chunk", n)
		}
	}
}
