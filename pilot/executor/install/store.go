package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	lockSuffix = ".lock"
	readyName  = "ready"
	treeName   = "tree"
	cacheName  = "cache"
	tempName   = "temp"
)

// MaxCacheBytes limits the size of the packages that a host caches for later sessions. 20 GB holds about
// five environments with PyTorch.
const MaxCacheBytes = 20e9

// lockRetryInterval is the interval between attempts to take a lock that another process holds.
const lockRetryInterval = 100 * time.Millisecond

// replaceTries is how often a process tries to lock an expired tree for its replacement, before it uses the tree as it is.
// One try is not enough, because other processes lock the tree for a moment to examine it.
const replaceTries = 10

// A Store holds installed packages in a dedicated directory, with one directory tree for each set of
// packages.
type Store struct {
	Dir string
	// MaxBytes limits the total size in bytes of all installed packages. A new installation evicts the
	// least recently used ones. 0 means no limit.
	MaxBytes int64
	// Strict is set if the store is also pruned when its pilot exits, so that it cannot retain an installation
	// above MaxBytes.
	Strict bool
	// MaxAge is how long after its creation an installation is trusted to be complete. Some hosts remove
	// old files from scratch space one by one. 0 means no limit.
	MaxAge time.Duration
	// Untrusted is set if recipes must not make the pilot read files outside Dir.
	Untrusted bool
}

// ready is the content of the file that marks a package installation as complete.
type ready struct {
	Env   []string          `json:"env,omitempty"`
	Links map[string]string `json:"links,omitempty"`
	Bytes int64             `json:"bytes"`
	Made  time.Time         `json:"made"`

	Packages  inventory.List `json:"packages,omitempty"`
	Libraries []string       `json:"libraries,omitempty"`
}

// A Place is the locked directory of one set of packages, which may not be installed yet. No other process
// removes the packages until Close is called.
type Place struct {
	store *Store
	path  string
	lock  *os.File
	ready *ready
}

// NameOf returns the name in a [Store] of a layer of packages for a platform.
func NameOf(layer wire.Digest, platform string) string { return layer.String()[:24] + "-" + platform }

// Has reports whether the named set of packages is installed. It changes nothing.
func (s *Store) Has(name string) bool {
	p := &Place{store: s, path: filepath.Join(s.Dir, name)}
	return p.read() != nil
}

// Open locks and returns the directory for the named set of packages. It waits while another process
// installs them. If [Place.Ready] reports false, the caller holds an exclusive lock and should install the
// packages.
func (s *Store) Open(ctx context.Context, name string) (*Place, error) {
	if err := s.createDir(); err != nil {
		return nil, err
	}
	p := &Place{store: s, path: filepath.Join(s.Dir, name)}
	for try := 1; ; try++ {
		if err := p.tryLock(try >= replaceTries); !errors.Is(err, filelock.ErrLocked) {
			return p, err
		}
		if !backoff.Sleep(ctx, lockRetryInterval) {
			return nil, fmt.Errorf("wait for another pilot that is installing packages in %s: %w", s.Dir, context.Cause(ctx))
		}
	}
}

// Installing reports whether a process is installing the named set of packages, so that [Store.Open] would wait.
func (s *Store) Installing(name string) bool {
	held, _ := filelock.Held(filepath.Join(s.Dir, name) + lockSuffix)
	return held
}

func (s *Store) createDir() error {
	if err := os.MkdirAll(filepath.Dir(s.Dir), 0o700); err != nil {
		return fmt.Errorf("create the package directory: %w", err)
	}
	if err := disk.SafeDir(s.Dir); err != nil {
		return fmt.Errorf("create the package directory: %w", err)
	}
	return nil
}

// tryLock takes a shared lock if the tree is installed, and an exclusive lock if it must be installed. With
// acceptExpired, an expired tree counts as installed while another process uses it, because it cannot be replaced.
// The error matches [filelock.ErrLocked] if the caller should try again.
func (p *Place) tryLock(acceptExpired bool) error {
	err := p.lockIf(filelock.Shared, p.store.isFresh)
	if errors.Is(err, filelock.ErrLocked) {
		err = p.lockIf(filelock.Exclusive, func(r *ready) bool { return !p.store.isFresh(r) })
	}
	if acceptExpired && errors.Is(err, filelock.ErrLocked) {
		err = p.lockIf(filelock.Shared, func(r *ready) bool { return r != nil })
	}
	return err
}

// lockIf locks the tree, and holds the lock if its ready file is suitable. Otherwise it returns [filelock.ErrLocked].
func (p *Place) lockIf(mode filelock.Mode, suitable func(*ready) bool) error {
	f, err := filelock.TryPath(p.path+lockSuffix, mode)
	if err != nil {
		return fmt.Errorf("lock the package directory: %w", err)
	}
	r := p.readAny()
	if !suitable(r) {
		filelock.Release(f)
		return filelock.ErrLocked
	}

	p.lock = f
	if mode == filelock.Shared {
		p.ready = r
		p.markUsed()
	}
	return nil
}

// isFresh reports whether r belongs to a tree that is complete and has not expired.
func (s *Store) isFresh(r *ready) bool {
	return r != nil && (s.MaxAge == 0 || time.Since(r.Made) <= s.MaxAge)
}

// read returns the content of the tree's ready file, or nil if the tree is incomplete or expired.
func (p *Place) read() *ready {
	if r := p.readAny(); p.store.isFresh(r) {
		return r
	}
	return nil
}

