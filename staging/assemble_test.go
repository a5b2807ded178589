//go:build unix

package staging_test

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/staging"
)

// Another process can rebuild the same set from its entries and the snapshot file, even if the inputs have
// changed.
func TestAssemble(t *testing.T) {
	for name, tt := range map[string]struct {
		edit, damage bool
		want         error
	}{
		"edited":             {edit: true},
		"snapshot damaged":   {damage: true},
		"edited and damaged": {edit: true, damage: true, want: staging.ErrChanged},
	} {
		t.Run(name, func(t *testing.T) {
			src := t.TempDir()
			data := filepath.Join(t.TempDir(), "data")
			file := filepath.Join(src, "file")
			must(t, os.WriteFile(file, []byte("first"), 0o600))
			snapshot, err := staging.OpenInputSnapshot(data)
			must(t, err)
			built, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "in"}}, staging.BuildOptions{Snapshot: snapshot})
			must(t, err)
			entries, err := built.Entries()
			must(t, err, snapshot.Flush(), snapshot.Close())
			if tt.edit {
				must(t, os.WriteFile(file, []byte("edited"), 0o600))
			}
			if tt.damage {
				must(t, os.WriteFile(data, make([]byte, 5), 0o600))
			}

			snapshot, err = staging.OpenInputSnapshot(data)
			must(t, err)
			defer snapshot.Close()
			set, err := staging.Assemble(t.Context(), snapshot, entries)
			must(t, err)
			if set.Name() != built.Name() {
				t.Errorf("the assembled set is named %v, want %v", set.Name(), built.Name())
			}
			got, err := set.Blob(t.Context(), staging.ChunkOf([]byte("first")).Digest, nil)
			if !errors.Is(err, tt.want) || (err == nil && string(got) != "first") {
				t.Errorf("got %q, %v; want the original content or %v", got, err, tt.want)
			}
		})
	}
}

func TestAssembleFilesThatShareChunks(t *testing.T) {
	skip.UnlessLinux(t, "other systems do not group small files")
	src := t.TempDir()
	for i := range 1100 {
		must(t, os.WriteFile(filepath.Join(src, strconv.Itoa(i)), []byte(strconv.Itoa(i)), 0o600))
	}
	snapshot, err := staging.OpenInputSnapshot(filepath.Join(t.TempDir(), "data"))
	must(t, err)
	defer snapshot.Close()
	built, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "in"}}, staging.BuildOptions{Snapshot: snapshot, Group: true})
	must(t, err)
	entries, err := built.Entries()
	must(t, err, os.RemoveAll(src))

	set, err := staging.Assemble(t.Context(), snapshot, entries)
	must(t, err)
	if set.Name() != built.Name() {
		t.Errorf("the assembled set is named %v, want %v", set.Name(), built.Name())
	}
	grouped := false
	for f := range set.All() {
		grouped = grouped || f.Grouped()
		for _, c := range f.Chunks {
			_, err := set.Blob(t.Context(), c.Digest, nil)
			must(t, err)
		}
	}
	if !grouped {
		t.Error("no files share a chunk")
	}
}
