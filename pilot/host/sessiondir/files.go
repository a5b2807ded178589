package sessiondir

import (
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// FilesName is the name of the file cache, a directory beside the session directories. A site with the
// key "cache" stores the files of jobs there for later runs.
const FilesName = "files"

// Limits of the file cache. Every pilot or hub that starts on the host removes the expired files. One that
// adds files enforces the size limit.
const (
	filesLease = 7 * 24 * time.Hour // how long a cached file is stored after its last use
	MaxFiles   = 10e9               // size limit in bytes of a cache that ends with its session
)

// Files returns the file cache in a base directory. Its size is limited to maxBytes, and to half of the
// free disk space.
func Files(base string, maxBytes int64) *store.Cache {
	if free, err := disk.Free(base); err == nil {
		maxBytes = min(maxBytes, free/2)
	}
	return &store.Cache{Dir: filepath.Join(base, FilesName), MaxBytes: maxBytes, Lease: filesLease}
}
