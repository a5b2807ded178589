package image

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	// maxPath limits the bytes of a path in an image. It leaves room for the directory of the image within
	// Linux's limit of 4096.
	maxPath = 3072
	// maxLinks limits the symbolic links in one path, as Linux does.
	maxLinks = 40
)

// ErrUnsafe matches the errors for a member of an image that tries to change something outside the image.
var ErrUnsafe = errors.New("unsafe file")

var (
	errLongPath = fmt.Errorf("the path is longer than %d bytes", maxPath)
	errNotDir   = errors.New("a parent of the file is not a directory")
)

// A tree writes a root file system. It resolves symbolic links as a process inside the image would. All access
// also goes through an [os.Root], which confines any mistake in that resolution.
type tree struct {
	root   *os.Root
	budget *budget

	// The keys of these maps are resolved paths, which contain no symbolic links.
	inLayer  map[string]bool      // the current layer's files and their parents; whiteouts do not remove these
	omitted  map[string]bool      // devices and other files that are not created
	dirTimes map[string]time.Time // set at the end, because adding a file changes the time of its directory

	last parent // caches the directory of the previous entry
}

// A parent is an open directory of a tree.
type parent struct {
	*os.Root
	named    string // the path by which the image names the directory
	resolved string
}

// An entry describes a file to create.
type entry struct {
	name string // clean path relative to the root
	mode int64  // Unix permission bits
	time time.Time
}

func openTree(dir string, b *budget) (*tree, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	t := &tree{root: root, budget: b, omitted: make(map[string]bool), dirTimes: make(map[string]time.Time)}
	if err := disk.Chmod(root, ".", 0o755); err != nil {
		t.close()
		return nil, err
	}
	return t, nil
}

func (t *tree) close() {
	t.forgetParent()
	t.root.Close()
}

func (t *tree) forgetParent() {
	if t.last.Root != nil {
		t.last.Close()
	}
	t.last = parent{}
}

func (t *tree) beginLayer() { t.inLayer = make(map[string]bool) }

// markInLayer records that the current layer contains a resolved path.
func (t *tree) markInLayer(name string) {
	for ; t.inLayer != nil && !t.inLayer[name]; name = path.Dir(name) {
		t.inLayer[name] = true
	}
}

// resolve returns the path of a directory without symbolic links. An absolute link starts at the tree's root, and
// ".." in the root stays there. If create is set, resolve creates the missing directories.
func (t *tree) resolve(dir string, create bool) (string, error) {
	resolved := "."
	for links := 0; dir != ""; {
		var elem string
		elem, dir, _ = strings.Cut(dir, "/")
		if elem == "" || elem == "." {
			continue
		}
		if elem == ".." {
			resolved = path.Dir(resolved)
			continue
		}
		next := path.Join(resolved, elem)
		if len(next) > maxPath {
			return "", errLongPath
		}
		info, err := t.root.Lstat(next)
		switch {
		case errors.Is(err, fs.ErrNotExist) && create:
			if err := errors.Join(t.budget.addEntry(), t.root.Mkdir(next, 0o755), disk.Chmod(t.root, next, 0o755)); err != nil {
				return "", err
			}
			resolved = next
		case err != nil:
			return "", err
		case info.IsDir():
			resolved = next
		case info.Mode()&fs.ModeSymlink == 0:
			return "", errNotDir
		case links == maxLinks:
			return "", errors.New("too many levels of symbolic links")
		default:
			target, err := t.root.Readlink(next)
			if err != nil {
				return "", err
			}
			if path.IsAbs(target) {
				resolved = "."
			}
			dir = target + "/" + dir
			links++
		}
	}
	return resolved, nil
}

// add opens the parent directory of an entry, and calls create with the entry's name in that directory. If create
// fails with [fs.ErrExist], add removes the existing file and calls create again. It returns the resolved path.
func (t *tree) add(e entry, create func(dir *os.Root, base string) error) (string, error) {
	if e.name == "." {
		return "", fmt.Errorf("%w: the root is not a directory", ErrUnsafe)
	}
	if err := t.budget.addEntry(); err != nil {
		return "", err
	}
	dir, base := path.Split(e.name)
	if t.last.Root == nil || t.last.named != dir {
		t.forgetParent()
		resolved, err := t.resolve(dir, true)
		if err != nil {
			return "", err
		}
		opened, err := t.root.OpenRoot(resolved)
		if err != nil {
			return "", err
		}
		t.last = parent{opened, dir, resolved}
	}
	name := path.Join(t.last.resolved, base)
	t.markInLayer(name)
	delete(t.omitted, name)
	err := create(t.last.Root, base)
	if !errors.Is(err, fs.ErrExist) {
		return name, err
	}
	defer t.forgetParent() // the path of the parent may lead through the removed file
	if err := t.remove(name); err != nil {
		return "", err
	}
	return name, create(t.last.Root, base)
}

