// Package cache manages the user's directory for packages, and downloads files into it. Each download is checked
// against its hash. Logins are used only for these downloads, and are never written to disk.
package cache

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// MaxBytes is the limit in bytes on the downloaded package files, such as wheels, that are cached on this
// machine. The least recently used files are removed first.
const MaxBytes = 20e9

// Subdirectories of the cache.
const (
	Files     = "files" // downloaded package files, named by their hash
	usedName  = "used"  // an empty file for each file, whose modification time is the last use
	Sets      = "sets"  // one directory for each [source.Set] of files that was prepared for a platform
	locksName = "locks" // the lock file of each entry that is being added
	toolsName = "tools" // uv and other downloaded tools
	treesName = "installed"
	// Solutions has the resolved versions of conda packages.
	Solutions = "solutions"
)

// Lock files in the cache.
const (
	useLock  = "lock"      // shared by the processes that add files, and held exclusively by one that removes files
	tempLock = "temp.lock" // shared by the processes that have a temporary directory
)

// TempPrefix starts the names of unfinished files and directories in the cache's subdirectories.
const TempPrefix = "new-"

// A Cache is the user's directory for packages. It holds the downloaded files and the packages
// installed on this machine. Its mode is 0700.
type Cache struct{ Dir string }

// Open opens the cache in dir, creating it if necessary. An empty dir means zorilla/packages in the
// user's cache directory.
func Open(dir string) (*Cache, error) {
	dir, err := Path(dir)
	if err != nil {
		return nil, fmt.Errorf("open the package cache: %w", err)
	}
	c := &Cache{dir}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return nil, fmt.Errorf("open the package cache: %w", err)
	}
	for _, path := range []string{dir, c.Join(Files), c.Join(usedName), c.Join(Sets), c.Join(locksName), c.Join(toolsName), c.Join(Solutions)} {
		if err := makePrivate(path); err != nil {
			return nil, fmt.Errorf("open the package cache: %w", err)
		}
	}
	if _, err := os.Lstat(c.Installed()); err == nil { // the first installation creates it
		if err := makePrivate(c.Installed()); err != nil {
			return nil, fmt.Errorf("open the package cache: %w", err)
		}
	}
	c.sweep()
	return c, nil
}

// makePrivate is like [disk.SafeDir], but first repairs a directory of this user that others can only read. A package
// manager creates such directories if the cache is deleted while it runs.
func makePrivate(path string) error {
	err := disk.SafeDir(path)
	if !disk.IsTaken(err) {
		return err
	}

	info, statErr := os.Lstat(path)
	if statErr != nil || !info.IsDir() {
		return hint.Errorf(err, "remove it, or choose another cache with XDG_CACHE_HOME=DIR")
	}
	if uid, _, _ := disk.OwnersOf(info); uid != os.Getuid() {
		return hint.Errorf(err, "choose another cache with XDG_CACHE_HOME=DIR")
	}
	if info.Mode().Perm()&0o022 != 0 {
		return hint.Errorf(err, "if you trust the users who could write to it, run chmod 700 %s", usershell.Quote(path))
	}
	return cmp.Or(os.Chmod(path, 0o700), disk.SafeDir(path))
}

// Path returns the path of a cache; see [Open] for dir.
func Path(dir string) (string, error) {
	if dir != "" {
		return dir, nil
	}
	base, err := os.UserCacheDir()
	return filepath.Join(base, "zorilla", "packages"), err
}

// Tool returns the path of a downloaded tool or a generated script. An empty name gives their directory.
func (c *Cache) Tool(name string) string { return c.Join(toolsName, name) }

// Join returns the path of a file in the cache.
func (c *Cache) Join(parts ...string) string {
	return filepath.Join(append([]string{c.Dir}, parts...)...)
}

// Installed returns the directory in which the packages of jobs on this machine are installed.
func (c *Cache) Installed() string { return c.Join(treesName) }

