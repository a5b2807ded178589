package replica

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A SharedStore is a hub's store on its cluster's shared file system. The checkpoints of pilots go there while they fit,
// so that they survive a restart of the hub's host. Each checkpoint is entirely in one store.
type SharedStore struct {
	store   *store.Store
	dir     string
	refused func()
}

// NewSharedStore returns a store that creates dir when it is first needed. The caller removes dir. The directories of its
// checkpoints have paths that start with dir and a hyphen.
// It calls refused when a checkpoint has to go to the node's own store.
func NewSharedStore(dir string, quota store.Quota, refused func()) *SharedStore {
	s := store.OpenLazy(dir, disk.Free)
	s.Quota = quota
	return &SharedStore{s, dir, refused}
}

// depositShared tries to store a pilot's checkpoint in the shared store. It reports false if the node's own store must
// take it. That then also takes the later checkpoints of the rank, because each try may write much before it fails.
func (n *Node) depositShared(ctx context.Context, d *depot, from transport.Peer, m *wire.Deposit) (done bool, err error) {
	c := m.Checkpoint
	n.mu.Lock()
	skips := n.Shared == nil || d.overflowed[c.Of.Rank] || n.held[c.Version.Ticket] != nil
	n.mu.Unlock()
	if skips {
		return false, nil
	}

	v, err := snapshot.Fetch(ctx, n.Shared.store, n.request(c.Version, []wire.Address{{ID: from.ID}}), snapshot.Filter{})
	if err == nil {
		err = n.addDeposit(from, m, v)
	}
	if !errors.Is(err, snapshot.ErrStore) {
		return true, err
	}

	n.Shared.refused()
	n.mu.Lock()
	defer n.mu.Unlock()
	d.overflowed[c.Of.Rank] = true
	return false, nil
}

// besideStore moves the path of a directory for the checkpoint v to the file system of v's store.
func (n *Node) besideStore(v *snapshot.Version, dir string) string {
	if n.Shared == nil || !v.IsIn(n.Shared.store) {
		return dir
	}
	return n.Shared.dir + "-" + filepath.Base(dir)
}
