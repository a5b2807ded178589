package packages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/filelock"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// MaxCache is the limit in bytes on the downloaded package files, such as wheels, that are cached on this
// machine. The least recently used files are removed first.
const MaxCache = 20e9

// Subdirectories of the cache.
const (
	filesName = "files" // downloaded package files, named by their hash
	usedName  = "used"  // an empty file for each artefact, whose modification time is the last use
	setsName  = "sets"  // one directory for each [Set] of files that was prepared for a platform
	toolsName = "tools" // uv and other downloaded tools
	treesName = "installed"
	// solutionsName has the resolved versions of conda packages.
	solutionsName = "solutions"
)

// Lock files in the cache.
const (
	downloadLock = "lock"      // held exclusively by the process that downloads files
	tempLock     = "temp.lock" // shared by the processes that have a temporary directory
)

// tempPrefix starts the names of unfinished files and directories in the cache's subdirectories.
const tempPrefix = "new-"

// A Cache is the user's directory for packages. It holds the downloaded artefacts and the packages
// installed on this machine. Its mode is 0700.
type Cache struct{ Dir string }

// OpenCache opens the cache in dir, creating it if necessary. An empty dir means zorilla/packages in the
// user's cache directory.
func OpenCache(dir string) (*Cache, error) {
	dir, err := cacheDir(dir)
	if err != nil {
		return nil, fmt.Errorf("open the package cache: %w", err)
	}
	c := &Cache{dir}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return nil, fmt.Errorf("open the package cache: %w", err)
	}
	for _, path := range []string{dir, c.join(filesName), c.join(usedName), c.join(setsName), c.join(toolsName), c.join(solutionsName)} {
		if err := disk.SafeDir(path); err != nil {
			return nil, fmt.Errorf("open the package cache: %w", err)
		}
	}
	c.sweep()
	return c, nil
}

// cacheDir returns the path of a cache; see [OpenCache] for dir.
func cacheDir(dir string) (string, error) {
	if dir != "" {
		return dir, nil
	}
	base, err := os.UserCacheDir()
	return filepath.Join(base, "zorilla", "packages"), err
}

func (c *Cache) join(parts ...string) string {
	return filepath.Join(append([]string{c.Dir}, parts...)...)
}

// Installed returns the directory in which the packages of jobs on this machine are installed.
func (c *Cache) Installed() string { return c.join(treesName) }

// tempDir creates a temporary directory in which a set can be built. [Cache.sweep] skips the directory until
// remove is called.
func (c *Cache) tempDir(ctx context.Context) (dir string, remove func(), err error) {
	lock, err := filelock.WaitPath(ctx, c.join(tempLock), filelock.Shared)
	if err != nil {
		return "", nil, err
	}
	if dir, err = os.MkdirTemp(c.join(setsName), tempPrefix); err != nil {
		filelock.Release(lock)
		return "", nil, err
	}
	return dir, func() {
		removeDir(dir)
		filelock.Release(lock)
	}, nil
}

// sweep removes the unfinished files of processes that were killed. It does nothing while another process
// prepares packages.
func (c *Cache) sweep() {
	unfinished, _ := fs.Glob(os.DirFS(c.Dir), "*/"+tempPrefix+"*")
	if len(unfinished) == 0 {
		return
	}
	for _, name := range []string{downloadLock, tempLock} {
		lock, err := filelock.TryPath(c.join(name), filelock.Exclusive)
		if err != nil {
			return
		}
		defer filelock.Release(lock)
	}
	for _, name := range unfinished {
		removeDir(c.join(name))
	}
}

// Sweep removes the unfinished files that killed processes have left in a cache. See [OpenCache] for dir.
func Sweep(dir string) {
	if path, err := cacheDir(dir); err == nil {
		(&Cache{path}).sweep()
	}
}

// lock prevents two runs from downloading the same files at once. It calls waiting if another run has the lock.
func (c *Cache) lock(ctx context.Context, waiting func()) (io.Closer, error) {
	path := c.join(downloadLock)
	f, err := filelock.TryPath(path, filelock.Exclusive)
	if errors.Is(err, filelock.ErrLocked) {
		waiting()
		f, err = filelock.WaitPath(ctx, path, filelock.Exclusive)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is locked by another run: %w", path, err)
	}
	return f, nil
}

