package mountns

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

func TestLink(t *testing.T) {
	dir := t.TempDir()
	os.Chmod(dir, 0o700)
	b := Bind{Path: filepath.Join(dir, "a/b/c"), Real: t.TempDir()}
	remove, err := Link(b)
	if err != nil || !b.InEffect() {
		t.Fatalf("Link did not create the link: %v", err)
	}
	remove()
	os.Chmod(dir, 0o777)
	if _, err := Link(b); err == nil {
		t.Error("Link succeeded in a directory that other users can write")
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("files remain: %v", left)
	}
}

func TestManyHomes(t *testing.T) {
	dir := t.TempDir()
	for i := range maxEntries + 1 {
		os.Mkdir(filepath.Join(dir, strconv.Itoa(i)), 0o700)
	}
	t.Setenv("HOME", dir+"/7")
	got, isComplete := entriesOf(dir, nil)
	if isComplete {
		t.Error("entriesOf calls a part of the entries complete")
	}
	if len(got) != 1 || got[0].Name() != "7" {
		t.Errorf("entriesOf returned %d entries, want only the user's home", len(got))
	}
}
