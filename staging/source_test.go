package staging_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// A set whose files were removed does not hide another set with the same content.
func TestLibraryTriesAllSources(t *testing.T) {
	dir := t.TempDir()
	var sets []*staging.Built
	l := new(staging.Library)
	for _, name := range []string{"a", "b"} {
		path := write(t, filepath.Join(dir, name), []byte("identical"), 0o644)
		set, err := staging.Build(t.Context(), []staging.Input{{Src: path}}, staging.BuildOptions{})
		if err != nil {
			t.Fatal(err)
		}
		sets = append(sets, set)
		l.Add(testJob, set)
	}
	chunk := chunkOf(sets[0])
	if err := os.Remove(filepath.Join(dir, "b")); err != nil {
		t.Fatal(err)
	}
	src, err := l.Lookup(testJob)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := src.Blob(t.Context(), chunk, nil); err != nil || string(b) != "identical" {
		t.Errorf("Blob = %q, %v; want the content from the other set", b, err)
	}
	if err := os.Remove(filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	if _, err := src.Blob(t.Context(), chunk, nil); !errors.Is(err, staging.ErrChanged) {
		t.Errorf("Blob after all files were removed: got %v, want ErrChanged", err)
	}
	if _, err := src.Blob(t.Context(), wire.Digest{1}, nil); !errors.Is(err, staging.ErrNotHeld) {
		t.Errorf("Blob with an unknown digest: got %v, want ErrNotHeld", err)
	}
}

// numberedSource has the blob whose digest begins with its number, and counts the requests.
type numberedSource struct {
	number byte
	asked  *int
}

func (s numberedSource) Blob(_ context.Context, d wire.Digest, _ []byte) ([]byte, error) {
	*s.asked++
	if d[0] != s.number {
		return nil, staging.ErrNotHeld
	}
	return nil, nil
}

// The cost of serving a set does not grow with the number of earlier sets.
func TestLibrarySearchIsShort(t *testing.T) {
	asked := 0
	l := new(staging.Library)
	for number := range byte(200) {
		l.Add(testJob, numberedSource{number, &asked})
	}
	src, err := l.Lookup(testJob)
	must(t, err)
	for range 100 {
		_, err := src.Blob(t.Context(), wire.Digest{190}, nil)
		must(t, err)
	}
	if want := 10 + 99; asked != want {
		t.Errorf("the sources got %d requests, want %d", asked, want)
	}
}
