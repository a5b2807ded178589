package peers

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// Config says which swarm a pilot joins, and how.
type Config struct {
	Job    wire.JobID
	Root   wire.Digest
	Files  iter.Seq[*wire.File] // of the set; the store expects them
	Size   int64                // of these together
	Store  *staging.Store
	Origin wire.NodeID
	Site   string
	Hub    wire.NodeID // that relays to the pilot
	// Open opens a swarm stream. Of the origin it is told the identity alone.
	Open func(context.Context, wire.Neighbour) (staging.Stream, error)
	Log  *slog.Logger
}

// A Member is a pilot's part in the swarm of one set.
type Member struct {
	Config
	node    *Node
	pieces  []piece
	life    context.Context
	leave   context.CancelCauseFunc
	rosters chan *wire.Roster // to the fetch
	fetched chan struct{}     // closed when the fetch has ended

	mu      sync.Mutex
	have    swarm.Bits
	missing int64
	roster  *wire.Roster
	changed chan struct{}       // closed, and replaced, when have or roster is
	in, out *throttle.Throttle  // from and to other sites
	traffic map[string]*counter // by the site it came from, since the last status
}

// Join returns a member that is to be run, and that lasts as long as ctx. It returns nil if the node is in that
// swarm already, or the set is too large for one.
func (n *Node) Join(ctx context.Context, c Config) *Member {
	m := &Member{Config: c, node: n, pieces: cut(c.Files, c.Size), rosters: make(chan *wire.Roster), fetched: make(chan struct{}),
		changed: make(chan struct{}), traffic: make(map[string]*counter)}
	m.have = swarm.None(len(m.pieces))
	for i, p := range m.pieces {
		if slices.ContainsFunc(p.chunks, func(chunk wire.Chunk) bool { return !c.Store.Holds(c.Job, chunk.Digest) }) {
			m.missing += p.size
		} else {
			m.have.Add(i)
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(m.pieces) == 0 || n.members[key{c.Job, c.Root}] != nil {
		return nil
	}
	m.life, m.leave = context.WithCancelCause(ctx)
	n.members[key{c.Job, c.Root}] = m
	return m
}

// Run fetches the pieces that are missing, and serves the member's neighbours. It returns when the member's
// context has ended, or the fetch has failed.
func (m *Member) Run() {
	var wg sync.WaitGroup
	wg.Go(m.stayTracked)
	if err := m.fetch(m.life); err != nil {
		m.leave(err)
	}
	close(m.fetched)
	wg.Wait()
	<-m.life.Done()
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	delete(m.node.members, key{m.Job, m.Root})
}

// Wait waits until the store has all pieces, or returns why the member has left the swarm.
func (m *Member) Wait() error {
	<-m.fetched
	return context.Cause(m.life)
}

// update changes what the member's uploads look at.
func (m *Member) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *Member) held() (swarm.Bits, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.have, m.changed
}

// neighbour looks for a node in the roster.
func (m *Member) neighbour(id wire.NodeID) (wire.Neighbour, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.roster != nil {
		if i := slices.IndexFunc(m.roster.Neighbours, func(n wire.Neighbour) bool { return n.ID == id }); i >= 0 {
			return m.roster.Neighbours[i], true
		}
	}
	return wire.Neighbour{ID: id}, false
}

// serve serves a client, if the tracker has named it.
func (m *Member) serve(ctx context.Context, s staging.Stream, client Peer, join *wire.SwarmJoin) error {
	defer context.AfterFunc(m.life, func() { s.Close() })()
	named := func() bool { _, ok := m.neighbour(client.ID); return ok }
	wait, cancel := context.WithTimeout(ctx, rosterWait)
	defer cancel()
	for _, changed := m.held(); !named(); _, changed = m.held() {
		select {
		case <-changed:
		case <-wait.Done():
			return staging.ErrNotHeld
		}
	}
	limited := &meter{Stream: s}
	if client.Site != m.Site {
		limited.wrote = m.out.Take
	}
	u := upload{buffers: m.node.sending, pieces: m.pieces, source: m.Store.Of(m.Job), have: m.held, choose: func(asked int) int { return asked }, allowed: named}
	return u.run(ctx, limited, join.Compress)
}

// stayTracked keeps a stream to the tracker while pieces are missing. The last roster holds while there is none.
func (m *Member) stayTracked() {
	for pause := statusEvery; ; pause = min(2*pause, silence) {
		if err := m.track(m.life); m.roster == nil {
			m.leave(err)
		}
		select {
		case <-time.After(pause):
		case <-m.fetched:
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
	w := staging.Watch(ctx, s, silence)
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
	return g.Wait()
}

func (m *Member) setRoster(r *wire.Roster) {
	m.update(func() {
		if m.roster == nil { // no piece moves before that
			limits := throttle.Limits{Bandwidth: r.Rate}
			m.in, m.out = throttle.New(limits, m.life.Done()), throttle.New(limits, m.life.Done())
		}
		m.roster = r
	})
	select {
	case m.rosters <- r:
	case <-m.fetched:
	}
}

// report tells the tracker how far the member is, until the fetch has ended.
func (m *Member) report(ctx context.Context, s staging.Stream) error {
	if err := wire.WriteFrame(s, &wire.SwarmJoin{Job: m.Job, Root: m.Root, Tracker: true, Hub: m.Hub}); err != nil {
		return err
	}
	for {
		if err := wire.WriteFrame(s, m.status()); err != nil {
			return err
		}
		select {
		case <-time.After(statusEvery):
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

// counter returns where to count what comes from a source. The origin counts for itself.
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
