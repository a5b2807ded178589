package staging_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// meteredSource counts the bytes that it serves.
type meteredSource struct {
	staging.Source
	bytes atomic.Int64
}

func (m *meteredSource) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	b, err := m.Source.Blob(ctx, d, buf)
	m.bytes.Add(int64(len(b)))
	return b, err
}

func TestSameFileIsSentOnce(t *testing.T) {
	const ranks, size = 8, 3 << 19
	model := random(size)
	c := collect(t, nil, func(dir string) { write(t, dir+"/d/model", model, 0o644) })
	source := &meteredSource{Source: c.Set}
	outDir := t.TempDir()
	results := staging.NewResults(openRoot(t, outDir))
	common := resultRequest(serving(t, source), c.Set.Name())
	common.Seen = new(staging.Seen)
	place := func(rank uint32, name string) string { return fmt.Sprintf("%s/worker-%d/%s", outDir, rank, name) }
	fetch := func(rank uint32) {
		r := common
		r.Place = func(name string) string { return place(rank, name) }
		_, err := results.Fetch(t.Context(), r, rank, 1)
		if got, _ := os.ReadFile(place(rank, "d/model")); err != nil || !bytes.Equal(got, model) {
			t.Errorf("rank %d got wrong content (%d bytes), error %v", rank, len(got), err)
		}
	}
	var wg sync.WaitGroup
	for rank := range uint32(ranks - 1) {
		wg.Go(func() { fetch(rank) })
	}
	wg.Wait()
	fetch(ranks - 1) // by now the other ranks' files have moved to their final paths
	if got := source.bytes.Load(); got > size*101/100 {
		t.Errorf("%d bytes were sent for %d identical files of %d bytes, want one copy", got, ranks, size)
	}
	for rank := range uint32(ranks) { // files that the user has edited must not be used as a source
		write(t, place(rank, "d/model"), make([]byte, size), 0o644)
	}
	fetch(ranks)
}
