package image

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/unpack"
)

// maxPath limits the bytes of a path in an image. It leaves room for the directory of the image within Linux's limit
// of 4096.
const maxPath = 3072

// ErrUnsafe matches the errors for a member of an image that tries to change something outside the image.
var ErrUnsafe = errors.New("unsafe file")

var errLongPath = fmt.Errorf("the path is longer than %d bytes", maxPath)

// A tree writes a root file system.
type tree struct {
	*RootFS
	budget *unpack.Budget

	// The keys of these maps are resolved paths, which contain no symbolic links.
	inLayer  map[string]bool      // the current layer's files and their parents; whiteouts do not remove these
	omitted  map[string]bool      // devices and other files that are not created
	dirTimes map[string]time.Time // set at the end, because adding a file changes the time of its directory
}

// An entry describes a file to create.
type entry struct {
	name string // clean path relative to the root
	mode int64  // Unix permission bits
	time time.Time
}

func openTree(dir string, b *unpack.Budget) (*tree, error) {
	root, err := OpenRootFS(dir)
	if err != nil {
		return nil, err
	}
	t := &tree{RootFS: root, budget: b, omitted: make(map[string]bool), dirTimes: make(map[string]time.Time)}
	if err := disk.Chmod(t.root, ".", 0o755); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

func (t *tree) beginLayer() { t.inLayer = make(map[string]bool) }

// markInLayer records that the current layer contains a resolved path.
func (t *tree) markInLayer(name string) {
	for ; t.inLayer != nil && !t.inLayer[name]; name = path.Dir(name) {
		t.inLayer[name] = true
	}
}

// openDir returns the directory at a clean path, and its resolved path. If create is set, openDir creates the missing
// directories.
func (t *tree) openDir(name string, create bool) (dir *disk.CachedDir, resolved string, err error) {
	if dir, err = t.openResolved(name); err == nil {
		return dir, name, nil
	}
	if resolved, err = t.resolve(name); err != nil {
		return nil, "", err
	}
	if create {
		if err := t.makeDirs(resolved); err != nil {
			return nil, "", err
		}
	}
	dir, err = t.openResolved(resolved)
	return dir, resolved, err
}

// makeDirs creates the missing directories of a resolved path.
func (t *tree) makeDirs(resolved string) error {
	parent := "."
	for base := range strings.SplitSeq(resolved, "/") {
		dir, err := t.openResolved(parent)
		if err != nil {
			return err
		}
		if _, err = dir.Lstat(base); errors.Is(err, fs.ErrNotExist) {
			err = cmp.Or(t.budget.AddEntry(), dir.Mkdir(base, 0o755), disk.Chmod(dir, base, 0o755))
		}
		dir.Release()
		if err != nil {
			return err
		}
		parent = path.Join(parent, base)
	}
	return nil
}

// add opens the parent directory of an entry, and calls create with that directory, the entry's name in it, and its
// resolved path. If create fails with [fs.ErrExist], add removes the existing file and calls create again.
func (t *tree) add(e entry, create func(dir *os.Root, base, resolved string) error) error {
	if e.name == "." {
		return fmt.Errorf("%w: the root is not a directory", ErrUnsafe)
	}
	if err := t.budget.AddEntry(); err != nil {
		return err
	}
	dir, parent, err := t.openDir(path.Dir(e.name), true)
	if err != nil {
		return err
	}
	defer dir.Release()

	base := path.Base(e.name)
	name := path.Join(parent, base)
	t.markInLayer(name)
	delete(t.omitted, name)
	if err := create(dir.Root, base, name); !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := t.remove(dir.Root, base); err != nil {
		return err
	}
	return create(dir.Root, base, name)
}

// remove removes a file or directory from dir, if it exists.
func (t *tree) remove(dir *os.Root, base string) error {
	if isDir(dir, base) {
		t.dirs.Close() // the cache may hold the directory
	}
	return disk.RemoveBelow(dir, base)
}

// addDir creates a directory. An existing directory keeps its content.
func (t *tree) addDir(e entry) error {
	mode := fs.FileMode(e.mode)&fs.ModePerm | 0o700
	if e.mode&0o1000 != 0 {
		mode |= fs.ModeSticky
	}
	if e.name == "." {
		t.dirTimes["."] = e.time
		return disk.Chmod(t.root, ".", mode)
	}
	return t.add(e, func(dir *os.Root, base, resolved string) error {
		if err := dir.Mkdir(base, 0o700); err != nil && !isDir(dir, base) {
			return err
		}
		t.dirTimes[resolved] = e.time
		return disk.Chmod(dir, base, mode)
	})
}

func isDir(root *os.Root, name string) bool {
	info, err := root.Lstat(name)
	return err == nil && info.IsDir()
}

// addFile creates a regular file. It never writes to an existing file, which may have other hard links.
func (t *tree) addFile(e entry, content io.Reader) error {
	return t.add(e, func(dir *os.Root, base, _ string) error {
		f, err := dir.OpenFile(base, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = t.budget.Copy(f, content)
		if err == nil {
			err = f.Chmod(fs.FileMode(e.mode)&fs.ModePerm | 0o400)
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		return dir.Chtimes(base, e.time, e.time)
	})
}

// addSymlink creates a symbolic link. Its target is not changed, because it is resolved inside the image.
func (t *tree) addSymlink(e entry, target string) error {
	return t.add(e, func(dir *os.Root, base, _ string) error { return dir.Symlink(target, base) })
}

// addLink creates a hard link to the file with the clean path target.
func (t *tree) addLink(e entry, target string) error {
	dir, err := t.resolve(path.Dir(target))
	if err != nil {
		return fmt.Errorf("hard link to %.200q: %w", target, err)
	}
	target = path.Join(dir, path.Base(target))
	if t.omitted[target] {
		return t.omit(e)
	}
	return t.add(e, func(_ *os.Root, _, resolved string) error {
		if resolved == target {
			return nil
		}
		return t.root.Link(target, resolved)
	})
}

// omit handles a device or another special file. It only removes the file that the special file replaces.
func (t *tree) omit(e entry) error {
	return t.add(e, func(dir *os.Root, base, resolved string) error {
		t.omitted[resolved] = true
		return t.remove(dir, base)
	})
}

// whiteout removes the lower layers' file base from the directory at a clean path. If base is empty, it removes all
// their files from that directory.
func (t *tree) whiteout(parent, base string) error {
	if err := t.budget.AddEntry(); err != nil {
		return err
	}
	dir, parent, err := t.openDir(parent, base == "")
	if isMissing(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Release()

	t.markInLayer(parent)
	if base == "" {
		return t.removeLowerIn(parent)
	}
	return t.removeLower(dir.Root, path.Join(parent, base))
}

// isMissing reports whether err means that a directory does not exist.
func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// removeLower removes everything at or below a resolved path that is not part of the current layer. The argument
// parent is the directory that contains the path.
func (t *tree) removeLower(parent *os.Root, name string) error {
	if err := t.budget.CheckTime(); err != nil {
		return err
	}
	switch base := path.Base(name); {
	case !t.inLayer[name]:
		return t.remove(parent, base)
	case isDir(parent, base):
		return t.removeLowerIn(name)
	}
	return nil
}

// removeLowerIn calls removeLower for each entry of the directory at a resolved path.
func (t *tree) removeLowerIn(name string) error {
	dir, err := t.openResolved(name)
	if err != nil {
		return err
	}
	defer dir.Release()

	children, err := fs.ReadDir(disk.FS{Dir: dir}, ".")
	if err != nil {
		return err
	}
	for _, child := range children {
		if err := t.removeLower(dir.Root, path.Join(name, child.Name())); err != nil {
			return err
		}
	}
	return nil
}

// finish sets the modification times of the directories.
func (t *tree) finish() error {
	for _, name := range slices.Sorted(maps.Keys(t.dirTimes)) { // in this order, the parent is usually open
		dir, err := t.openResolved(name)
		if isMissing(err) { // a later layer has removed the directory
			continue
		}
		if err != nil {
			return err
		}
		err = cmp.Or(dir.Chtimes(".", t.dirTimes[name], t.dirTimes[name]), t.budget.CheckTime())
		dir.Release()
		if err != nil {
			return err
		}
	}
	return nil
}
