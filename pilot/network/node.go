package network

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/tunnel"
)

// Limits of one pilot.
const (
	maxConnections = 16000 // maximum number of open connections; a low limit on open files reduces it
	maxOpening     = 64    // streams to one pilot that are being opened concurrently; further ones wait
)

// A Node is a pilot's endpoint in the networks of its jobs.
type Node struct {
	// ResumeTimeout is how long a connection between workers survives an outage. It must not change once a worker has
	// joined a network.
	ResumeTimeout time.Duration

	rosters    *roster.Node
	log        *slog.Logger
	drivers    []driver
	chosen     func() (driver, error)
	confining  func() (driver, error) // returns the driver for [Options.Namespaces]
	supervisor func() (string, error) // returns the socket for [enter.Spec.Supervisor]

	buffers     tunnel.Buffers
	connections chan struct{} // semaphore that enforces the limit on connections
	warnFull    sync.Once
	queued      atomic.Int64 // bytes of datagrams that wait for streams
	lastID      atomic.Uint64

	mu   sync.Mutex
	jobs map[*roster.Roster]*job
}

// New returns a node that looks up the locations of each job's workers in rosters.
func New(rosters *roster.Node, log *slog.Logger) *Node {
	n := &Node{ResumeTimeout: liveness.DefaultTimeout, rosters: rosters, log: log, drivers: drivers(), jobs: make(map[*roster.Roster]*job)}
	n.connections = make(chan struct{}, min(maxConnections, maxFiles()/4*3))
	n.chosen = sync.OnceValues(func() (driver, error) { return n.choose(n.drivers) })
	n.confining = sync.OnceValues(func() (driver, error) {
		d, err := n.choose(slices.DeleteFunc(slices.Clone(n.drivers), func(d driver) bool { return !d.confines }))
		if err != nil {
			err = fmt.Errorf("%w: %w", ErrNoNamespaces, err)
		}
		return d, err
	})
	n.supervisor = sync.OnceValues(startSupervisor)
	return n
}

// AllowUnixSockets lets the programs of a sandbox without namespaces use Unix sockets among themselves. It fails,
// and leaves s unchanged, if that needs a supervisor and the host does not allow one.
func (n *Node) AllowUnixSockets(s *enter.Spec) error {
	sockets := s.Sockets
	sockets.OwnUnix = true
	if sockets.NeedSupervisor() {
		socket, err := n.supervisor()
		if err != nil {
			return err
		}
		s.Supervisor = socket
	}
	s.Sockets = sockets
	return nil
}

// RequireNamespaces makes all networks use the driver of [Options.Namespaces]. It must be called before any other
// method.
func (n *Node) RequireNamespaces() { n.chosen = n.confining }

// reserve counts a new connection, and reports false if the limit is reached. Call release when the
// connection ends.
func (n *Node) reserve() bool {
	select {
	case n.connections <- struct{}{}:
		return true
	default:
		n.warnFull.Do(func() { n.log.Warn("refusing connections of workers: too many are open", "open", cap(n.connections)) })
		return false
	}
}

func (n *Node) release() { <-n.connections }

// A job is the network of one job on this pilot. It lives as long as the job's table of worker locations,
// so that the data that a worker has sent still arrives after the worker has exited. All its goroutines
// end with it.
type job struct {
	node   *Node
	ctx    context.Context
	roster *roster.Roster // nil for the network of [Node.Isolate]
	closed bool           // see [Options.Closed]
	size   int
	attach attachFunc
	search []string // the domains that the host's resolver appends to names

	mu          sync.Mutex
	workers     map[int]*Worker
	connections map[connectionID]*connection
	opening     map[wire.NodeID]chan struct{} // semaphores that enforce maxOpening, by pilot
}

func (n *Node) newJob(ctx context.Context, size int, o Options) (*job, error) {
	choose := n.chosen
	if o.Namespaces {
		choose = n.confining
	}
	driver, err := choose()
	if err != nil {
		return nil, err
	}

	j := &job{
		node:        n,
		ctx:         ctx,
		closed:      o.Closed,
		size:        size,
		search:      searchDomains(),
		workers:     make(map[int]*Worker),
		connections: make(map[connectionID]*connection),
		opening:     make(map[wire.NodeID]chan struct{}),
	}
	j.attach, err = driver.open(ctx, size)
	return j, err
}

