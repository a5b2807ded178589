package store_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

func TestRefs(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	s := store.OpenLazy(dir, func(string) (int64, error) { return 10, nil })
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("before the first blob: got %v, want no directory", err)
	}
	put := func(r *store.Refs, text string) error { return r.Put(blake3.Sum256([]byte(text)), []byte(text)) }
	wantUsed := func(when string, want int64) {
		t.Helper()
		if got := s.Used(); got != want {
			t.Errorf("%s: %d bytes used, want %d", when, got, want)
		}
	}
	first := s.NewRefs()
	second := s.NewRefs()
	if err := errors.Join(put(first, "both"), put(first, "old"), put(second, "both")); err != nil {
		t.Fatal(err)
	}
	if err := put(second, "large"); !errors.Is(err, disk.ErrFull) {
		t.Errorf("over the limit: got %v, want ErrFull", err)
	}
	wantUsed("two sets", 7)
	first.Release()
	wantUsed("one set released", 4)

	// A job's reference counts like any other.
	job := wire.JobID{1}
	both := wire.Digest(blake3.Sum256([]byte("both")))
	clone := second.Clone()
	second.Release()
	if !s.Hold(job, both) {
		t.Fatal("the blob was removed although a clone refers to it")
	}
	clone.Release()
	if data, err := s.Blob(t.Context(), both, nil); string(data) != "both" || err != nil {
		t.Errorf("the job's blob is %q, %v", data, err)
	}
	if err := s.Drop(job); err != nil {
		t.Fatal(err)
	}
	wantUsed("all references released", 0)

	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := put(first, "late"); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("after Close: got %v, want ErrClosed", err)
	}
}
