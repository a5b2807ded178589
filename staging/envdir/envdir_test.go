package envdir_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/envdir"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

func TestLeavesOut(t *testing.T) {
	for _, c := range []struct {
		dir, entries, globs string
		want                bool
	}{
		{"any", "bin pyvenv.cfg", "", true},
		{"a/b", "conda-meta", "", true},
		{"mamba/pkgs", "urls.txt", "", true},
		{"depot", "packages registries logs", "", true},
		{"web/node_modules", "", "", true},
		{"renv/library", "", "", true},
		{"target/release/deps", "", "", true},

		{"venv", "result.csv", "", false},
		{"crawl", "urls.txt", "", false},
		{"monorepo", "packages artifacts", "", false},
		{"web", "packages compiled", "", false},
		{"src", "packages registries", "", false},
		{"my_node_modules", "", "", false},
		{"library", "", "", false},
		{"renv", "activate.R library", "", false},
		{"target/release", "deps sim", "", false},
		{".nextflow", "history cache", "", false},

		{"env", "pyvenv.cfg", "env", false},
		{"out/env", "pyvenv.cfg", "env/", false},
		{"env", "pyvenv.cfg", "env/bin/*", false},
		{"env-3", "pyvenv.cfg", "{out,env-*}", false},
		{"a/node_modules", "", "**/node_modules", false},
		{"out/env", "pyvenv.cfg", "*/env", false},
		{"env", "pyvenv.cfg", "*", true},
		{"env", "pyvenv.cfg", "**", true},
		{"env", "pyvenv.cfg", "**/*.csv", true},
		{"out/env", "pyvenv.cfg", "out", true},
		{"out/env", "pyvenv.cfg", "/env", true},
		{"env", "pyvenv.cfg", "*.csv", true},
		{"env", "pyvenv.cfg", "** !env", true},
		{"env", "pyvenv.cfg", "e* !env/", true},
	} {
		globs, err := glob.ParseList(strings.Fields(c.globs))
		if err != nil {
			t.Fatal(err)
		}
		f := envdir.Filter{Globs: globs}
		got := f.LeavesOut(c.dir, func(name string) bool { return slices.Contains(strings.Fields(c.entries), name) })
		if got != c.want {
			t.Errorf("%s with entries %q and globs %q: left out = %t, want %t", c.dir, c.entries, c.globs, got, c.want)
		}
	}
}