func (n *Node) job(r *roster.Roster, o Options) (*job, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if j := n.jobs[r]; j != nil {
		return j, nil
	}

	table, _ := r.Table()
	if table.Size() > roster.MaxRanks {
		return nil, hint.Errorf(fmt.Errorf("a private network supports at most %d workers", roster.MaxRanks), "add --network host")
	}
	j, err := n.newJob(r.Context(), table.Size(), o)
	if err != nil {
		return nil, err
	}

	j.roster = r
	n.jobs[r] = j
	go func() {
		j.watch()
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.jobs, r)
	}()
	return j, nil
}

// watch resets the connections to workers that are lost, until the job ends.
func (j *job) watch() {
	for {
		table, changed := j.roster.Table()
		for _, c := range j.allConnections() {
			if !isCurrentAttempt(table, c.peer) {
				c.Abort()
			}
		}
		select {
		case <-changed:
		case <-j.roster.Context().Done():
			return
		}
	}
}

// isCurrentAttempt reports whether attempt a is still valid, that is, neither lost nor replaced by a newer one.
func isCurrentAttempt(t *roster.Table, a wire.Attempt) bool {
	m := t.Member(int(a.Rank))
	return m.Attempt < a.Attempt || (m.Attempt == a.Attempt && m.State != roster.Lost)
}

func (j *job) worker(rank int) *Worker {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.workers[rank]
}

// A request is the first frame of a stream. The reply is a bool: whether the request is accepted.
type request struct {
	Job      wire.JobID    `cbor:"1,keyasint"`
	Kind     uint8         `cbor:"2,keyasint"`
	From     wire.Attempt  `cbor:"3,keyasint"`
	To       wire.Attempt  `cbor:"4,keyasint"`
	FromPort uint16        `cbor:"5,keyasint,omitempty"`
	ToPort   uint16        `cbor:"6,keyasint,omitempty"`
	ID       uint64        `cbor:"7,keyasint,omitempty"` // ID of the connection, unique at the requesting pilot
	Setup    time.Duration `cbor:"8,keyasint,omitempty"` // how long it took to open the stream
	ToPilot  bool          `cbor:"9,keyasint,omitempty"` // connect to the worker's pilot instead of a port; see [Worker.DialPilot]
}

const (
	kindConnect = iota + 1
	kindResume
	kindDatagrams
)

// Serve serves a stream of kind [wire.StreamNetwork].
func (n *Node) Serve(ctx context.Context, s *transport.Stream, r *request) {
	n.mu.Lock()
	j := n.jobs[n.rosters.Job(r.Job)]
	n.mu.Unlock()
	if j == nil || !j.runsAttempt(ctx, s.Peer().ID, r.From) || !j.serve(s, *r) {
		transport.Reply(s, false)
	}
}

// runsAttempt reports whether a is a current attempt of a worker and was assigned to pilot.
func (j *job) runsAttempt(ctx context.Context, pilot wire.NodeID, a wire.Attempt) bool {
	table, ok := j.roster.Soon(ctx, func(t *roster.Table) bool { return t.Member(int(a.Rank)).Attempt >= a.Attempt })
	return ok && isCurrentAttempt(table, a) && table.Member(int(a.Rank)).Node == pilot
}

// serve handles an authorised request. It returns false if it refuses the request.
func (j *job) serve(s *transport.Stream, r request) bool {
	if r.Kind == kindResume {
		return j.resume(s, r)
	}
	switch w := j.worker(int(r.To.Rank)); {
	case w == nil || w.self != r.To: // the worker is not here, so refuse the request
	case r.Kind == kindConnect:
		return w.accept(s, r)
	case r.Kind == kindDatagrams:
		transport.Reply(s, true)
		w.receiveDatagrams(s, r.From)
		return true
	}
	return false
}