// TempDir creates a temporary directory in which a set can be built. [Cache.sweep] skips the directory until
// remove is called.
func (c *Cache) TempDir(ctx context.Context) (dir string, remove func(), err error) {
	lock, err := filelock.WaitPath(ctx, c.Join(tempLock), filelock.Shared)
	if err != nil {
		return "", nil, err
	}
	if dir, err = os.MkdirTemp(c.Join(Sets), TempPrefix); err != nil {
		filelock.Release(lock)
		return "", nil, err
	}
	return dir, func() {
		localfs.RemoveDir(dir)
		filelock.Release(lock)
	}, nil
}

// sweep removes the unfinished files of processes that were killed. It does nothing while another process
// prepares packages.
func (c *Cache) sweep() {
	unfinished, _ := fs.Glob(os.DirFS(c.Dir), "*/"+TempPrefix+"*")
	if len(unfinished) == 0 {
		return
	}
	for _, name := range []string{useLock, tempLock} {
		lock, err := filelock.TryPath(c.Join(name), filelock.Exclusive)
		if err != nil {
			return
		}
		defer filelock.Release(lock)
	}
	for _, name := range unfinished {
		localfs.RemoveDir(c.Join(name))
	}
}

// Sweep removes the unfinished files that killed processes have left in a cache. See [Open] for dir.
func Sweep(dir string) {
	if path, err := Path(dir); err == nil {
		(&Cache{path}).sweep()
	}
}

// Lock prevents two runs from adding the entry at path at once, and prevents [Cache.Prune] and [Clear] meanwhile. It
// calls waiting if another run is adding that entry. Runs that add other entries do not wait for each other.
func (c *Cache) Lock(ctx context.Context, path string, waiting func()) (unlock func(), err error) {
	inUse, err := filelock.WaitPath(ctx, c.Join(useLock), filelock.Shared)
	if err != nil {
		return nil, fmt.Errorf("lock the package cache %s: %w", c.Dir, err)
	}

	name := c.Join(locksName, localfs.Sum([]byte(path)))
	entry, err := filelock.TryPath(name, filelock.Exclusive)
	if errors.Is(err, filelock.ErrLocked) {
		waiting()
		entry, err = filelock.WaitPath(ctx, name, filelock.Exclusive)
	}
	if err != nil {
		filelock.Release(inUse)
		return nil, fmt.Errorf("%s is locked by another run: %w", path, err)
	}

	return func() {
		os.Remove(name)
		filelock.Release(entry)
		filelock.Release(inUse)
	}, nil
}

// touch records the use of the file at path, if it is a file. It does not change the file's own
// modification time, because another job may be sending the file and would treat a new time as a change.
func (c *Cache) touch(path string) {
	if filepath.Dir(path) != c.Join(Files) {
		return
	}
	mark := c.Join(usedName, filepath.Base(path))
	now := time.Now()
	if os.Chtimes(mark, now, now) != nil {
		os.WriteFile(mark, nil, 0o600) //nolint:errcheck // at worst, the file is evicted earlier
	}
}

// lastUse returns when a file was fetched or last used.
func (c *Cache) lastUse(file fs.FileInfo) time.Time {
	if mark, err := os.Stat(c.Join(usedName, file.Name())); err == nil && mark.ModTime().After(file.ModTime()) {
		return mark.ModTime()
	}
	return file.ModTime()
}

// Prune removes the least recently used files until the rest total at most limit bytes. It then removes the sets for
// which isComplete reports false, unless that is nil. It does nothing while some run adds an entry; that run prunes later.
func (c *Cache) Prune(limit int64, isComplete func(set string) bool) error {
	lock, err := filelock.TryPath(c.Join(useLock), filelock.Exclusive)
	if errors.Is(err, filelock.ErrLocked) {
		return nil
	}
	if err != nil {
		return err
	}
	defer filelock.Release(lock)

	if err := c.pruneFiles(limit); err != nil || isComplete == nil {
		return err
	}

	sets, err := os.ReadDir(c.Join(Sets))
	errs := []error{err}
	for _, e := range sets {
		isUnfinished := strings.HasPrefix(e.Name(), TempPrefix) // another run may still be planning in it
		if dir := c.Join(Sets, e.Name()); !isUnfinished && !isComplete(dir) {
			errs = append(errs, disk.Remove(dir))
		}
	}
	return errors.Join(errs...)
}

