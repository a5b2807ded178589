package snapshot_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A checkpoint that is read back has its original names and links, although the directory has substitutes.
func TestExportedCheckpointKeepsItsNames(t *testing.T) {
	s := store.OpenLazy(filepath.Join(t.TempDir(), "chunks"), disk.Free)
	defer s.Close()
	var h holder
	v, err := h.fetch(t, s, h.file("ckpt/model"), wire.File{Path: "latest", Mode: wire.ModeLink | 0o777, Link: "ckpt/model"})
	if err != nil {
		t.Fatal(err)
	}
	defer v.Release()

	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := root.WriteFile("ckpt", nil, 0o600); err != nil { // it takes the name of the directory
		t.Fatal(err)
	}
	if written, err := snapshot.Export(t.Context(), v, root, 0); err != nil || len(written.Substitutes) != 2 {
		t.Fatalf("got %+v, %v; want substitutes for the directory and the link", written, err)
	}
	root.Remove("ckpt")

	globs, _ := glob.ParseList([]string{"ckpt/model", "latest"})
	read, err := snapshot.ReadCheckpoint(t.Context(), snapshot.Config{Dir: dir, Globs: globs, Store: s})
	if err != nil || read == nil {
		t.Fatalf("got %v, %v; want a checkpoint", read, err)
	}
	defer read.Release()
	same := func(a, b snapshot.File) bool { return a.Path == b.Path && a.Link == b.Link && a.Size == b.Size }
	if !slices.EqualFunc(read.Files, v.Files, same) {
		t.Errorf("got %+v, want %+v", read.Files, v.Files)
	}
}
