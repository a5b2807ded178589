package python

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/textfile/textfiletest"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

func TestAlteredRequirements(t *testing.T) {
	dir := t.TempDir()
	want := []string{filepath.Join(dir, "requirements.txt"), filepath.Join(dir, "a.txt"), filepath.Join(dir, "b.txt")}
	finder := &Finder{Query: &source.Query{}}
	for seed := range textfiletest.Seeds {
		data := textfiletest.Alter(seed, "-r a.txt\n# é\nnumpy\n-c b.txt \n", textfiletest.LineEnds()...)
		for _, file := range want {
			if err := os.WriteFile(file, data, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, _ := finder.withReferences(want[0]); !slices.Equal(got, want) {
			t.Errorf("%q: got the files %q, want %q", data, got, want)
		}
	}
}