func (c *Cache) pruneFiles(limit int64) error {
	entries, err := os.ReadDir(c.Join(Files))
	if err != nil {
		return err
	}

	var infos []fs.FileInfo
	used := make(map[string]time.Time)
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			infos = append(infos, info)
			used[e.Name()] = c.lastUse(info)
		}
	}
	slices.SortFunc(infos, func(a, b fs.FileInfo) int { return used[b.Name()].Compare(used[a.Name()]) })

	var total int64
	var errs []error
	for _, info := range infos {
		total += info.Size()
		if total > limit {
			errs = append(errs, os.Remove(c.Join(Files, info.Name())), disk.Remove(c.Join(usedName, info.Name())))
		}
	}
	return errors.Join(errs...)
}

// Clear empties a cache, except for the installed packages that a run is using. It fails if another run is
// downloading packages. See [Open] for dir.
func Clear(dir string) error {
	path, err := Path(dir)
	if err != nil || !localfs.IsDir(path) {
		return err
	}

	c := &Cache{path}
	busy, cancel := context.WithTimeoutCause(context.Background(), time.Second, errors.New("that run is downloading packages"))
	defer cancel()
	lock, err := filelock.WaitPath(busy, c.Join(useLock), filelock.Exclusive)
	if err != nil {
		return fmt.Errorf("%s is locked by another run: %w", c.Join(useLock), err)
	}
	defer filelock.Release(lock)

	installed := install.Store{Dir: c.Installed()}
	_, err = installed.Clear()
	errs := []error{err}
	for _, name := range []string{Sets, Files, usedName, locksName, toolsName, Solutions} {
		errs = append(errs, disk.Remove(c.Join(name)))
	}
	return errors.Join(errs...)
}

// Put stores the data that write produces, and returns the file's path. An empty name means the SHA-256 of the data.
// Nothing is stored if write fails. An existing file is kept, because another job may be sending it, and would treat
// a new file as a change.
func (c *Cache) Put(name string, write func(io.Writer) error) (string, error) {
	lock, err := filelock.WaitPath(context.Background(), c.Join(tempLock), filelock.Shared) // protects the unfinished file
	if err != nil {
		return "", err
	}
	defer filelock.Release(lock)

	f, err := os.CreateTemp(c.Join(Files), TempPrefix)
	if err != nil {
		return "", err
	}
	defer os.Remove(f.Name()) // has no effect after the rename

	sum := sha256.New()
	buffer := bufio.NewWriter(f)
	var to io.Writer = buffer
	if name == "" {
		to = io.MultiWriter(buffer, sum)
	}
	err = cmp.Or(write(to), buffer.Flush(), f.Close())
	if errno.Is(err, syscall.ENOSPC, syscall.EDQUOT) {
		return "", hint.Errorf(fmt.Errorf("the disk of %s is full", c.Dir), "free some space, or choose another disk with XDG_CACHE_HOME=DIR")
	}
	if err != nil {
		return "", err
	}

	path := c.Join(Files, cmp.Or(name, hex.EncodeToString(sum.Sum(nil))))
	if c.Use(path) {
		return path, nil
	}
	return path, os.Rename(f.Name(), path)
}

// Use reports whether the file at path exists. If so, it records that the file is in use.
func (c *Cache) Use(path string) bool {
	_, err := os.Stat(path)
	if err == nil {
		c.touch(path)
	}
	return err == nil
}
