package results

import (
	"crypto/rand"
	"os"
	"path"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// isEarlierResult reports whether a file is in a directory that "zorilla clean" may remove.
func isEarlierResult(file string) bool {
	for ; file != filepath.Dir(file); file = filepath.Dir(file) {
		if _, run := record.SplitOut(file); run != "" {
			return true
		}
	}
	return false
}

// replaceWithOriginal replaces a link in root with a file or directory that outlives the original. Files are hard links
// where possible, and otherwise copies.
func replaceWithOriginal(root *os.Root, name, original string) error {
	temp := path.Join(path.Dir(name), ".zorilla-link-"+rand.Text())
	defer disk.RemoveBelow(root, temp) //nolint:errcheck // it remains only after another error
	c := cloner{root: root, dirs: make(map[string]string)}
	if err := c.clone(temp, original); err != nil {
		return err
	}

	if len(c.dirs) > 0 { // a directory cannot be renamed over a link
		if err := root.Remove(name); err != nil {
			return err
		}
	}
	return root.Rename(temp, name)
}

// A cloner reproduces files of this machine below root. It follows their links, so it must get only a path that
// [staging.Originals.Find] has returned.
type cloner struct {
	root *os.Root
	dirs map[string]string // the names in root by the real paths of the originals, because links may lead in a circle
}

func (c cloner) clone(name, file string) error {
	file, err := staging.RealPath(file)
	if err != nil {
		return err
	}
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return c.cloneFile(name, file)
	}

	if earlier, ok := c.dirs[file]; ok {
		target, err := filepath.Rel(path.Dir(name), earlier)
		if err != nil {
			return err
		}
		return c.root.Symlink(target, name)
	}
	c.dirs[file] = name

	entries, err := os.ReadDir(file)
	if err != nil {
		return err
	}
	if err := c.root.Mkdir(name, info.Mode().Perm()|0o700); err != nil {
		return err
	}
	for _, e := range entries {
		if err := c.clone(path.Join(name, e.Name()), filepath.Join(file, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

func (c cloner) cloneFile(name, file string) error {
	if os.Link(file, filepath.Join(c.root.Name(), name)) == nil {
		return nil
	}

	in, err := disk.OpenRegular(file)
	if err != nil {
		return err
	}
	defer in.Close()
	return disk.CopyFile(c.root, name, in)
}
