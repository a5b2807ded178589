package project

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// newTree returns the location of a new project with the given files. Each is PATH or PATH=CONTENT, relative to Root.
func newTree(t *testing.T, files ...string) *Location {
	t.Helper()
	root := filepath.Join(Real(t.TempDir()), "p")
	for _, f := range files {
		name, text, _ := strings.Cut(f, "=")
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return locate(root, root, root)
}

func TestInspectorFindsCompanions(t *testing.T) {
	loc := newTree(t, "x.bam", "x.bam.bai", "x.bai", "x.txt", "x.bam.p12", "xy.bai", "db", "db-wal", "db-old")
	local := newInspector(loc, Options{})
	for name, want := range map[string][]string{
		"x.bam": {"x.bai", "x.bam.bai"},
		"db":    {"db-wal"},
		"x":     {"x.bai", "x.bam", "x.bam.bai", "x.txt"},
	} {
		var got []string
		for _, file := range local.companions(loc.localPath(name)) {
			got = append(got, filepath.Base(file))
		}
		if !slices.Equal(got, want) {
			t.Errorf("companions(%s) = %q, want %q", name, got, want)
		}
	}
}

func TestInspectorRestrictsFiles(t *testing.T) {
	loc := newTree(t, "plain", ".env", ".ssh/config", "venv/pyvenv.cfg", "state/runs/key")
	local := newInspector(loc, Options{Own: []string{loc.localPath("state/runs")}})
	for name, want := range map[string]bool{"plain": false, ".env": true, ".ssh/config": true, "venv/pyvenv.cfg": true, "state": true, "state/runs/key": true} {
		if got := local.isRestricted(loc.localPath(name)); got != want {
			t.Errorf("isRestricted(%s) = %v, want %v", name, got, want)
		}
	}
}
