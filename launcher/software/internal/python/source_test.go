package python

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

func TestResolvesAnew(t *testing.T) {
	site := t.TempDir()
	for _, name := range []string{"six-1.16.0.dist-info", "torch-2.1.0+cpu.dist-info"} {
		if err := os.Mkdir(filepath.Join(site, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	finder := &Finder{Query: source.NewQuery(source.Options{}), system: &interpreter{Dirs: []string{site}}}
	list := &packageSource{o: finder, kind: requirements}
	script := &packageSource{o: finder, kind: scriptList}

	for _, c := range []struct {
		s    *packageSource
		text string
		want bool
	}{
		{script, `# dependencies = ["idna", "six>=1"]`, true},
		{script, `# dependencies = ["idna", "six==1.16.0"]`, false},
		{list, "six\ntorch\n", true},
		{list, "six\ntorch == 2.1.0\n", false},
	} {
		if got := c.s.resolvesAnew(c.text); got != c.want {
			t.Errorf("%q: got %t, want %t", c.text, got, c.want)
		}
	}
}
