package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

const (
	maxClients       = 1024 // limit on connections from "zorilla forward" and "zorilla shell"
	maxReverseConns  = 2048 // limit on workers' connections to ports shared with --share
	portPollInterval = 200 * time.Millisecond
)

// A gateway is the launcher's end of the connections into and out of a job's workers: forward, shell
// and --share. Package access defines the protocol.
//
// Between connections it remembers only where each worker runs. So it works again as soon as a site
// is reachable again, and a forwarded port follows a worker that is restarted elsewhere.
type gateway struct {
	run       string // the job's run, for hints
	size      int
	reverse   []uint16
	semaphore chan struct{}
	life      context.Context
	end       context.CancelFunc
	listener  net.Listener // nil until listen is called

	// tasks is set before listen is called, if the rank in a request is the number of a task.
	tasks kind.Tasks

	reportLimit func(wire.LimitReached)

	mu      sync.Mutex
	workers map[uint32]worker
	pilots  map[wire.NodeID]bool // pilots that were ever assigned a worker; such a pilot may still forward shared ports for its host after its own workers end

	pollMu sync.Mutex
	closed map[uint16]time.Time // when each shared port was last found to have no listener
}

// worker describes the newest attempt of a rank.
type worker struct {
	key   wire.Key
	node  wire.NodeID
	site  string
	state job.Change
}

// newGateway returns the gateway for a job with size workers. The workers may connect to the shared ports
// of this machine.
func newGateway(run string, size int, shared []uint16, reportLimit func(wire.LimitReached)) *gateway {
	g := &gateway{run: run, size: size, reverse: shared, reportLimit: reportLimit, semaphore: make(chan struct{}, maxReverseConns),
		workers: make(map[uint32]worker), pilots: make(map[wire.NodeID]bool), closed: make(map[uint16]time.Time)}
	g.life, g.end = context.WithCancel(context.Background())
	return g
}

// reversePorts returns the ports of this machine that pilots make available to workers (--share), or nil
// if there are none.
func (g *gateway) reversePorts(launcher wire.NodeID) *wire.ReversePorts {
	if len(g.reverse) == 0 {
		return nil
	}
	return &wire.ReversePorts{Ports: g.reverse, Launcher: launcher, Localhost: access.Localhost()}
}

// changed handles a change of a worker's state.
func (g *gateway) changed(e core.WorkerChanged) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.workers[e.Key.Rank] = worker{e.Key, e.Peer.ID, e.Peer.Site, e.Change}
	if e.Change <= job.Running {
		g.pilots[e.Peer.ID] = true
	}
}

// listen serves the forward and shell commands on a socket in the run's state directory. The open function
// must open a [wire.StreamAccess] stream to a node.
func (g *gateway) listen(sys system.Network, dir string, open func(context.Context, wire.NodeID) (net.Conn, error)) error {
	l, err := control.ListenOn(sys, filepath.Join(dir, record.AccessSocket))
	if err != nil {
		return fmt.Errorf("zorilla forward and zorilla shell cannot connect to this run: %w", err)
	}
	g.listener = l

	go access.Serve(l, maxClients, func(c net.Conn) {
		defer context.AfterFunc(g.life, func() { c.Close() })()
		switch r, err := access.Read(c); {
		case err != nil: // drop a client that sends no valid request
		case g.tasks != nil:
			g.serveTask(c, r)
		case int64(r.Worker.Rank) >= int64(g.size):
			access.Answer(c, fmt.Errorf("there is no worker %d: the highest rank is %d", r.Worker.Rank, g.size-1))
		case r.Op == access.Watch:
			hold(c)
		default:
			to, err := g.reach(r, open)
			access.Relay(g.life, c, to, err)
		}
	})
	return nil
}

// hold grants a request to watch the job, and waits until either end closes the connection.
func hold(c net.Conn) {
	access.Answer(c, nil)
	c.Read(make([]byte, 1)) //nolint:errcheck // an error is the expected end
}

