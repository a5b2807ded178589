package executor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

// A gate controls when requests such as shells and forwarded ports can reach a worker: from the start of
// its process until its exit.
type gate struct {
	alive    context.Context // ends when the worker has exited, or has failed to start
	close    context.CancelFunc
	opened   chan struct{} // closed when the fields settings and launch are set
	settings workerSettings
	launch   *launch // how the running worker was started; read-only

	meetings chan meeting // connections on which worker 0 assigns this worker its directory and devices before it starts; see meetWorkers
}

func newGate(ctx context.Context) gate {
	alive, cancel := context.WithCancel(ctx)
	return gate{alive: alive, close: cancel, opened: make(chan struct{}), meetings: make(chan meeting)}
}

func (g *gate) open(w workerSettings, l *launch) {
	g.settings = w
	g.launch = l
	close(g.opened)
}

var errNoAccess = errors.New("this node is not authorized to access the worker")

// serveAccess serves a connection that carries the protocol of package access, and closes it.
func (e *Executor) serveAccess(ctx context.Context, c net.Conn, from transport.Peer) {
	defer c.Close()

	r, err := access.Read(c)
	if err != nil {
		return
	}
	if r.Task != nil {
		e.serveTaskAccess(ctx, c, from.ID, r)
		return
	}
	if !e.isAuthorized(ctx, from, r) {
		access.Answer(c, errNoAccess)
		return
	}

	t, err := e.liveAttempt(ctx, r.Worker, r.Op != access.Meet)
	if err != nil {
		access.Answer(c, err)
		return
	}

	switch {
	case r.Op == access.Dial:
		to, err := t.dial(ctx, r.Port)
		access.Relay(t.ctx, c, to, err)
	case r.Op == access.Shell:
		w, l := newShellLaunch(t.gate.settings, t.gate.launch)
		if err := t.serveShell(t.gate.alive, c, w, l); err != nil {
			access.Answer(c, err)
		}
	case t.start.Program.Once != nil && r.Worker.Rank > 0:
		t.serveFirstWorker(c, r.Op)
	default:
		access.Answer(c, errNoAccess)
	}
}

// isAuthorized reports whether a node may make a request. A launcher may open ports and shells. All other
// requests must come from the pilot that runs the same attempt of worker 0.
func (e *Executor) isAuthorized(ctx context.Context, from transport.Peer, r access.Request) bool {
	if r.Op == access.Dial || r.Op == access.Shell {
		return from.Role == wire.RoleLauncher
	}
	job := e.Agent.Rosters().Job(r.Worker.Job)
	if job == nil {
		return false
	}
	table, _ := job.Soon(ctx, func(t *roster.Table) bool { return t.Member(0).Attempt >= r.Worker.Attempt })
	first := table.Member(0)
	return first.Node == from.ID && first.Attempt == r.Worker.Attempt
}

// liveAttempt returns the attempt of a worker that has not exited. If started is set, it waits
// for a limited time until the worker has started.
func (e *Executor) liveAttempt(ctx context.Context, key wire.Key, started bool) (*attempt, error) {
	var t *attempt
	if err := e.Agent.Call(ctx, func(_ mono.Instant, n *core.Node) { t = e.attempts[n.LocalKey(key)] }); err != nil {
		return nil, err
	}
	if t == nil {
		return nil, access.ErrNotStarted
	}

	g := &t.gate
	if started {
		select {
		case <-g.opened:
		case <-g.alive.Done():
		case <-time.After(access.RequestTimeout / 2):
			return nil, access.ErrNotStarted
		}
	}

	if g.alive.Err() != nil {
		return nil, fmt.Errorf("worker %d has ended", key.Rank)
	}
	return t, nil
}

// dial connects to a port of the running worker.
func (a *attempt) dial(ctx context.Context, port uint16) (net.Conn, error) {
	w := a.gate.settings
	l := a.gate.launch
	rank := a.start.Key.Rank
	conn, err := l.driver.dial(ctx, &l.enclosure, port)
	switch {
	case err == nil:
		return conn, nil
	case !errors.Is(err, errNotListening):
		return nil, fmt.Errorf("cannot reach worker %d: %w", rank, err)
	case l.network == nil && w.peers != nil: // the worker may listen only on the address that the other workers use
		address := net.JoinHostPort(w.peers.table.Address(int(rank)), strconv.Itoa(int(port)))
		if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
			return conn, nil
		}
	}
	return nil, fmt.Errorf("worker %d does not listen on port %d", rank, port)
}
