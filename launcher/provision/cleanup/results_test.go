package cleanup

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// A malicious archive cannot write or link outside the directory that it is extracted to.
func TestExtractHostile(t *testing.T) {
	skip.UnlessSymlinks(t)
	dir := func(name string) tar.Header { return tar.Header{Typeflag: tar.TypeDir, Name: name} }
	file := func(name string) tar.Header { return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o6777} }
	link := func(name, to string) tar.Header {
		return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to}
	}
	hard := func(name, to string) tar.Header { return tar.Header{Typeflag: tar.TypeLink, Name: name, Linkname: to} }
	for name, c := range map[string]struct {
		entries []tar.Header
		skipped int
		refused bool
	}{
		"ordinary":            {entries: []tar.Header{dir("./a/."), file("./a/./f"), link("a/l", "f"), hard("a/h", "./a/./f")}},
		"parent":              {entries: []tar.Header{file("../f")}, refused: true},
		"absolute":            {entries: []tar.Header{file("/f")}, refused: true},
		"links outside":       {entries: []tar.Header{link("a", "/etc"), link("b", ".."), hard("c", "../f")}, skipped: 3},
		"link behind a link":  {entries: []tar.Header{link("a", "."), link("a/b", "../..")}, skipped: 1},
		"file behind a link":  {entries: []tar.Header{dir("d"), link("d/a", ".."), link("d/a/b", "../.."), file("d/a/b/f")}},
		"hard link to a link": {entries: []tar.Header{dir("a"), link("a/l", ".."), hard("l", "a/l")}, skipped: 1},
		"device":              {entries: []tar.Header{{Typeflag: tar.TypeChar, Name: "null"}}, skipped: 1},
		"larger than a disk":  {entries: []tar.Header{{Typeflag: tar.TypeReg, Name: "f", Size: 1 << 62}}, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			var archive bytes.Buffer
			w := tar.NewWriter(&archive)
			for _, h := range c.entries {
				if err := w.WriteHeader(&h); err != nil {
					t.Fatal(err)
				}
			}
			w.Close() // fails for the file without content
			outer := t.TempDir()
			into := filepath.Join(outer, "into")
			if err := os.Mkdir(into, 0o700); err != nil {
				t.Fatal(err)
			}
			skipped, _, err := extract(&archive, into)
			if skipped != c.skipped || (err != nil) != c.refused {
				t.Errorf("skipped %d, error %v; want %d skipped, refused: %t", skipped, err, c.skipped, c.refused)
			}
			if list, _ := os.ReadDir(outer); len(list) != 1 {
				t.Errorf("extract wrote outside its directory: %v", list)
			}
		})
	}
}