// serveTask serves a request for a task, which must be running.
func (g *gateway) serveTask(c net.Conn, r access.Request) {
	number := int(r.Worker.Rank)
	if r.Op != access.Watch {
		to, err := g.tasks.Reach(g.life, number, access.Request{Op: r.Op, Port: r.Port})
		access.Relay(g.life, c, to, err)
		return
	}

	to, err := g.tasks.Reach(g.life, number, access.Request{Op: access.Check})
	if err != nil {
		access.Answer(c, err)
		return
	}
	to.Close()
	hold(c)
}

// reach forwards a request to the pilot that runs the requested worker.
func (g *gateway) reach(r access.Request, open func(context.Context, wire.NodeID) (net.Conn, error)) (net.Conn, error) {
	g.mu.Lock()
	w := g.workers[r.Worker.Rank]
	g.mu.Unlock()

	switch {
	case w.state == 0:
		return nil, fmt.Errorf("worker %d has not started yet", r.Worker.Rank)
	case w.state > job.Running:
		return nil, fmt.Errorf("worker %d has ended", r.Worker.Rank)
	}

	c, err := open(g.life, w.node)
	if err != nil {
		return nil, hint.Errorf(fmt.Errorf("cannot reach worker %d at site %s: %w", r.Worker.Rank, w.site, err),
			"if the site is detached, run zorilla attach %s to log in again", g.run)
	}
	r.Worker = w.key
	return c, access.Ask(g.life, c, r)
}

// Close closes all connections of "zorilla forward" and "zorilla shell". It does nothing if g is nil.
func (g *gateway) Close() {
	if g == nil {
		return
	}
	g.end()
	if g.listener != nil {
		_ = g.listener.Close() // ignore the error: "zorilla gc" removes a socket that remains
	}
}

// servePilot handles a pilot's request to check or connect to a port of this machine that is shared with
// --share. The function named "of" returns the gateway of a job, or nil.
func servePilot(ctx context.Context, c net.Conn, from wire.NodeID, of func(wire.JobID) *gateway) {
	r, err := access.Read(c)
	if err != nil {
		return
	}

	g := of(r.Worker.Job)
	if g == nil || !g.granted(from) || !slices.Contains(g.reverse, r.Port) {
		access.Answer(c, fmt.Errorf("port %d is not shared with this node", r.Port))
		return
	}

	select {
	case g.semaphore <- struct{}{}:
		defer func() { <-g.semaphore }()
	default:
		g.reportLimit(wire.LimitReached{Limit: wire.LimitSharedPorts, Max: maxReverseConns})
		access.Answer(c, access.ErrBusy)
		return
	}

	switch r.Op {
	case access.DialLauncher:
		to, err := access.DialLocal(ctx, r.Port)
		access.Relay(ctx, c, to, err)
	case access.Listens:
		access.Answer(c, g.listens(r.Port, 0))
	case access.Await:
		access.Answer(c, g.await(ctx, r.Port))
	default:
		access.Answer(c, errors.New("the launcher does not run commands for a pilot"))
	}
}

func (g *gateway) granted(node wire.NodeID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.pilots[node]
}

var errClosed = errors.New("no program listens on the port")

// listens returns nil if a program listens on the local port, and errClosed otherwise. Every host polls
// the port, so a negative result is cached for the duration maxAge.
func (g *gateway) listens(port uint16, maxAge time.Duration) error {
	g.pollMu.Lock()
	defer g.pollMu.Unlock()

	if time.Since(g.closed[port]) < maxAge {
		return errClosed
	}
	if access.SeenListening(port) {
		return nil
	}
	if c, err := access.DialLocal(g.life, port); err == nil {
		return c.Close()
	}

	g.closed[port] = time.Now()
	return errClosed
}

func (g *gateway) await(ctx context.Context, port uint16) error {
	ctx, cancel := timing.WithTimeout(ctx, access.RequestTimeout/2)
	defer cancel()
	for g.listens(port, portPollInterval) != nil {
		if !backoff.Sleep(ctx, portPollInterval) {
			return errClosed
		}
	}
	return nil
}
