package network

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/tunnel"
)

const (
	connectTimeout = 2 * time.Minute // similar to the kernel's timeout
)

// dialBackoff paces the attempts to reach another pilot.
var dialBackoff = backoff.Policy{First: 50 * time.Millisecond, Max: 2 * time.Second}

var errRefused = errors.New("connection refused")

// A connection links a worker of this pilot to a worker of another pilot.
type connection struct {
	*tunnel.Tunnel
	worker *Worker
	peer   wire.Attempt
}

type connectionID struct {
	opener wire.NodeID
	number uint64
}

// Connect implements [sock.Router].
func (r router) Connect(port uint16, to netip.AddrPort, p sock.Pending) {
	n := r.job.node
	if !n.reserve() {
		p.Refuse()
		p.Done()
		return
	}
	go func() {
		defer n.release()
		defer p.Done()
		if r.connect(port, to, p.Accept) != nil {
			p.Refuse()
		}
	}()
}

// connect establishes a connection and forwards its data until it ends. An error means that the connection
// was not accepted.
func (w *Worker) connect(port uint16, to netip.AddrPort, accept func() (net.Conn, error)) (err error) {
	w.mu.Lock()
	service := w.services[to]
	w.mu.Unlock()

	var targetConn net.Conn
	switch rank, isWorker := roster.RankAt(to.Addr()); {
	case service != nil:
		targetConn, err = service(w.ctx)
	case !roster.Private(to.Addr()) && !w.job.closed:
		targetConn, err = (&net.Dialer{Timeout: connectTimeout}).DialContext(w.ctx, "tcp", to.String())
	case !isWorker || rank >= w.job.size:
		return errRefused
	default:
		neighbour := w.job.worker(rank)
		if neighbour == nil && w.job.roster == nil {
			return errRefused
		}
		if neighbour == nil {
			r := w.request(kindConnect, rank)
			r.ToPort = to.Port()
			r.FromPort = port
			return w.connectRemote(w.ctx, r, accept)
		}
		targetConn, err = neighbour.dialFrom(w.ctx, attemptAddr(w.self, port), to.Port())
	}

	if err != nil {
		return err
	}

	if !w.job.node.reserve() { // count a local connection twice, because it uses two descriptors
		tunnel.Reset(targetConn)
		return errRefused
	}
	defer w.job.node.release()
	proxyConns(w.job.ctx, completeConnect(accept), targetConn)
	return nil
}

// completeConnect completes a program's connect, and returns the pilot's end of the connection.
//
// The program may have closed its socket in the meantime, as Open MPI does when two ranks connect to each other
// at once. The server has already accepted the connection then, and on a real network it would not see a reset.
// The result is therefore a connection that ends without data.
func completeConnect(accept func() (net.Conn, error)) net.Conn {
	if conn, err := accept(); err == nil {
		return conn
	}
	ours, theirs := net.Pipe()
	theirs.Close()
	return ours
}

// proxyConns copies between two connections until both directions have ended.
func proxyConns(ctx context.Context, a, b net.Conn) {
	reset := func() { tunnel.Reset(a); tunnel.Reset(b) }
	defer context.AfterFunc(ctx, reset)()
	forward := func(to, from net.Conn) {
		// Avoid splice, whose pipes would use four more descriptors.
		if _, err := io.Copy(struct{ io.Writer }{to}, struct{ io.Reader }{from}); err != nil {
			reset()
		}
		_ = tunnel.CloseWrite(to)
	}
	var wg sync.WaitGroup
	wg.Go(func() { forward(a, b) })
	forward(b, a)
	wg.Wait()
	a.Close()
	b.Close()
}

// request returns a request addressed to the newest attempt of rank.
func (w *Worker) request(kind uint8, rank int) request {
	table, _ := w.job.roster.Table()
	return request{Job: w.job.roster.ID(), Kind: kind, From: w.self, To: wire.Attempt{Rank: uint32(rank), Attempt: table.Member(rank).Attempt}}
}