// remove removes the file or directory at a resolved path, if it exists.
func (t *tree) remove(name string) error {
	if err := t.root.Remove(name); err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return disk.Remove(filepath.Join(t.root.Name(), name))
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
	name, err := t.add(e, func(dir *os.Root, base string) error {
		if err := dir.Mkdir(base, 0o700); err != nil && !isDir(dir, base) {
			return err
		}
		return disk.Chmod(dir, base, mode)
	})
	if err == nil {
		t.dirTimes[name] = e.time
	}
	return err
}

func isDir(root *os.Root, name string) bool {
	info, err := root.Lstat(name)
	return err == nil && info.IsDir()
}

// addFile creates a regular file. It never writes to an existing file, which may have other hard links.
func (t *tree) addFile(e entry, content io.Reader) error {
	_, err := t.add(e, func(dir *os.Root, base string) error {
		f, err := dir.OpenFile(base, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = t.budget.copy(f, content)
		if err == nil {
			err = f.Chmod(fs.FileMode(e.mode)&fs.ModePerm | 0o400)
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		return dir.Chtimes(base, e.time, e.time)
	})
	return err
}

// addSymlink creates a symbolic link. Its target is not changed, because it is resolved inside the image.
func (t *tree) addSymlink(e entry, target string) error {
	_, err := t.add(e, func(dir *os.Root, base string) error { return dir.Symlink(target, base) })
	return err
}

// addLink creates a hard link to the file with the clean path target.
func (t *tree) addLink(e entry, target string) error {
	dir, err := t.resolve(path.Dir(target), false)
	if err != nil {
		return fmt.Errorf("hard link to %.200q: %w", target, err)
	}
	target = path.Join(dir, path.Base(target))
	if t.omitted[target] {
		return t.omit(e)
	}
	_, err = t.add(e, func(_ *os.Root, base string) error {
		if name := path.Join(t.last.resolved, base); name != target {
			return t.root.Link(target, name)
		}
		return nil
	})
	return err
}

// omit handles a device or another special file. It only removes the file that the special file replaces.
func (t *tree) omit(e entry) error {
	name, err := t.add(e, func(dir *os.Root, base string) error {
		if _, err := dir.Lstat(base); err == nil {
			return fs.ErrExist
		}
		return nil
	})
	t.omitted[name] = true
	return err
}

// whiteout removes the lower layers' file base from the directory dir. If base is empty, it removes all their
// files from dir.
func (t *tree) whiteout(dir, base string) error {
	t.forgetParent()
	if err := t.budget.addEntry(); err != nil {
		return err
	}
	dir, err := t.resolve(dir, base == "")
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNotDir) {
		return nil
	}
	if err != nil {
		return err
	}
	t.markInLayer(dir)
	return t.removeLower(path.Join(dir, base))
}

// removeLower removes everything at or below a resolved path that is not part of the current layer.
func (t *tree) removeLower(name string) error {
	if !t.inLayer[name] {
		return t.remove(name)
	}
	if !isDir(t.root, name) {
		return nil
	}
	children, err := t.list(name)
	if err != nil {
		return err
	}
	for _, child := range children {
		if err := t.removeLower(path.Join(name, child)); err != nil {
			return err
		}
	}
	return nil
}

// list returns the names in the directory at a resolved path.
func (t *tree) list(dir string) ([]string, error) {
	f, err := t.root.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

// finish sets the modification times of the directories.
func (t *tree) finish() error {
	for name, when := range t.dirTimes {
		if !isDir(t.root, name) { // a later layer has removed the directory
			continue
		}
		if err := t.root.Chtimes(name, when, when); err != nil {
			return err
		}
	}
	return nil
}
