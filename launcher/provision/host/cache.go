package host

import (
	_ "embed"
	"fmt"
	"path"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

//go:embed cache.sh
var cacheText string

// CacheScript removes the caches of a host. See cache.sh.
var CacheScript = gat.EnterScript + gat.RemoveScript + cacheText

const cacheHint = "add --set cache=DIR with a directory of yours that exists, or --set cache=none"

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
		Err:   fmt.Errorf("no usable directory: %s", f.CacheRefused),
		Hint:  cacheHint,
	}
}

// PrepareCache checks the directory of the site's cache, if it has one, and records the places that the cache may
// have on a host. The host must have been probed with Host.Cache set. If that directory is unusable, it calls warn,
// and the host's agents use their scratch directory.
func (in *Installer) PrepareCache(h *Host, warn func(string)) error {
	cache := in.cfg.Site.Cache
	if !cache.On() {
		return nil
	}
	if err := in.recordCache(h, h.Base); err != nil || cache.Dir == "" {
		return err
	}

	if h.CacheError(h.Name) == nil {
		return in.recordCache(h, h.CacheBase)
	}
	if !in.onlyLeadsToHosts(h) {
		warn(hint.Add(fmt.Sprintf("%s keeps the cache in its scratch directory instead of %s", h.Hostname, h.CacheRefused), cacheHint))
	}
	return nil
}

// recordCache adds a base directory with a cache to the ledger, unless it is there already.
func (in *Installer) recordCache(h *Host, base string) error {
	if _, known := in.caches.LoadOrStore([2]string{h.Behind, base}, true); known {
		return nil
	}
	_, err := in.cfg.Ledger.Add(record.KindCache, h.Behind, record.Details{Path: base, Keep: true})
	return err
}
