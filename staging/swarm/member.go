package swarm

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

// Config specifies which file set a pilot downloads together with other pilots, and how it reaches them.
type Config struct {
	Job    wire.JobID
	Root   wire.Digest
	Store  *staging.Store
	Origin wire.NodeID
	Site   string
	Hub    func(context.Context) wire.NodeID // returns the hub that relays for the pilot
	// Open opens a stream for exchanging files with a peer. If the peer is the node that offers the files
	// (Config.Origin), only its ID is set.
	Open func(context.Context, wire.Neighbour) (staging.Stream, error)
	Go   func(func()) // starts a goroutine, which the caller must wait for after the context passed to [Node.Join] ends
	Log  *slog.Logger
}

// A Member is one pilot's state in a swarm, the group of pilots that pass one file set on to each other.
type Member struct {
	Config
	node    *Node
	ctx     context.Context
	leave   context.CancelCauseFunc
	entered sync.Once
	failed  []wire.NodeID // neighbours that failed to send manifests
	rosters chan struct{} // signals that a new list of neighbours has arrived
	claimed sync.Map      // the parts of the file set that each peer last announced to have, as [picker.Bits], by node ID
	fetched chan struct{} // closed when this pilot's download from its peers has ended

	mu      sync.Mutex
	lists   map[wire.Digest]bool // digests of the manifests and lists of modification times that the store has
	pieces  []piece              // the file set's units of transfer; nil until the store has all manifests
	have    picker.Bits
	missing int64
	roster  *wire.Roster
	changed chan struct{}       // closed and replaced when one of the fields lists, pieces, have, missing and roster changes
	in, out *throttle.Throttle  // bandwidth limits for traffic from and to other sites
	traffic map[string]*counter // traffic received since this pilot last reported its progress, by sending site
}

// Join returns a [Member] through which this pilot exchanges a file set with other pilots, until ctx ends.
// No stream is opened until a download needs it.
func (n *Node) Join(ctx context.Context, c Config) *Member {
	m := &Member{Config: c, node: n, rosters: make(chan struct{}, 1), fetched: make(chan struct{}), lists: make(map[wire.Digest]bool),
		missing: wire.MaxBytes, changed: make(chan struct{}), traffic: make(map[string]*counter)}
	m.ctx, m.leave = context.WithCancelCause(ctx)
	return m
}

// Enter implements [staging.Swarm] by connecting to the node that assigns peers. If an earlier [Member] of
// this pilot is still exchanging the same file set, m stops instead.
func (m *Member) Enter() {
	m.entered.Do(func() {
		n := m.node
		k := key{m.Job, m.Root}
		n.mu.Lock()
		defer n.mu.Unlock()
		if old := n.members[k]; old != nil && old.ctx.Err() == nil {
			m.Leave()
			return
		}
		n.members[k] = m
		m.Go(func() {
			m.keepTrackerStream()
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.members[k] == m {
				delete(n.members, k)
			}
		})
	})
}

// Leave implements [staging.Swarm].
func (m *Member) Leave() { m.leave(nil) }

// Seed implements [staging.Swarm].
func (m *Member) Seed(files iter.Seq[*wire.File], size int64) {
	m.Go(func() { m.Chunks(m.ctx, files, size) })
}

// Chunks implements [staging.Swarm]. If it downloads all the files, this pilot continues to serve them to
// its peers.
func (m *Member) Chunks(ctx context.Context, files iter.Seq[*wire.File], size int64) {
	defer close(m.fetched)
	defer context.AfterFunc(ctx, m.Leave)()

	pieces := splitPieces(files, size)
	if len(pieces) == 0 {
		m.Leave()
		return
	}

	have := picker.None(len(pieces))
	missing := int64(0)
	for i, p := range pieces {
		if slices.ContainsFunc(p.chunks, func(c wire.Chunk) bool { return !m.Store.Holds(m.Job, c.Digest) }) {
			missing += p.size
		} else {
			have.Add(i)
		}
	}

	m.update(func() {
		m.pieces = pieces
		m.have = have
		m.missing = missing
	})
	m.Enter()
	if err := m.fetch(m.ctx); err != nil {
		m.leave(err)
		if ctx.Err() == nil {
			m.Log.Info("downloading the remaining files directly from their origin", "job", m.Job.Short(), "reason", err)
		}
	}
}

// await waits until holds returns true or the timeout expires, and reports whether the condition was met.
// It calls holds with m.mu held.
func (m *Member) await(ctx context.Context, timeout time.Duration, holds func() bool) bool {
	ctx, cancel := timing.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		m.mu.Lock()
		ok := holds()
		changed := m.changed
		m.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		case <-m.ctx.Done():
			return false
		}
	}
}

// update calls change with m.mu held, and then wakes the goroutines that wait for a change.
func (m *Member) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *Member) held() (picker.Bits, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.have, m.changed
}

// currentRoster returns the newest list of the peers that this pilot may exchange files with, or nil if
// none has arrived.
func (m *Member) currentRoster() *wire.Roster {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.roster
}

