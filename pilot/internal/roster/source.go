package roster

import (
	"context"
	"crypto/ed25519"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A source is the table of one primary. The primary builds it from the events of its core, and the other nodes
// receive it. Each primary starts with an empty table, and has its own key and version numbers.
type source struct {
	id      wire.JobID
	ep      *transport.Endpoint
	primary wire.NodeID
	ctx     context.Context // ends with the job, or when the job gets another primary
	cancel  context.CancelFunc
	key     func() ed25519.PrivateKey // signs the tables if this node is the primary

	mu       sync.Mutex
	received *Table // nil on the primary
	table    *Table // the result of Table; nil if it was not called since the last change
	changed  chan struct{}

	// Used only on the primary.
	network   wire.Network
	members   []Member
	pages     map[int]*page          // the encoded members, by page index; setMember deletes outdated pages
	pilots    map[wire.NodeID]*Pilot // all that were ever granted a worker
	version   uint64                 // number of changes to the table
	required  uint64                 // the version of the latest change that every pilot must receive
	followers map[string][]*follower // by site, oldest first
}

func newSource(ctx context.Context, ep *transport.Endpoint, id wire.JobID, primary wire.NodeID) *source {
	src := &source{
		id:        id,
		ep:        ep,
		primary:   primary,
		key:       sync.OnceValue(newKey),
		pages:     make(map[int]*page),
		pilots:    make(map[wire.NodeID]*Pilot),
		followers: make(map[string][]*follower),
	}
	src.ctx, src.cancel = context.WithCancel(ctx)
	return src
}

func newKey() ed25519.PrivateKey {
	_, key, _ := ed25519.GenerateKey(nil) // the default source of randomness cannot fail
	return key
}

// close ends the source's streams, and wakes the goroutines that wait for its next table.
func (src *source) close() {
	src.cancel()
	src.mu.Lock()
	defer src.mu.Unlock()
	src.notify()
}

// Table returns the primary's table, and a channel that is closed when there is a newer one.
func (src *source) Table() (*Table, <-chan struct{}) {
	src.mu.Lock()
	defer src.mu.Unlock()
	if src.table != nil {
		return src.table, src.changed
	}

	t := src.received
	if t == nil {
		t = &Table{Network: src.network, pages: src.encode(), version: src.version, required: src.required}
		t.signature = sync.OnceValue(func() []byte { return ed25519.Sign(src.key(), t.digest()) })
	}
	src.table = t
	src.changed = make(chan struct{})
	return src.table, src.changed
}

// encode returns the pages of the primary's table. src.mu must be held.
func (src *source) encode() []*page {
	pages := make([]*page, 0, pagesFor(len(src.members)))
	for members := range slices.Chunk(src.members, pageSize) {
		p := src.pages[len(pages)]
		if p == nil || p.Size != len(members) {
			p = newPage(members)
			src.pages[len(pages)] = p
		}
		pages = append(pages, p)
	}
	return pages
}

// setMember changes one rank of the primary's table. src.mu must be held.
func (src *source) setMember(rank int, m Member) {
	src.members[rank] = m
	delete(src.pages, rank/pageSize)
}

// Wait is like [Roster.Wait], for the table of this primary.
func (src *source) Wait(ctx context.Context, ok func(*Table) bool) (*Table, error) {
	return wait(ctx, src.ctx, src.Table, ok)
}

// install makes a received table the current one.
func (src *source) install(t *Table) {
	src.mu.Lock()
	defer src.mu.Unlock()
	src.received = t
	src.notify()
}

// change runs f, which changes the primary's table, under the lock. f reports whether every pilot must
// receive the change.
func (src *source) change(f func() (required bool)) {
	src.mu.Lock()
	defer src.mu.Unlock()
	src.version++
	if f() {
		src.required = src.version
	}
	src.notify()
}

// notify discards the cached table and wakes the goroutines that wait for a change. src.mu must be held.
func (src *source) notify() {
	if src.table != nil {
		src.table = nil
		close(src.changed)
	}
}

// granted records that a worker was assigned to a pilot. It runs on the primary.
func (src *source) granted(e core.WorkerChanged) {
	src.change(func() bool {
		src.network = e.Placement.Network
		src.members = grow(src.members, e.Placement.Size)
		p := src.pilots[e.Peer.ID]
		if p == nil {
			p = &Pilot{Node: e.Peer.ID, Hub: e.Placement.Hub, Site: e.Peer.Site, Host: hostName(e.Peer.Name)}
			src.pilots[p.Node] = p
		}
		src.setMember(int(e.Key.Rank), Member{e.Key.Attempt, Live, *p})
		return true
	})
}

// hostName sanitizes a host name reported by a pilot, so that it is safe in the files and variables of
// other sites.
func hostName(name string) string {
	return strings.Map(func(r rune) rune {
		letter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		digit := r >= '0' && r <= '9'
		if letter || digit || r == '.' || r == '-' {
			return r
		}
		return '_'
	}, strings.TrimLeft(name, "-"))
}

// ended records that a worker has ended or was lost. It runs on the primary.
func (src *source) ended(e core.WorkerChanged) {
	src.change(func() bool {
		src.members = grow(src.members, int(e.Key.Rank)+1)
		m := src.members[e.Key.Rank]
		if m.State == Waiting { // an earlier primary granted the attempt
			m.Attempt = e.Key.Attempt
			m.State = Live
		}

		switch {
		case m.State != Live || m.Attempt != e.Key.Attempt: // the event is about an earlier attempt, or repeats an end
		case e.Change == job.Lost:
			m.State = Lost
			src.dismissRelay(&m.Pilot)
		default:
			m.State = Ended
		}
		src.setMember(int(e.Key.Rank), m)
		return e.Change == job.Lost // after a normal end, the worker's own pilot refuses connections to it
	})
}
