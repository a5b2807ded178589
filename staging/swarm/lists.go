package swarm

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// A pilot requests manifests only from peers that began to download the file set before it. They answer as
// soon as they have the manifests. No pilot waits for one that began later, so there is no deadlock.
const (
	listTries   = 3                      // number of neighbours that may fail before the manifests are requested from the node that offers the file set
	listTimeout = 500 * time.Millisecond // timeout for a download of manifests from a neighbour that cannot be reached
)

// Lists implements [staging.Swarm].
func (m *Member) Lists(ctx context.Context, digests []wire.Digest) {
	m.Enter()
	if !m.await(ctx, idleTimeout, func() bool { return m.roster != nil }) {
		return
	}
	for len(m.failed) < listTries && ctx.Err() == nil {
		from, ok := m.senior()
		if !ok {
			return
		}
		err := m.listsFrom(ctx, from, digests)
		if err == nil {
			return
		}
		m.Log.Debug("download of manifests from peer failed", "peer", from.ID.Short(), "error", err)
		m.failed = append(m.failed, from.ID)
	}
}

// senior returns a peer that began to download the file set before this pilot, and has not failed to send
// manifests. It prefers one at this site.
func (m *Member) senior() (best wire.Neighbour, ok bool) {
	for _, n := range m.currentRoster().Neighbours {
		isBetter := !ok || n.Site == m.Site
		if n.Senior && !slices.Contains(m.failed, n.ID) && isBetter {
			best = n
			ok = true
		}
	}
	return best, ok
}

func (m *Member) listsFrom(ctx context.Context, from wire.Neighbour, digests []wire.Digest) error {
	count := m.counter(from)
	open := func(ctx context.Context, _ wire.NodeID) (staging.Stream, error) {
		s, err := m.Open(ctx, from)
		if err != nil {
			return nil, err
		}
		if err := wire.WriteFrame(s, &wire.SwarmJoin{Job: m.Job, Root: m.Root, Fetch: true}); err != nil {
			s.Close()
			return nil, err
		}
		return &meter{Stream: s, far: from.Site != m.Site, read: func(n int) error { return m.received(from, count, n) }}, nil
	}

	source, err := staging.OpenBlobs(staging.Request{Job: m.Job, Holders: []wire.NodeID{from.ID}, Open: open, Stall: idleTimeout, Timeout: listTimeout})
	if err != nil {
		return err
	}
	defer source.Close()

	blobs, err := source.Lists(ctx, digests...)
	for i := 0; err == nil && i < len(blobs); i++ {
		count.content.Add(int64(len(blobs[i])))
		err = m.Store.Put(m.Job, digests[i], blobs[i])
	}
	return err
}

// Listed implements [staging.Swarm].
func (m *Member) Listed(digests []wire.Digest) {
	m.update(func() {
		for _, d := range digests {
			m.lists[d] = true
		}
	})
}

// A listSource serves the manifests and lists of modification times that a [Member] has downloaded. It
// waits for those that have not arrived yet.
type listSource struct{ m *Member }

func (s listSource) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	listed := false
	s.m.await(ctx, idleTimeout, func() bool { listed = s.m.lists[d]; return listed || s.m.pieces != nil })
	if !listed {
		return nil, staging.ErrNotHeld
	}
	return s.m.Store.Blob(ctx, d, buf)
}
