package image

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func TestBudget(t *testing.T) {
	b := newBudget(t.TempDir(), 2*bytesPerEntry, 0)
	if err := b.addBytes(baseBytes + 2*bytesPerEntry*maxExpansion - 3); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(b.reader(strings.NewReader("123"))); err != nil {
		t.Errorf("reading up to the limit: %v", err)
	}
	if _, err := io.ReadAll(b.reader(strings.NewReader("4"))); !errors.Is(err, ErrTooLarge) {
		t.Errorf("reading past the limit: got the error %v, want %v", err, ErrTooLarge)
	}
	for range baseEntries + 2 {
		if err := b.addEntry(); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.addEntry(); !errors.Is(err, ErrTooLarge) {
		t.Errorf("one file too many: got the error %v, want %v", err, ErrTooLarge)
	}
}
