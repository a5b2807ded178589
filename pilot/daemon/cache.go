package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// maxPackageAge is how long cached packages are assumed to be complete. Hosts remove old files from scratch one
// by one, starting after about ten days.
const maxPackageAge = 7 * 24 * time.Hour

// A siteCache holds the packages and files that a site retains for later runs. It is in a base directory,
// which other runs and other hosts may use at the same time:
//
//	BASE/packages     installed packages; see [install.Store]
//	BASE/files        inputs, and the files from which packages are installed; see [store.Cache]
//	BASE/hosts/NAME   an empty file for each host that uses this cache
//
// The script cache.sh of "zorilla gc" removes these. The list of hosts tells it which compute nodes share the cache
// of their head node, and so need no job to remove a cache of their own.
type siteCache struct {
	base     string
	maxBytes int64 // the limit for packages and files together
}

// openCache returns the cache that rec asks for, or nil. The argument ownScratch says that the agent has chosen
// rec.Base itself, as it does in a batch job.
func openCache(ctx context.Context, rec *boot.Record, ownScratch bool) (*siteCache, error) {
	if rec.Cache <= 0 {
		return nil, nil
	}

	var places []string
	if rec.CacheDir != "" {
		places = append(places, rec.CacheDir)
	}
	if ownScratch && rec.Scratch == "" {
		places = append(places, sessiondir.LastingPlaces(os.Getenv)...)
	} else if len(places) > 0 {
		places = append(places, filepath.Dir(rec.Base))
	}

	c := &siteCache{base: rec.Base, maxBytes: rec.Cache}
	var err error
	if len(places) > 0 {
		if c.base, err = sessiondir.FindBase(ctx, places); err != nil {
			return nil, err
		}
	}
	if err := c.addHost(); err != nil {
		return nil, fmt.Errorf("list this host in the cache: %w", err)
	}
	return c, nil
}

func (c *siteCache) addHost() error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	dir := filepath.Join(c.base, "hosts")
	if err := disk.SafeDir(dir); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, filepath.Base(name)), nil, 0o600)
}

func (c *siteCache) packages() install.Store {
	return install.Store{Dir: filepath.Join(c.base, "packages"), MaxBytes: c.maxBytes, Strict: true, MaxAge: maxPackageAge}
}

// files returns the file cache, which may use the space that the installed packages leave. It returns nil if c is nil.
func (c *siteCache) files() *store.Cache {
	if c == nil {
		return nil
	}

	room := c.maxBytes
	packages := c.packages()
	for _, tree := range packages.List() {
		room -= tree.Bytes
	}
	return sessiondir.Files(c.base, max(room, 0))
}

// trim removes the least recently used packages and files until the rest fits in the limit. It skips packages that
// are in use.
func (c *siteCache) trim() error {
	if c == nil {
		return nil
	}
	packages := c.packages()
	err := packages.Prune("")
	return errors.Join(err, c.files().Prune())
}
