package host

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

//go:embed cache.sh
var cacheText string

// CacheScript removes the caches of a host. See cache.sh.
var CacheScript = gat.RemoveScript + cacheText

// ErrCacheDir matches the error of a host that cannot use the directory in the key "cache".
var ErrCacheDir = errors.New("no usable directory")

// CacheBase returns the user's private directory for a cache in dir, or the reason why dir is not usable. The rules
// are those for a scratch directory. It creates nothing.
func (h *Host) CacheBase(ctx context.Context, dir string) (string, error) {
	f, err := h.runProbe(ctx, InspectOnly, dir, "0", "")
	if err != nil || f.Base != "" {
		return f.Base, err
	}
	return "", &gat.Error{
		Class: gat.Permanent,
		Op:    "open the cache",
		Site:  h.Name,
		Err:   fmt.Errorf("%w: %s", ErrCacheDir, strings.Join(f.Refused, "; ")),
		Hint:  "add --set cache=DIR with a directory of yours that exists, or --set cache=none",
	}
}

// PrepareCache checks the directory of the site's cache, if it has one, and records the places that the cache may
// have on a host. The host must have been probed.
func (in *Installer) PrepareCache(ctx context.Context, h *Host) error {
	cache := in.cfg.Site.Cache
	if !cache.On() {
		return nil
	}
	if err := in.recordCache(h, h.Base); err != nil || cache.Dir == "" {
		return err
	}

	var base string
	err := in.cfg.Retry(ctx, h, "checking the cache on "+h.Name, func() (err error) {
		base, err = h.CacheBase(ctx, cache.Dir)
		return err
	})
	switch {
	case err == nil:
		return in.recordCache(h, base)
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