// connectRemote is like connect, for a worker of another pilot. ctx bounds only the wait for that pilot's
// answer.
func (w *Worker) connectRemote(ctx context.Context, r request, accept func() (net.Conn, error)) error {
	j := w.job
	r.ID = j.node.lastID.Add(1)
	s, err := j.openStream(ctx, &r, connectTimeout)
	if err != nil {
		return err
	}
	c, end := w.track(connectionID{j.roster.Self(), r.ID}, completeConnect(accept), r.To)
	defer end()
	r.Kind = kindResume
	for err == nil && !c.Carry(s, r.Setup) {
		s, err = j.openStream(j.roster.Context(), &r, j.node.ResumeTimeout)
	}
	return nil
}

// openStream opens a stream and sends r on it. While the other pilot is unreachable, it retries until the timeout
// expires.
func (j *job) openStream(ctx context.Context, r *request, timeout time.Duration) (*transport.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for wait := dialBackoff.First; ; wait = dialBackoff.Next(wait) {
		table, _ := j.roster.Table()
		m := table.Member(int(r.To.Rank))
		if !isCurrentAttempt(table, r.To) || m.Node == j.roster.Self() {
			return nil, errRefused
		}
		if m.State != roster.Live && r.Kind != kindResume {
			return nil, errRefused
		}

		s, err := j.tryOpenStream(ctx, m.Node, r)
		if err == nil || errors.Is(err, errRefused) {
			return s, err
		}
		if !backoff.Sleep(ctx, wait) {
			j.node.log.Debug("cannot reach worker", "rank", r.To.Rank, "error", err)
			return nil, err
		}
	}
}

func (j *job) tryOpenStream(ctx context.Context, pilot wire.NodeID, r *request) (*transport.Stream, error) {
	j.mu.Lock()
	if j.opening[pilot] == nil {
		j.opening[pilot] = make(chan struct{}, maxOpening)
	}
	opening := j.opening[pilot]
	j.mu.Unlock()

	select {
	case opening <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	began := time.Now()
	s, err := j.roster.Open(ctx, pilot, wire.StreamNetwork)
	<-opening
	if err != nil {
		return nil, err
	}

	r.Setup = time.Since(began)
	accepted, err := transport.Exchange[bool](ctx, s, wire.StreamNetwork, r)
	if err != nil {
		return nil, err
	}
	if !*accepted {
		s.Reset()
		return nil, errRefused
	}
	return s, nil
}

// accept connects a worker of another pilot to this worker, and reports whether it succeeded.
func (w *Worker) accept(s *transport.Stream, r request) bool {
	n := w.job.node
	if w.job.resume(s, r) { // a repeated request, because the first answer was lost
		return true
	}
	if !n.reserve() {
		return false
	}

	workerConn, err := w.dialFor(s.Peer(), r)
	if err != nil {
		n.release()
		return false
	}

	c, end := w.track(connectionID{s.Peer().ID, r.ID}, workerConn, r.From)
	transport.Reply(s, true)
	c.Carry(s, r.Setup)
	go func() { // the connection may continue on other streams
		<-c.Done()
		end()
		n.release()
	}()
	return true
}

// dialFor connects to the target of r: a port of the worker, or its pilot.
func (w *Worker) dialFor(from transport.Peer, r request) (net.Conn, error) {
	if !r.ToPilot {
		return w.dialFrom(w.ctx, attemptAddr(r.From, r.FromPort), r.ToPort)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.servePilot == nil {
		return nil, errRefused
	}
	ours, theirs := net.Pipe()
	go w.servePilot(theirs, from)
	return ours, nil
}

// resume continues an existing connection over a new stream. It reports false if there is no such
// connection.
func (j *job) resume(s *transport.Stream, r request) bool {
	j.mu.Lock()
	c := j.connections[connectionID{s.Peer().ID, r.ID}]
	j.mu.Unlock()
	if c == nil {
		return false
	}
	transport.Reply(s, true)
	c.Carry(s, r.Setup)
	return true
}

// track wraps workerConn in a tunnel and registers it with the job. The connection lasts until end is
// called or the job ends.
func (w *Worker) track(id connectionID, workerConn net.Conn, peer wire.Attempt) (c *connection, end func()) {
	j := w.job
	c = &connection{tunnel.New(workerConn, &j.node.buffers, j.node.ResumeTimeout), w, peer}
	stop := context.AfterFunc(j.roster.Context(), c.Abort)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.connections[id] = c
	return c, func() {
		stop()
		c.Abort()
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.connections[id] == c {
			delete(j.connections, id)
		}
	}
}

func (j *job) allConnections() []*connection {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Collect(maps.Values(j.connections))
}
