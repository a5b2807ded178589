package snapshot_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// holder is a Source of arbitrary blobs that counts the bytes it serves.
type holder struct {
	blobs map[wire.Digest][]byte
	sent  atomic.Int64
}

func (h *holder) Blob(_ context.Context, d wire.Digest, _ []byte) ([]byte, error) {
	h.sent.Add(int64(len(h.blobs[d])))
	return h.blobs[d], nil
}

func (h *holder) add(data []byte) wire.Chunk {
	if h.blobs == nil {
		h.blobs = make(map[wire.Digest][]byte)
	}
	c := staging.ChunkOf(data)
	h.blobs[c.Digest] = data
	return c
}

func (h *holder) file(name string) wire.File {
	return wire.File{Path: name, Mode: 0o644, Size: 1000, Chunks: []wire.Chunk{h.add(fmt.Appendf(nil, "%1000s", name))}}
}

type pipe struct{ net.Conn }

func (p pipe) CloseWrite() error { return p.Close() }

func (h *holder) fetch(t *testing.T, s *store.Store, files ...wire.File) (*snapshot.Version, error) {
	r := staging.Request{Holders: []wire.NodeID{{1}}}
	r.Set.Root = h.add(wire.EncodeManifest(&wire.Manifest{Files: files})).Digest
	r.Set.Times = h.add(wire.EncodeTimes(&wire.Times{Of: make([]int64, len(files))})).Digest
	var serving sync.WaitGroup
	defer serving.Wait()
	r.Open = func(context.Context, wire.NodeID) (staging.Stream, error) {
		a, b := net.Pipe()
		serving.Go(func() {
			staging.Serve(t.Context(), pipe{b}, func(wire.JobID) (staging.Source, error) { return h, nil })
		})
		return pipe{a}, nil
	}
	h.sent.Store(0)
	return snapshot.Fetch(t.Context(), s, r, snapshot.Filter{Allows: func(name string) bool { return name != "run.sh" }})
}

// newStore returns a store with room for three files, and a function that lists its chunks.
func newStore(t *testing.T) (*store.Store, func() []string) {
	dir := filepath.Join(t.TempDir(), "chunks")
	return store.OpenLazy(dir, func(string) (int64, error) { return 3000, nil }), func() []string {
		names, _ := filepath.Glob(filepath.Join(dir, "*"))
		return names
	}
}

func TestVersionsShareChunks(t *testing.T) {
	var h holder
	s, chunks := newStore(t)
	fetch := func(sent int64, files ...wire.File) *snapshot.Version {
		t.Helper()
		v, err := h.fetch(t, s, files...)
		if err != nil || h.sent.Load()/1000 != sent {
			t.Fatalf("%d bytes were sent, want %d files of 1000 bytes; error %v", h.sent.Load(), sent, err)
		}
		return v
	}
	fetch(0)
	first := fetch(2, h.file("a"), h.file("b"))
	second := fetch(1, h.file("b"), h.file("c"))
	if _, err := second.Blob(t.Context(), first.Files[0].Chunks[0].Digest, nil); !errors.Is(err, staging.ErrNotHeld) {
		t.Errorf("requesting a chunk of another version: got %v, want ErrNotHeld", err)
	}
	if first.Release(); len(chunks()) != 2 || !second.Intact(t.Context(), snapshot.Filter{}) {
		t.Fatalf("after releasing the first version, the store has %q; want the two intact chunks of the second", chunks())
	}
	if os.WriteFile(chunks()[0], make([]byte, 1000), 0o600); second.Intact(t.Context(), snapshot.Filter{}) {
		t.Error("Intact missed a chunk that was corrupted on disk")
	}
	if !fetch(1, h.file("b"), h.file("c")).Intact(t.Context(), snapshot.Filter{}) {
		t.Error("fetching again did not repair the corrupt chunk")
	}
}

func TestHostileVersions(t *testing.T) {
	var h holder
	var trees []wire.File // few paths that need very many directories
	for i := range 1000 {
		trees = append(trees, wire.File{Path: fmt.Sprintf("%03d", i) + strings.Repeat("/d", 200)})
	}
	holes := slices.Repeat([]wire.Chunk{{Size: wire.MaxHole}}, 3<<10)
	altered := h.file("x")
	h.blobs[altered.Chunks[0].Digest][0]++
	for name, c := range map[string]struct {
		files []wire.File
		want  error
	}{
		"rejected by the filter": {[]wire.File{h.file("run.sh")}, wire.ErrInvalid},
		"through a link":         {[]wire.File{{Path: "d", Mode: wire.ModeLink, Link: "."}, h.file("d/run.sh")}, wire.ErrInvalid},
		"directories":            {trees, staging.ErrTooLarge},
		"depth":                  {[]wire.File{{Path: strings.Repeat("d/", 1000) + "f"}}, staging.ErrTooLarge},
		"holes":                  {[]wire.File{{Path: "a", Size: 3 << 40, Chunks: holes}, {Path: "b", Size: 3 << 40, Chunks: holes}}, staging.ErrTooLarge},
		"corrupted in transit":   {[]wire.File{h.file("a"), altered}, staging.ErrWrongBytes},
		"store full at 60%":      {[]wire.File{h.file("a"), h.file("b"), h.file("c"), h.file("d"), h.file("e")}, staging.ErrFull},
	} {
		s, chunks := newStore(t)
		if _, err := h.fetch(t, s, c.files...); !errors.Is(err, c.want) || len(chunks()) > 0 {
			t.Errorf("%s: error %v, want %v; %d chunks remain in the store", name, err, c.want, len(chunks()))
		}
	}
}
