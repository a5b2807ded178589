package staging_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
)

func TestShareConfined(t *testing.T) {
	src := t.TempDir()
	must(t, os.WriteFile(filepath.Join(src, "file"), []byte("data"), 0o600),
		os.Symlink("file", filepath.Join(src, "inside")), os.Symlink("/etc/passwd", filepath.Join(src, "outside")))
	set, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "data"}}, staging.BuildOptions{})
	must(t, err)
	s := openStore(t, 0)
	must(t, s.Fetch(t.Context(), request(serving(t, set.Set), set.Name())))
	dir, err := s.ReadOnlyTree(t.Context(), staging.ReadOnlyRequest{Job: testJob, Set: set.Name(), Paths: []string{"data"}, Confined: true})
	must(t, err)
	if got, err := os.ReadFile(filepath.Join(dir, "data/inside")); string(got) != "data" {
		t.Errorf("reading the link inside the input: got %q, %v", got, err)
	}
	if _, err := os.Lstat(filepath.Join(dir, "data/outside")); err == nil {
		t.Error("the link that points outside the input was created")
	}
}
