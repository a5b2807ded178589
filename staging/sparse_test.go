package staging_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
)

// A piece is a run of data in a file that is otherwise a hole.
type piece struct {
	off  int64
	data []byte
}

func writeSparse(t testing.TB, path string, size int64, pieces ...piece) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := errors.Join(f.Chmod(0o644), f.Truncate(size)); err != nil {
		t.Fatal(err)
	}
	for _, p := range pieces {
		if _, err := f.WriteAt(p.data, p.off); err != nil {
			t.Fatal(err)
		}
	}
}

// FuzzHoles checks that a sparse file and its dense copy have the same digest.
func FuzzHoles(f *testing.F) {
	f.Add(uint32(20<<20), []byte{})
	f.Add(uint32(20<<20+1), []byte{0, 0, 0, 1, 0, 16, 0, 0, 9, 1, 63, 255, 255, 7})
	f.Add(uint32(33<<20), []byte{1, 0, 0, 0, 0, 0, 255, 255, 1, 2, 0, 0, 0, 0})
	f.Add(uint32(3<<20+5), []byte{0, 31, 255, 255, 0, 0, 2, 1})
	f.Fuzz(func(t *testing.T, size uint32, data []byte) {
		size %= 40 << 20
		if len(data) > 70 {
			data = data[:70]
		}
		var pieces []piece
		for ; len(data) >= 7 && size > 0; data = data[7:] { // each record has an offset, a length and a fill byte
			off := int64(binary.BigEndian.Uint32(data) % size)
			n := min(int64(binary.BigEndian.Uint16(data[4:]))*16, int64(size)-off)
			pieces = append(pieces, piece{off, bytes.Repeat(data[6:7], int(n))})
		}
		dir := t.TempDir()
		writeSparse(t, dir+"/sparse", int64(size), pieces...)
		sparse, err := os.Open(dir + "/sparse")
		if err != nil {
			t.Fatal(err)
		}
		defer sparse.Close()
		whole, err := io.ReadAll(sparse)
		if err != nil {
			t.Fatal(err)
		}
		write(t, dir+"/whole", whole, 0o644)
		one := build(t, staging.Input{Src: dir + "/sparse", Dst: "f"})
		two := build(t, staging.Input{Src: dir + "/whole", Dst: "f"})
		if one.Root() != two.Root() {
			t.Errorf("a file of %d bytes with %d pieces has a different digest from its dense copy", size, len(pieces))
		}
	})
}