// touch records the use of the file at path, if it is an artefact. It does not change the file's own
// modification time, because another job may be sending the file and would treat a new time as a change.
func (c *Cache) touch(path string) {
	if filepath.Dir(path) != c.join(filesName) {
		return
	}
	mark, now := c.join(usedName, filepath.Base(path)), time.Now()
	if os.Chtimes(mark, now, now) != nil {
		os.WriteFile(mark, nil, 0o600) //nolint:errcheck // at worst, the artefact is evicted earlier
	}
}

// lastUse returns when an artefact was fetched or last used.
func (c *Cache) lastUse(artefact fs.FileInfo) time.Time {
	if mark, err := os.Stat(c.join(usedName, artefact.Name())); err == nil && mark.ModTime().After(artefact.ModTime()) {
		return mark.ModTime()
	}
	return artefact.ModTime()
}

// useSet returns the cached [Set] in dir, or nil if it is missing or incomplete. It marks the set's files
// as recently used.
func (c *Cache) useSet(dir string) *Set {
	s := readSet(dir)
	if s != nil {
		for _, f := range s.Files {
			c.touch(f.Src)
		}
	}
	return s
}

// prune removes the least recently used artefacts until the rest total at most limit bytes. It then
// removes the sets with missing files. The caller must hold the cache's lock.
func (c *Cache) prune(limit int64) error {
	entries, err := os.ReadDir(c.join(filesName))
	if err != nil {
		return err
	}
	var infos []fs.FileInfo
	used := make(map[string]time.Time)
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			infos, used[e.Name()] = append(infos, info), c.lastUse(info)
		}
	}
	slices.SortFunc(infos, func(a, b fs.FileInfo) int { return used[b.Name()].Compare(used[a.Name()]) })
	var total int64
	var errs []error
	for _, info := range infos {
		total += info.Size()
		if total > limit {
			errs = append(errs, os.Remove(c.join(filesName, info.Name())), disk.Remove(c.join(usedName, info.Name())))
		}
	}
	sets, err := os.ReadDir(c.join(setsName))
	for _, e := range sets {
		if strings.HasPrefix(e.Name(), tempPrefix) {
			continue // another run may still be filling the directory
		}
		if dir := c.join(setsName, e.Name()); readSet(dir) == nil {
			errs = append(errs, disk.Remove(dir))
		}
	}
	return errors.Join(append(errs, err)...)
}

// MaxInstalled is the limit in bytes on the packages installed on this machine.
const MaxInstalled = install.MaxCacheBytes

// CacheSize returns the path of a cache and its size in bytes. See [OpenCache] for dir.
func CacheSize(dir string) (path string, size int64) {
	path, err := cacheDir(dir)
	if err != nil {
		return "", 0
	}
	size, _ = sizeOf(path) // after an error, report the size counted so far
	return path, size
}

// sizeOf returns the size in bytes of a file, or of all files below a directory.
func sizeOf(path string) (size int64, err error) {
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return 0, err
	}
	err = filepath.WalkDir(path, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			size += info.Size()
		}
		return err
	})
	return size, err
}

// Clear empties a cache, except for the installed packages that a run is using. It fails if another run is
// downloading packages. See [OpenCache] for dir.
func Clear(dir string) error {
	path, err := cacheDir(dir)
	if err != nil || !isDir(path) {
		return err
	}
	c := &Cache{path}
	busy, cancel := context.WithTimeoutCause(context.Background(), time.Second, errors.New("that run is downloading packages"))
	defer cancel()
	lock, err := c.lock(busy, func() {})
	if err != nil {
		return err
	}
	defer lock.Close()
	installed := install.Store{Dir: c.Installed()}
	_, err = installed.Clear()
	errs := []error{err}
	for _, name := range []string{setsName, filesName, usedName, toolsName, solutionsName} {
		errs = append(errs, disk.Remove(c.join(name)))
	}
	return errors.Join(errs...)
}
