package provision

import (
	"cmp"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// cacheDir returns the directory that a site's hosts prefer for their cache, or "" if that is their scratch directory.
func cacheDir(site *sites.Site) string {
	if site.Scratch != "" {
		return site.Cache.Dir
	}
	return cmp.Or(site.Cache.Dir, namedShared(site))
}

// nodeCaches records in the ledger which compute nodes of a cluster may have a cache of their own, and how
// "zorilla gc" can submit a job to them. It does nothing at a site without a cache. It is safe for concurrent use.
type nodeCaches struct {
	site   *sites.Site
	ledger siteLedger

	mu    sync.Mutex
	entry int // number of the entry in the ledger; 0 until there is one
	nodes []string
}

// declare creates the entry, unless it exists. The pilots request the resources r.
func (c *nodeCaches) declare(r gat.Resources) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.site.Cache.On() || c.entry != 0 {
		return nil
	}

	c.entry, err = c.ledger.Add(record.KindNodeCaches, "", record.Details{
		Path:    cacheDir(c.site),
		Keep:    true,
		Queue:   r.Queue,
		Account: r.Account,
		Native:  c.site.Native,
	})
	return err
}

// add records that a pilot runs on a node.
func (c *nodeCaches) add(node string) error {
	// The pilot may come from a submission of a previous launcher.
	if err := c.declare(gat.Resources{Queue: c.site.Queue, Account: c.site.Account}); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	i, known := slices.BinarySearch(c.nodes, node)
	if c.entry == 0 || known {
		return nil
	}
	c.nodes = slices.Insert(c.nodes, i, node)
	return c.ledger.Confirm(c.entry, func(w *record.Details) { w.Hosts = slices.Clone(c.nodes) })
}
