package sessiondir

import (
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// FilesName is the directory, beside those of the sessions, in which a site with "keep" has the files of
// jobs for later runs.
const FilesName = "files"

// Bounds of that directory. Every agent that comes to the host holds it to the lease, and whoever adds to it
// to the size.
const (
	filesLease = 7 * 24 * time.Hour // after a file's last use
	MaxFiles   = 10e9               // bytes, unless the site says otherwise
)

// Files returns the cache of files below a base directory: of so many bytes at most, and no more than half of what
// is free on the disk.
func Files(base string, most int64) *store.Cache {
	if free, err := disk.Free(base); err == nil {
		most = min(most, free/2)
	}
	return &store.Cache{Dir: filepath.Join(base, FilesName), Most: most, Lease: filesLease}
}
