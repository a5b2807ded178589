package binary_test

import (
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
)

func TestPack(t *testing.T) {
	path := program(t, elf.EM_X86_64)
	if _, err := binary.Pack(path, "linux/arm64"); err == nil {
		t.Error("a binary for another platform was packed")
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	packed, err := binary.Pack(path, "linux/amd64")
	if err != nil {
		t.Fatal(err)
	}

	b, err := binary.Unpack(packed, "linux/amd64")
	if err != nil {
		t.Fatal(err)
	}
	if digest := fmt.Sprintf("%x", sha256.Sum256(want)); b.Digest != digest || b.Size != int64(len(want)) {
		t.Errorf("got %d bytes with digest %s, want %d with %s", b.Size, b.Digest, len(want), digest)
	}
	if got, err := b.Gzip(); err != nil || !bytes.Equal(got, packed) {
		t.Errorf("the binary was compressed again (error: %v)", err)
	}

	r, err := b.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the content has changed (error: %v)", err)
	}
}
