package host

import (
	_ "embed"
	"errors"
	"fmt"
	"path"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

//go:embed cache.sh
var cacheText string

// CacheScript removes the caches of a host. See cache.sh.
var CacheScript = gat.RemoveScript + cacheText

// ErrCacheDir matches the error of a host that cannot use the directory in the key "cache".
var ErrCacheDir = errors.New("no usable directory")

// CacheError returns an error if the probe found that the named host cannot use the directory of the cache. The
// rules are those for a scratch directory.
func (f *Facts) CacheError(name string) error {
	if path.IsAbs(f.CacheBase) {
		return nil
	}
	return &gat.Error{
		Class: gat.Permanent,
		Op:    "open the cache",
		Site:  name,
		Err:   fmt.Errorf("%w: %s", ErrCacheDir, f.CacheRefused),
		Hint:  "add --set cache=DIR with a directory of yours that exists, or --set cache=none",
	}
}

// PrepareCache checks the directory of the site's cache, if it has one, and records the places that the cache may
// have on a host. The host must have been probed with Host.Cache set.
func (in *Installer) PrepareCache(h *Host) error {
	cache := in.cfg.Site.Cache
	if !cache.On() {
		return nil
	}
	if err := in.recordCache(h, h.Base); err != nil || cache.Dir == "" {
		return err
	}

	err := h.CacheError(h.Name)
	switch {
	case err == nil:
		return in.recordCache(h, h.CacheBase)
	case in.onlyLeadsToHosts(h):
		return nil
	}
	return err
}

// recordCache adds a base directory with a cache to the ledger, unless it is there already.
func (in *Installer) recordCache(h *Host, base string) error {
	if _, known := in.caches.LoadOrStore([2]string{h.Behind, base}, true); known {
		return nil
	}
	_, err := in.cfg.Ledger.Add(record.KindCache, h.Behind, record.Details{Path: base, Keep: true})
	return err
}