// neighbour finds a node in the list of neighbours r, which may be nil.
func neighbour(r *wire.Roster, id wire.NodeID) (wire.Neighbour, bool) {
	if r != nil {
		if i := slices.IndexFunc(r.Neighbours, func(n wire.Neighbour) bool { return n.ID == id }); i >= 0 {
			return r.Neighbours[i], true
		}
	}
	return wire.Neighbour{ID: id}, false
}

// serve sends parts of the file set to another pilot, provided that it is in this pilot's list of assigned
// peers.
func (m *Member) serve(ctx context.Context, s staging.Stream, client Peer, join *wire.SwarmJoin) error {
	defer context.AfterFunc(m.ctx, func() { s.Close() })()
	named := func(r *wire.Roster) bool { _, ok := neighbour(r, client.ID); return ok }
	if !m.await(ctx, rosterWait, func() bool { return named(m.roster) }) {
		return staging.ErrNotHeld
	}

	limited := &meter{Stream: s}
	if client.Site != m.Site {
		limited.wrote = m.out.Take
	}
	if join.Fetch {
		return staging.Serve(ctx, limited, func(wire.JobID) (staging.Source, error) { return listSource{m}, nil })
	}

	if !m.await(ctx, idleTimeout, func() bool { return m.pieces != nil }) {
		return staging.ErrNotHeld
	}
	u := upload{buffers: m.node.sending, pieces: m.pieces, source: m.Store.Of(m.Job), count: new(counter), have: m.held,
		choose: func(asked wire.PieceWanted) int { return asked.Piece }, allowed: func() bool { return named(m.currentRoster()) }}
	u.clientPieces = func() picker.Bits {
		claimed, _ := m.claimed.Load(client.ID)
		bits, _ := claimed.(picker.Bits)
		return bits
	}
	return u.run(ctx, limited, join.Compress)
}

// keepTrackerStream maintains a stream to the node that assigns peers, until this pilot stops exchanging
// the file set. While there is no stream, the last list of peers remains in effect.
func (m *Member) keepTrackerStream() {
	retry := backoff.Policy{First: statusInterval, Max: idleTimeout}
	for pause := retry.First; ; pause = retry.Next(pause) {
		if err := m.track(m.ctx); m.roster == nil && (errors.Is(err, errRefused) || pause > 2*statusInterval) {
			m.leave(err)
		}
		if !backoff.Sleep(m.ctx, pause) {
			return
		}
	}
}

func (m *Member) track(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	s, err := m.Open(ctx, wire.Neighbour{ID: m.Origin})
	if err != nil {
		return err
	}
	w := staging.Watch(ctx, s, idleTimeout)
	defer w.Stop()

	g.Go(func() error { return m.report(ctx, s) })
	g.Go(func() error {
		for {
			roster, err := read[*wire.Roster](s)
			if err != nil {
				return err
			}
			w.Pause()
			m.setRoster(roster)
		}
	})
	return fmt.Errorf("membership was %w by the tracker: %w", errRefused, g.Wait())
}

func (m *Member) setRoster(r *wire.Roster) {
	m.update(func() {
		if m.roster == nil { // create the bandwidth limits with the first list of neighbours; no data is transferred before it
			limits := throttle.Limits{Bandwidth: r.Rate}
			m.in = throttle.New(limits, m.ctx.Done())
			m.out = throttle.New(limits, m.ctx.Done())
		}
		m.roster = r
	})
	select {
	case m.rosters <- struct{}{}:
	default:
	}
}

// report periodically sends this pilot's download progress to the node that offers the files, until the
// download has ended.
func (m *Member) report(ctx context.Context, s staging.Stream) error {
	if err := wire.WriteFrame(s, &wire.SwarmJoin{Job: m.Job, Root: m.Root, Tracker: true, Hub: m.Hub(ctx)}); err != nil {
		return err
	}
	for {
		if err := wire.WriteFrame(s, m.status()); err != nil {
			return err
		}
		select {
		case <-time.After(statusInterval):
		case <-m.fetched:
			return wire.WriteFrame(s, m.status())
		case <-ctx.Done():
			return nil
		}
	}
}

func (m *Member) status() *wire.SwarmStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	status := &wire.SwarmStatus{Missing: m.missing}
	for site, c := range m.traffic {
		if c.content.Load() > 0 && len(status.From) < wire.MaxNeighbours {
			status.From = append(status.From, wire.Traffic{Site: site, Content: c.content.Swap(0), Bytes: c.bytes.Swap(0)})
		}
	}
	return status
}

// received counts n bytes that arrived from a peer. If the peer is at another site, it waits as the
// bandwidth limit requires.
func (m *Member) received(from wire.Neighbour, count *counter, n int) error {
	count.bytes.Add(int64(n))
	if from.Site == m.Site {
		return nil
	}
	return m.in.Take(n)
}

// counter returns the counter for traffic from a peer. The node that offers the file set (m.Origin) counts its
// own traffic, so for that node the result is a dummy.
func (m *Member) counter(from wire.Neighbour) *counter {
	if from.ID == m.Origin {
		return new(counter)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.traffic[from.Site] == nil {
		m.traffic[from.Site] = new(counter)
	}
	return m.traffic[from.Site]
}

var _ staging.Swarm = (*Member)(nil)
