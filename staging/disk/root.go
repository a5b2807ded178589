package disk

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"
	"time"
)

// OpenRoot is like [os.OpenRoot] for a directory that an untrusted process may have replaced. It refuses a symbolic
// link, and does not wait for the writer of a named pipe. The parents of dir must be trusted.
func OpenRoot(dir string) (*os.Root, error) {
	if dir == "" { // Clean would turn it into the current directory
		return nil, &fs.PathError{Op: "open", Err: fs.ErrNotExist}
	}
	dir = filepath.Clean(dir)
	root, err := os.OpenRoot(dir + string(filepath.Separator)) // with the separator, only a directory is opened
	if err != nil {
		return nil, err
	}

	opened, err := root.Stat(".")
	named, namedErr := os.Lstat(dir)
	if err != nil || namedErr != nil || !os.SameFile(opened, named) {
		root.Close()
		return nil, cmp.Or[error](err, namedErr, &fs.PathError{Op: "open", Path: dir, Err: syscall.ENOTDIR})
	}
	return root, nil
}

// OpenDir is like [os.Root.OpenRoot], but does not wait for the writer of a named pipe.
func OpenDir(root *os.Root, name string) (*os.Root, error) { return root.OpenRoot(name + "/.") }

// openParent opens the directory that contains a slash-separated name.
func openParent(root *os.Root, name string) (*os.File, error) {
	return root.OpenFile(path.Dir(name)+"/.", ReadFlags, 0)
}

// RemoveBelow removes the slash-separated name in root as [Remove] does.
func RemoveBelow(root *os.Root, name string) error {
	dir, err := openParent(root, name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	return RemoveIn(dir, path.Base(name))
}

// ReplaceFile writes a new file in root. It never writes to an existing file, which may be a link or a named pipe.
func ReplaceFile(root *os.Root, name string, data []byte, perm fs.FileMode) error {
	root.Remove(name) // OpenFile fails if the file remains
	f, err := root.OpenFile(name, CreateFlags, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// A Mover renames files from one root into another on the same file system. It keeps the directories of the last
// file open, and must be closed.
type Mover struct {
	From, To *os.Root

	parents  [2]string // the names of from and to
	from, to *os.File
}

// Move renames the file oldName in m.From to newName in m.To. Both names are slash-separated.
func (m *Mover) Move(oldName, newName string) (err error) {
	if parents := [2]string{path.Dir(oldName), path.Dir(newName)}; parents != m.parents {
		m.Close()
		if m.from, err = openParent(m.From, oldName); err != nil {
			return err
		}
		if m.to, err = openParent(m.To, newName); err != nil {
			return err
		}
		m.parents = parents
	}

	if err := renameIn(m.from, path.Base(oldName), m.to, path.Base(newName)); err != nil {
		return &fs.PathError{Op: "move", Path: oldName, Err: err}
	}
	return nil
}

// Close closes the directories that m has opened.
func (m *Mover) Close() {
	m.from.Close()
	m.to.Close()
	*m = Mover{From: m.From, To: m.To}
}

// maxPath limits the bytes of a name in an [FS], and thus the depth of a walk. Linux has the same limit.
const maxPath = 4096

// ErrNotRegular matches the error for a named pipe, device or other file that is not opened because of its type.
var ErrNotRegular = errors.New("not a regular file")

// An FS is an [fs.FS] for files that an untrusted process may have written. It opens only regular files and
// directories, so it never waits for the writer of a named pipe, and returns no endless device.
type FS struct{ Dir Dir }

// Open implements [fs.FS].
func (f FS) Open(name string) (fs.File, error) {
	file, err := f.open(name, func(m fs.FileMode) bool { return m.IsRegular() || m.IsDir() })
	if err != nil {
		return nil, err
	}
	return file, nil
}

// OpenRegular opens a regular file for reading.
func (f FS) OpenRegular(name string) (*os.File, error) { return f.open(name, fs.FileMode.IsRegular) }

func (f FS) open(name string, allowed func(fs.FileMode) bool) (*os.File, error) {
	if len(name) > maxPath {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENAMETOOLONG}
	}
	refusal := &fs.PathError{Op: "open", Path: name, Err: ErrNotRegular}
	if info, err := f.Dir.Stat(name); err == nil && !allowed(info.Mode()) { // opening a device can have effects
		return nil, refusal
	}

	file, err := f.Dir.OpenFile(name, ReadFlags, 0)
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !allowed(info.Mode()) { // the file may have been replaced
		file.Close()
		return nil, refusal
	}
	return file, nil
}

// OpenRegular opens a regular file for reading, at a path that an untrusted process may have chosen. It follows all
// symbolic links.
func OpenRegular(path string) (*os.File, error) { return FS{Paths{}}.OpenRegular(path) }

// maxSmallFile is the limit of [ReadSmall] in bytes.
const maxSmallFile = 4 << 20

var errNotSmallFile = errors.New("not a regular file of at most 4 MiB")

// ReadSmall returns the content of a regular file of at most 4 MiB.
func ReadSmall(fsys fs.FS, name string) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxSmallFile {
		return nil, &fs.PathError{Op: "read", Path: name, Err: errNotSmallFile}
	}
	return io.ReadAll(io.LimitReader(f, maxSmallFile))
}

// ReadSmallFile is [ReadSmall] for a file in the directory that [OpenRoot] opens. The name must not lead out of dir,
// even through a symbolic link.
func ReadSmallFile(dir, name string) ([]byte, error) {
	root, err := OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return ReadSmall(FS{root}, name)
}

// WriteSmallFile is [ReplaceFile] for a private file in the directory that [OpenRoot] opens.
func WriteSmallFile(dir, name string, data []byte) error {
	root, err := OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return ReplaceFile(root, name, data, 0o600)
}

// ReplaceLink makes name a symbolic link to target, in one step. An existing file of that name is replaced.
func ReplaceLink(root *os.Root, name, target string) error {
	temp := path.Join(path.Dir(name), ".zorilla-link-"+rand.Text())
	if err := root.Symlink(target, temp); err != nil {
		return err
	}
	err := root.Rename(temp, name)
	if err != nil {
		root.Remove(temp)
	}
	return err
}

// CopyFile creates a file in root with the content, permissions and modification time of in. The name must not exist.
func CopyFile(root *os.Root, name string, in *os.File) error {
	info, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := root.OpenFile(name, CreateFlags, 0o600)
	if err != nil {
		return err
	}

	out.Chmod(info.Mode().Perm()) //nolint:errcheck // some file systems have no modes
	if err := errors.Join(CopySparse(out, in, info.Size()), out.Close()); err != nil {
		return err
	}
	return root.Chtimes(name, time.Time{}, info.ModTime())
}
