package image

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	securejoin "github.com/cyphar/filepath-securejoin"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A RootFS reads a root file system. It resolves symbolic links as a process inside would: an absolute link starts
// at the root, and ".." in the root stays there. All access also goes through an [os.Root], which confines any
// mistake in that resolution. It opens only regular files and directories.
type RootFS struct {
	root *os.Root
	dirs disk.DirCache
}

// OpenRootFS opens the root file system in dir.
func OpenRootFS(dir string) (*RootFS, error) {
	root, err := disk.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	return &RootFS{root: root}, nil
}

// Close closes the directory.
func (r *RootFS) Close() {
	r.dirs.Close()
	r.root.Close()
}

// Open implements [fs.FS].
func (r *RootFS) Open(name string) (fs.File, error) {
	resolved, err := r.resolve(name)
	if err != nil {
		return nil, err
	}
	return disk.FS{Dir: r.root}.Open(resolved)
}

// resolve returns the clean, relative path without symbolic links that name refers to. The file need not exist.
func (r *RootFS) resolve(name string) (string, error) {
	resolved, err := securejoin.SecureJoinVFS("/", name, &resolution{fs: r})
	return relative(resolved), err
}

// relative converts a path of package securejoin to one that is relative to the root.
func relative(name string) string { return cmp.Or(strings.TrimLeft(filepath.ToSlash(name), "/"), ".") }

// openResolved returns the directory at a clean path. It fails if the path contains a symbolic link. A directory
// near the previous one is opened in constant time, whatever its depth.
func (r *RootFS) openResolved(dir string) (*disk.CachedDir, error) {
	if dir == "." {
		dir = ""
	}
	return r.dirs.Open(r.root, dir)
}

// lstat describes the file at a resolved path.
func (r *RootFS) lstat(name string) (fs.FileInfo, error) {
	dir, err := r.openResolved(path.Dir(name))
	if err != nil {
		return nil, err
	}
	defer dir.Release()
	return dir.Lstat(path.Base(name))
}

// maxResolution limits the total bytes of the paths that one resolution examines. That is enough for the deepest
// path, but not for links that lead up and down it many times.
const maxResolution = 4 << 20

// A resolution implements [securejoin.VFS] for resolving one path.
type resolution struct {
	fs    *RootFS
	bytes int
}

func (r *resolution) Lstat(name string) (fs.FileInfo, error) {
	name = relative(name)
	r.bytes += len(name)
	switch {
	case len(name) > maxPath:
		return nil, errLongPath
	case r.bytes > maxResolution:
		return nil, syscall.ELOOP
	}
	return r.fs.lstat(name)
}

func (r *resolution) Readlink(name string) (string, error) { return r.fs.root.Readlink(relative(name)) }
