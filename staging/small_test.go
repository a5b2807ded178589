package staging_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
)

// BenchmarkSmallSet measures the staging work between a grant and the start of a small program: Build,
// Fetch, Materialize and the baseline.
func BenchmarkSmallSet(b *testing.B) {
	app := write(b, b.TempDir()+"/hello.sh", []byte("#!/bin/sh\necho hello\n"), 0o755)
	for b.Loop() {
		set := build(b, staging.Input{Src: app})
		store := openStore(b, 0)
		if err := store.Fetch(b.Context(), request(serving(b, set), set.Name())); err != nil {
			b.Fatal(err)
		}
		root := openRoot(b, b.TempDir())
		if err := staging.Materialize(b.Context(), set.Name(), store, root); err != nil {
			b.Fatal(err)
		}
		if _, err := changes.Take(b.Context(), root, nil); err != nil {
			b.Fatal(err)
		}
	}
}