// readAny is like read, but accepts an expired tree.
func (p *Place) readAny() *ready {
	if disk.CheckDir(p.path) != nil {
		return nil
	}
	data, err := disk.ReadSmallFile(p.path, readyName) // a running installer can create this file
	r := new(ready)
	if err != nil || json.Unmarshal(data, r) != nil {
		return nil
	}
	return r
}

// Ready reports whether the packages are installed.
func (p *Place) Ready() bool { return p.ready != nil }

// Dir returns the directory that holds the tree and its cache.
func (p *Place) Dir() string { return p.path }

// Tree returns the path at which the packages are installed.
func (p *Place) Tree() string { return filepath.Join(p.path, treeName) }

// Bytes returns the size of the installed packages.
func (p *Place) Bytes() int64 { return p.ready.Bytes }

// Env returns the variables that a program needs to find the packages, in the form that [Environ] applies.
func (p *Place) Env() []string { return p.ready.Env }

// Links returns the links to create in each worker's directory. See [Recipe.Links].
func (p *Place) Links() map[string]string { return p.ready.Links }

// Packages returns the list of the installed packages.
func (p *Place) Packages() inventory.List { return p.ready.Packages }

// Libraries returns the names of the shared libraries in packages of Python and Node.js. It omits those of conda,
// which programs find by an RPATH, and thus before the directories of LD_LIBRARY_PATH.
func (p *Place) Libraries() []string { return p.ready.Libraries }

// Close releases the lock. It removes the tree if the installation has not finished.
func (p *Place) Close() (err error) {
	if p.lock == nil {
		return nil
	}
	if p.ready == nil {
		err = p.erase()
		os.Remove(p.path + lockSuffix)
	}
	filelock.Release(p.lock)
	p.lock = nil
	return err
}

// erase removes the tree, which the caller has locked exclusively. It removes the ready file first, so that a process
// that is killed meanwhile leaves nothing that counts as installed.
func (p *Place) erase() error {
	if disk.CheckDir(p.path) == nil {
		os.Remove(filepath.Join(p.path, readyName))
	}
	return disk.Remove(p.path)
}

// begin creates an empty directory for the tree, and prunes the store to make room for it.
func (p *Place) begin() error {
	err := p.erase()
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil {
		err = p.store.Prune(p.path)
	}
	if err == nil {
		err = disk.SafeDir(p.path)
	}
	if err != nil {
		return fmt.Errorf("prepare the package directory: %w", err)
	}
	return nil
}

// CachedTree describes one installed set of packages in a [Store].
type CachedTree struct {
	Path  string
	Bytes int64
	Used  time.Time // time of the last use
}

// List returns the store's package installations, most recently used first. An incomplete or expired
// installation is listed with a size of 0.
func (s *Store) List() (list []CachedTree) {
	if disk.CheckDir(s.Dir) != nil {
		return nil
	}

	entries, _ := os.ReadDir(s.Dir)
	for _, e := range entries {
		p := &Place{store: s, path: filepath.Join(s.Dir, e.Name())}
		if !e.IsDir() {
			continue
		}
		k := CachedTree{Path: p.path}
		if r := p.read(); r != nil {
			k.Bytes = r.Bytes
		}
		if info, err := os.Lstat(filepath.Join(p.path, readyName)); err == nil {
			k.Used = info.ModTime()
		}
		list = append(list, k)
	}

	slices.SortFunc(list, func(a, b CachedTree) int { return b.Used.Compare(a.Used) })
	return list
}

// Prune removes incomplete package installations, and those that exceed the store's size limit. It skips
// installations that are in use, and the one at the path except.
func (s *Store) Prune(except string) error {
	var errs []error
	total := int64(0)
	for _, k := range s.List() {
		p := &Place{store: s, path: k.Path}
		total += k.Bytes
		fits := s.MaxBytes == 0 || total <= s.MaxBytes
		if k.Path == except || (p.read() != nil && fits) {
			continue
		}

		gone, err := p.remove()
		if gone {
			total -= k.Bytes
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// remove removes the tree unless it is in use, and reports whether it did.
func (p *Place) remove() (gone bool, err error) {
	f, err := filelock.TryPath(p.path+lockSuffix, filelock.Exclusive)
	if errors.Is(err, filelock.ErrLocked) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := p.erase(); err != nil {
		filelock.Release(f)
		return false, err
	}
	return true, filelock.Remove(f)
}

// Clear removes all package installations that are not in use, and then the store's directory if it is
// empty. It returns the removed installations.
func (s *Store) Clear() (removed []CachedTree, err error) {
	var errs []error
	for _, k := range s.List() {
		p := &Place{store: s, path: k.Path}
		gone, err := p.remove()
		if gone {
			removed = append(removed, k)
		}
		errs = append(errs, err)
	}

	entries, _ := os.ReadDir(s.Dir)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), lockSuffix) {
			p := &Place{store: s, path: filepath.Join(s.Dir, strings.TrimSuffix(e.Name(), lockSuffix))}
			if _, err := os.Lstat(p.path); errors.Is(err, fs.ErrNotExist) {
				p.remove() //nolint:errcheck // a lock without a tree; it is tried again next time
			}
		}
	}
	os.Remove(s.Dir) // succeeds only if the directory is empty
	return removed, errors.Join(errs...)
}
