package staging_test

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/store"
)

func acceptAll([]string, int64) bool { return true }

func TestFetchSmall(t *testing.T) {
	dir := t.TempDir()
	contents := map[string][]byte{"a": random(store.SmallFile), "empty": nil, "zeros": make([]byte, 100)}
	for name, data := range contents {
		write(t, filepath.Join(dir, "7", name), data, 0o600)
	}
	set := build(t, staging.Input{Src: dir, Dst: "."})

	r := request(serving(t, set), set.Name())
	got, err := staging.FetchSmall(t.Context(), &r, func(dirs []string, size int64) bool {
		return slices.Equal(dirs, []string{"7"}) && size > set.Size()
	})
	if err != nil || len(got["7"]) != len(contents) {
		t.Fatalf("got %d files and the error %v, want %d files", len(got["7"]), err, len(contents))
	}
	for _, f := range got["7"] {
		if !bytes.Equal(f.Data, contents[f.File.Path]) || f.Modified == 0 {
			t.Errorf("%s has wrong content (%d bytes) or no time (%d)", f.File.Path, len(f.Data), f.Modified)
		}
	}

	r = request(serving(t, set), set.Name())
	got, err = staging.FetchSmall(t.Context(), &r, func([]string, int64) bool { return false })
	if got != nil || err != nil || len(r.Inline) == 0 {
		t.Errorf("a refused set gives %d directories, the error %v and %d blobs; want only the blobs", len(got), err, len(r.Inline))
	}
}

func TestFetchSmallLeavesOtherSets(t *testing.T) {
	for name, add := range map[string]func(dir string){
		"large file": func(dir string) { write(t, filepath.Join(dir, "b"), random(store.SmallFile+1), 0o600) },
		"link":       func(dir string) { symlink(t, "a", filepath.Join(dir, "b")) },
	} {
		dir := t.TempDir()
		write(t, filepath.Join(dir, "a"), []byte("a"), 0o600)
		add(dir)
		set := build(t, staging.Input{Src: dir, Dst: "0"})
		r := request(serving(t, set), set.Name())
		got, err := staging.FetchSmall(t.Context(), &r, acceptAll)
		if got != nil || err != nil {
			t.Errorf("a set with a %s gives %d directories and the error %v, want neither", name, len(got), err)
		}
	}
}

func TestFetchSmallVerifies(t *testing.T) {
	set := build(t, staging.Input{Src: write(t, filepath.Join(t.TempDir(), "a"), random(5000), 0o600), Dst: "0/a"})
	r := request(serving(t, corruptSource{set}), set.Name())
	_, err := staging.FetchSmall(t.Context(), &r, acceptAll)
	if !errors.Is(err, staging.ErrWrongBytes) {
		t.Errorf("got the error %v, want ErrWrongBytes", err)
	}
}
