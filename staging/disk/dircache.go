package disk

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// A DirCache keeps the most recently used directories of one tree open. The next file is usually
// in one of them, so its path need not be resolved from the top. The zero value is ready for use,
// and it is safe for concurrent use.
type DirCache struct {
	mu   sync.Mutex
	dirs []*CachedDir // the most recently used comes last
}

// maxCachedDirs leaves room for the directories of four goroutines and for some of their parents.
const maxCachedDirs = 8

// A CachedDir is an open directory from a [DirCache]. Release it; do not close it.
type CachedDir struct {
	*os.Root
	name  string
	users atomic.Int32 // reference count; the cache itself holds one reference

	smallOnce sync.Once
	small     *smallWriter
}

// Open returns the directory with a slash-separated name below top, or top itself for "". It does
// not follow symbolic links, not even within top. All calls until Close must pass the same top.
func (c *DirCache) Open(top *os.Root, name string) (*CachedDir, error) {
	if dir := c.lookup(name); dir != nil {
		return dir, nil
	}
	root, err := c.openRoot(top, name)
	if err != nil {
		return nil, err
	}
	dir := &CachedDir{Root: root, name: name}
	dir.users.Store(2)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.dirs) == maxCachedDirs {
		c.dirs[0].Release()
		c.dirs = slices.Delete(c.dirs, 0, 1)
	}
	c.dirs = append(c.dirs, dir)
	return dir, nil
}

func (c *DirCache) lookup(name string) *CachedDir {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, dir := range slices.Backward(c.dirs) {
		if dir.name == name {
			c.dirs = append(slices.Delete(c.dirs, i, i+1), dir)
			dir.users.Add(1)
			return dir
		}
	}
	return nil
}

func (c *DirCache) openRoot(top *os.Root, name string) (*os.Root, error) {
	if name == "" {
		return top.OpenRoot(".")
	}
	parentName, base := path.Split(name)
	parent, err := c.Open(top, strings.TrimSuffix(parentName, "/"))
	if err != nil {
		return nil, err
	}
	defer parent.Release()
	info, err := parent.Lstat(base)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENOTDIR}
	}
	return OpenDir(parent.Root, base)
}

// Close empties the cache, which may be used again afterwards.
func (c *DirCache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, dir := range c.dirs {
		dir.Release()
	}
	c.dirs = nil
}

// Release ends the caller's use of the directory.
func (d *CachedDir) Release() {
	if d.users.Add(-1) > 0 {
		return
	}
	if d.small != nil {
		d.small.close()
	}
	d.Close()
}

// WriteSmall creates a new file in the directory with few system calls, and reports whether it did. The
// name must have no slash. The file gets exactly the permissions perm, and the modification time mtime in
// nanoseconds since 1970 unless that is 0. If WriteSmall returns false, no file was created. The caller
// must then retry with package os, which returns a proper error.
func (d *CachedDir) WriteSmall(base string, data []byte, perm fs.FileMode, mtime int64) bool {
	return d.openSmall() && d.small.write(base, data, perm, mtime)
}

// LinkFrom is like [CachedDir.WriteSmall], but makes base a hard link to the file old in the directory from. This
// process must have created d. LinkFrom succeeds only on Linux, and only if the link is equivalent to a copy once
// old is removed. The file must be regular and have the given size and modification time. It must have no other
// name, no extended attributes, and the user and group of a new file in d.
func (d *CachedDir) LinkFrom(from *CachedDir, old, base string, size int64, perm fs.FileMode, mtime int64) bool {
	return d.openSmall() && from.openSmall() && d.small.link(d.Name(), base, from.small, old, size, perm, mtime)
}

func (d *CachedDir) openSmall() bool {
	d.smallOnce.Do(func() { d.small = newSmallWriter(d.Root) })
	return d.small != nil
}
