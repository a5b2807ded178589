package disk_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Copying and comparing skip the holes of a file. Reading all of its 1 TiB would take many minutes.
func TestSparse(t *testing.T) {
	t.Parallel()
	var files [2]*os.File
	for i, name := range []string{"original", "copy"} {
		f, err := os.Create(filepath.Join(t.TempDir(), name))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		files[i] = f
	}
	original := files[0]
	copied := files[1]
	const size = 1 << 40
	if !disk.ReportsHoles(original) || original.Truncate(size) != nil {
		t.Skip("this file system does not support a sparse file of 1 TiB")
	}
	for _, off := range []int64{3, 1<<30 - 2, size - 100} {
		if _, err := original.WriteAt([]byte("data"), off); err != nil {
			t.Fatal(err)
		}
	}
	if err := disk.CopySparse(copied, original, size); err != nil {
		t.Fatal(err)
	}
	if !disk.Equal(original, copied, size) {
		t.Error("the copy differs from the original")
	}
	if _, err := copied.WriteAt([]byte{1}, size/2); err != nil {
		t.Fatal(err)
	}
	if disk.Equal(original, copied, size) || disk.Equal(copied, original, size) {
		t.Error("Equal missed data that lies in a hole of the other file")
	}
}
