package swarm

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// BenchmarkLists measures the memory that a pilot needs for the metadata of a file that it fetches,
// without buffers. No content is transferred.
func BenchmarkLists(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for _, size := range []int64{1 << 30, 64 << 30, 1 << 40} {
		b.Run(fmt.Sprint(size>>30, "GiB"), func(b *testing.B) {
			for b.Loop() {
				before := heap()
				store, err := staging.OpenStore(filepath.Join(b.TempDir(), "store"), size)
				if err != nil {
					b.Fatal(err)
				}
				f := &wire.File{Path: "data", Size: size, Chunks: make([]wire.Chunk, size/wire.ChunkSize(size))}
				for i := range f.Chunks {
					f.Chunks[i].Size = uint32(wire.ChunkSize(size))
					binary.BigEndian.PutUint64(f.Chunks[i].Digest[:], uint64(i+1))
				}
				if _, err := store.Expect(b.Context(), wire.JobID{1}, f, false); err != nil {
					b.Fatal(err)
				}
				pieces := splitPieces(slices.Values([]*wire.File{f}), size)
				b.ReportMetric(heap()-before, "MiB")
				runtime.KeepAlive(pieces)
				store.Close()
			}
		})
	}
}
