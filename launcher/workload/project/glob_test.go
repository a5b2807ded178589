package project_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

func TestGlobLoops(t *testing.T) {
	top := tree(t, "data", "data/one/a.fq", "data/two/b.fq", "far/c.fq", "other/d.fq")
	symlinks(t, "one/all -> ..", "two/all -> ..", "two/self -> .", "top -> ..", "more -> ../far", "../far/back -> ../data", "e.fq -> one/a.fq")

	for pattern, want := range map[string]string{
		"**/*.fq":    "e.fq more/c.fq one/a.fq two/b.fq",
		"two/**":     "two two/b.fq",
		"t?o/*/b.fq": "two/self/b.fq",
	} {
		found, err := project.Glob(filepath.Join(top, "data"), pattern)
		if got := strings.Join(found, " "); got != want || err != nil {
			t.Errorf("%s: got %s and %v, want %s", pattern, got, err, want)
		}
	}
}
