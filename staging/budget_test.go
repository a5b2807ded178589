package staging_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// A hostile manifest cannot make the receiver exceed its limits or its free disk space.
func TestHostileSizes(t *testing.T) {
	t.Parallel()
	const room = 64 << 10
	repeat := func(n int, f wire.File) (files []wire.File) {
		for i := range n {
			f.Path = fmt.Sprintf("%05d", i)
			files = append(files, f)
		}
		return files
	}
	sparse := func(gib int) wire.File {
		return wire.File{Mode: 0o644, Size: int64(gib) << 30, Chunks: slices.Repeat([]wire.Chunk{{Size: wire.MaxHole}}, gib)}
	}
	var deep []wire.File
	for n := range 2 * staging.MaxDepth {
		deep = append(deep, wire.File{Path: "d" + strings.Repeat("/d", n), Mode: wire.ModeDir | 0o755})
	}
	oneByte := staging.ChunkOf([]byte{1})
	scattered := wire.File{Mode: 0o644, Size: 100 * 8192, Chunks: slices.Repeat([]wire.Chunk{oneByte, {Size: 8191}}, 100)}
	for name, c := range map[string]struct {
		manifest wire.Manifest
		room     int64
		want     error
	}{
		"a sparse file of 50 GiB": {wire.Manifest{Files: repeat(1, sparse(50))}, room, nil},
		"too many holes":          {wire.Manifest{Files: repeat(3, sparse(2048))}, room, staging.ErrTooLarge},
		"one byte in each block":  {wire.Manifest{Files: repeat(1, scattered)}, room, staging.ErrFull},
		"directories":             {wire.Manifest{Files: repeat(100, wire.File{Mode: wire.ModeDir | 0o755})}, room, staging.ErrFull},
		"empty files":             {wire.Manifest{Files: repeat(1000, wire.File{Mode: 0o644})}, room, staging.ErrFull},
		"links":                   {wire.Manifest{Files: repeat(1000, wire.File{Mode: wire.ModeLink | 0o777, Link: "x"})}, room, staging.ErrFull},
		"depth":                   {wire.Manifest{Files: deep}, 1 << 30, staging.ErrTooLarge},
		"billions of entries":     {wire.Manifest{Parts: slices.Repeat([]wire.Part{{Digest: wire.Digest{1}, Files: 1 << 19}}, 10_000)}, room, staging.ErrTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			_, src := manifestOf("")
			src[oneByte.Digest] = []byte{1}
			set := src.set(&c.manifest)
			r := resultRequest(serving(t, src), set)
			r.Room = c.room
			outDir := t.TempDir()
			results := staging.NewResults(openRoot(t, outDir))
			if _, err := results.Fetch(t.Context(), r, 0, 1); !errors.Is(err, c.want) {
				t.Errorf("Results.Fetch: got %v, want %v", err, c.want)
			}
			if err := results.Close(); err != nil {
				t.Error(err)
			}
			if left, _ := os.ReadDir(outDir + "/worker-0"); c.want != nil && len(left) > 0 {
				t.Errorf("%d entries were created despite the error", len(left))
			}
			if err := openStore(t, 0).FetchWith(t.Context(), r.Request, staging.FetchOptions{Room: r.Room}); !errors.Is(err, c.want) {
				t.Errorf("Store.FetchWith: got %v, want %v", err, c.want)
			}
		})
	}
}

// The launcher prints the stdout of a task, so a tiny manifest must not expand to terabytes of stdout.
func TestSparseOutputOfATask(t *testing.T) {
	t.Parallel()
	dir := wire.File{Path: "0", Mode: wire.ModeDir | 0o755}
	sparse := wire.File{Path: "0/big", Mode: 0o644, Size: wire.MaxHole, Chunks: []wire.Chunk{{Size: wire.MaxHole}}}
	fetch := func(files ...wire.File) (string, error) {
		_, src := manifestOf("")
		set := src.set(&wire.Manifest{Files: files})
		r := resultRequest(serving(t, src), set)
		r.Room = 1 << 20
		outDir := t.TempDir()
		_, err := (&staging.Gathered{Nested: true}).Fetch(t.Context(), r, openRoot(t, outDir))
		return outDir, err
	}
	outDir, err := fetch(dir, sparse, wire.File{Path: "0/stdout", Mode: wire.ModeLink | 0o777, Link: "big"})
	if _, statErr := os.Lstat(outDir + "/0/stdout"); err != nil || statErr == nil {
		t.Errorf("stdout as a symbolic link: error %v, link created: %v; want no error and no link", err, statErr == nil)
	}
	sparse.Path = "0/stdout"
	if _, err := fetch(dir, sparse); !errors.Is(err, staging.ErrFull) {
		t.Errorf("stdout as a sparse file: got %v, want ErrFull", err)
	}
}
