package unpack

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	b := NewBudget(t.TempDir(), 2*bytesPerEntry, 0)
	if err := b.AddBytes(baseBytes + 2*bytesPerEntry*maxExpansion - 3); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(b.Reader(strings.NewReader("123"))); err != nil {
		t.Errorf("reading up to the limit: %v", err)
	}
	if _, err := io.ReadAll(b.Reader(strings.NewReader("4"))); !errors.Is(err, ErrTooLarge) {
		t.Errorf("reading past the limit: got the error %v, want %v", err, ErrTooLarge)
	}
	for range baseEntries + 2 {
		if err := b.AddEntry(); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.AddEntry(); !errors.Is(err, ErrTooLarge) {
		t.Errorf("one file too many: got the error %v, want %v", err, ErrTooLarge)
	}
}

func TestBudgetEndsWithItsTime(t *testing.T) {
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	b := NewBudget(dir, 0, 0)
	b.start = time.Now().Add(-2 * baseTime)
	_, readErr := io.ReadAll(b.Reader(strings.NewReader("1")))
	_, copyErr := b.Copy(f, strings.NewReader("1"))
	for method, err := range map[string]error{"AddBytes": b.AddBytes(1), "AddEntry": b.AddEntry(), "Reader": readErr, "Copy": copyErr} {
		if !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: got the error %v, want %v", method, err, ErrTooLarge)
		}
	}
}

func TestOpenZip(t *testing.T) {
	for size, want := range map[uint64]error{1 << 20: nil, 3 << 28: ErrTooLarge, 1 << 63: ErrTooLarge} {
		var data bytes.Buffer
		w := zip.NewWriter(&data)
		for _, name := range []string{"a", "d/b"} {
			w.CreateRaw(&zip.FileHeader{Name: name, Method: zip.Deflate, UncompressedSize64: size})
		}
		path := filepath.Join(t.TempDir(), "a.zip")
		if err := errors.Join(w.Close(), os.WriteFile(path, data.Bytes(), 0o600)); err != nil {
			t.Fatal(err)
		}

		z, err := OpenZip(path)
		if !errors.Is(err, want) {
			t.Errorf("two members of %d bytes: got the error %v, want %v", size, err, want)
		}
		if err == nil {
			z.Close()
		}
	}
}
