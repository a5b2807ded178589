package staging_test

import (
	"fmt"
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
)

// BenchmarkFiles sends 5,000 small files, or one large file, to a worker and back to the launcher.
func BenchmarkFiles(b *testing.B) {
	for name, make := range map[string]func(dir string){
		"small": func(dir string) {
			for i := range 5000 {
				write(b, fmt.Sprintf("%s/d%d/f%d", dir, i%50, i), random(3000), 0o644)
			}
		},
		"large": func(dir string) { write(b, dir+"/large", random(256<<20), 0o644) },
	} {
		src := b.TempDir()
		make(src)
		b.Run(name+"/in", func(b *testing.B) {
			for b.Loop() {
				set := build(b, staging.Input{Src: src, Dst: "."})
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
		})
		b.Run(name+"/out", func(b *testing.B) {
			for b.Loop() {
				c, err := staging.Collect(b.Context(), openRoot(b, src))
				if err != nil {
					b.Fatal(err)
				}
				if _, err := staging.NewResults(openRoot(b, b.TempDir())).Fetch(b.Context(), resultRequest(serving(b, c.Set), c.Set.Name()), 0, 1); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
