package software

import (
	"context"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// Limits in bytes on the files of this machine. The least recently used ones are removed first.
const (
	MaxCache     = cache.MaxBytes        // downloaded package files, such as wheels
	MaxInstalled = install.MaxCacheBytes // installed packages
)

// InstallDir returns the directory in which the packages of jobs on this machine are installed. It creates the cache.
// The cache is in dir. Empty means zorilla/packages in the user's cache directory.
func InstallDir(dir string) (string, error) {
	c, err := cache.Open(dir)
	if err != nil {
		return "", err
	}
	return c.Installed(), nil
}

// CacheSize returns the path of a cache and its size in bytes. See [InstallDir] for dir.
func CacheSize(dir string) (path string, size int64) {
	path, err := cache.Path(dir)
	if err != nil {
		return "", 0
	}
	size, _ = localfs.Size(path) // after an error, report the size counted so far
	return path, size
}

// Sweep removes the unfinished files that killed processes have left in a cache. See [InstallDir] for dir.
func Sweep(dir string) { cache.Sweep(dir) }

// Clear empties a cache, except for the installed packages that a run is using. It fails if another run is
// downloading packages. See [InstallDir] for dir.
func Clear(dir string) error { return cache.Clear(dir) }

// ErrUnreachable reports that a server could not be reached or denied access. The download may succeed
// from another machine.
var ErrUnreachable = cache.ErrUnreachable

// Dial opens a connection.
type Dial = cache.Dial

// Download returns the path of the cached file with the given SHA-256. If the file is not in the cache, Download calls
// begin and then downloads it from url. The dial function connects to servers; nil means the default way.
// See [InstallDir] for dir.
func Download(ctx context.Context, dir, url, sha256 string, dial Dial, begin func()) (path string, err error) {
	return cache.Download(ctx, dir, url, sha256, dial, begin)
}
