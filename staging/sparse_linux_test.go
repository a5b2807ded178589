package staging_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
)

// ioBytes returns the bytes that this process has read and written by system calls.
func ioBytes(t *testing.T) (n int64) {
	t.Helper()
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skip("the system has no I/O counters:", err)
	}
	var read, written int64
	if _, err := fmt.Fscanf(strings.NewReader(string(text)), "rchar: %d\nwchar: %d\n", &read, &written); err != nil {
		t.Fatal(err)
	}
	return read + written
}

// The cost of sending a huge sparse file to a worker and back depends on its data, not on its size. The
// returned file is still sparse.
func TestHugeHoles(t *testing.T) {
	const size = 20<<30 + 12345
	mark := []byte("here")
	for name, pieces := range map[string][]piece{
		"unaligned data": {{1, mark}, {7<<30 + 4093, mark}, {size - 9, mark}},
		"hole at start":  {{size - 4, mark}},
		"hole at end":    {{0, mark}},
		"only a hole":    nil,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			outDir := t.TempDir()
			writeSparse(t, dir+"/disk", size, pieces...)
			disk, err := os.Open(dir + "/disk")
			if err != nil {
				t.Fatal(err)
			}
			defer disk.Close()
			if !staging.ReportsHoles(disk) {
				t.Skip("this file system does not report holes reliably")
			}
			before := ioBytes(t)
			in := build(t, staging.Input{Src: dir + "/disk"})
			store := openStore(t, 0)
			if err := store.Fetch(t.Context(), request(serving(t, in), in.Name())); err != nil {
				t.Fatal(err)
			}
			workDir := openRoot(t, t.TempDir())
			if err := staging.Materialize(t.Context(), in.Name(), store, workDir); err != nil {
				t.Fatal(err)
			}
			out, err := staging.Collect(t.Context(), workDir)
			if err != nil {
				t.Fatal(err)
			}
			if out.Set.Root() != in.Root() {
				t.Error("the worker's file differs from the input")
			}
			r := resultRequest(serving(t, out.Set), out.Set.Name())
			r.Room = 16 << 20
			var done, total int64
			r.Progress = func(d, t int64) {
				done = d
				total = t
			}
			if _, err := staging.NewResults(openRoot(t, outDir)).Fetch(t.Context(), r, 0, 1); err != nil {
				t.Fatal(err)
			}
			if done != total || total != out.Set.Stored() {
				t.Errorf("progress ends at %d of %d bytes, want %d of each", done, total, out.Set.Stored())
			}
			if n := ioBytes(t) - before; n > 256<<20 {
				t.Errorf("%d bytes were read and written, want at most 256 MiB", n)
			}
			path := outDir + "/worker-0/disk"
			if again := build(t, staging.Input{Src: path}); again.Root() != in.Root() {
				t.Error("the downloaded file differs from the input")
			}
			f, err := os.Open(path)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			for _, p := range pieces {
				got := make([]byte, len(p.data))
				if _, err := f.ReadAt(got, p.off); err != nil || !bytes.Equal(got, p.data) {
					t.Errorf("wrong data at offset %d: %q, error %v", p.off, got, err)
				}
			}
			var st syscall.Stat_t
			if err := syscall.Fstat(int(f.Fd()), &st); err != nil || st.Blocks*512 > 1<<20 {
				t.Errorf("the downloaded file occupies %d bytes, want at most 1 MiB; error %v", st.Blocks*512, err)
			}
		})
	}
}

// A sparse file larger than MaxSnapshotBytes is still copied to the snapshot, because holes do not count.
func TestSnapshotSkipsHoles(t *testing.T) {
	dir := t.TempDir()
	snapshot, err := staging.NewInputSnapshot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	last := piece{staging.MaxSnapshotBytes + 5, []byte("here")}
	writeSparse(t, dir+"/disk", staging.MaxSnapshotBytes+100, piece{0, []byte("begin")}, last)
	s, err := staging.Build(t.Context(), []staging.Input{{Src: dir + "/disk"}}, staging.BuildOptions{Snapshot: snapshot})
	if err != nil {
		t.Fatal(err)
	}
	if rest, err := s.CompleteSnapshot(t.Context()); err != nil || rest.Files != 0 {
		t.Errorf("CompleteSnapshot = %+v, %v; want all files copied", rest, err)
	}
	if err := os.Remove(dir + "/disk"); err != nil {
		t.Fatal(err)
	}
	for f := range s.All() {
		for _, c := range f.Chunks {
			if c.IsHole() {
				continue
			}
			if _, err := s.Blob(t.Context(), c.Digest, nil); err != nil {
				t.Errorf("chunk of %d bytes: %v", c.Size, err)
			}
		}
	}
}
