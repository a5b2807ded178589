package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxPortConnections = 1024             // concurrent connections per address of a port; further ones wait
	firstAnswerTimeout = 10 * time.Second // how long a worker's start waits for the launcher
	retryPause         = time.Second
)

// ReversePorts makes ports of the user's machine appear at localhost of a pilot's host, for --share.
//
// A reverse port behaves like the original. While nothing listens on the user's machine, the port is
// bound but does not listen, so programs are refused and can retry. Connections of other users are reset.
//
// One pilot of a host owns the port for all workers of the session there. The other pilots wait
// at an abstract socket that the owner holds, and one of them takes over when it is closed.
type ReversePorts struct {
	// Open opens a stream of [wire.StreamAccess].
	Open func(ctx context.Context, launcher wire.NodeID) (net.Conn, error)

	mu    sync.Mutex
	ports map[uint16]*port
}

type port struct {
	ports    *ReversePorts
	launcher wire.NodeID
	number   uint16
	jobs     []wire.JobID // jobs that share the port; guarded by ports.mu
	close    context.CancelFunc
	ready    chan struct{} // closed when workers may start, or err is set
	err      error
	closed   chan struct{}
}

// Ask sends a request for a job's port to a launcher, and returns the connection.
func (ps *ReversePorts) Ask(ctx context.Context, launcher wire.NodeID, op Op, job wire.JobID, port uint16) (net.Conn, error) {
	c, err := ps.Open(ctx, launcher)
	if err == nil {
		err = Ask(ctx, c, Request{Op: op, Worker: wire.Key{Job: job}, Port: port})
	}
	return c, err
}

// Add makes the ports that a job shares (--share) available at localhost, unless they already are. It does
// nothing on the launcher's machine. The ports remain open until [ReversePorts.Drop], and their
// connections last until ctx ends.
func (ps *ReversePorts) Add(ctx context.Context, job wire.JobID, s *wire.ReversePorts) error {
	if s.Localhost == Localhost() {
		return nil
	}
	for _, number := range s.Ports {
		p := ps.port(ctx, job, s.Launcher, number)
		<-p.ready
		if p.err != nil {
			return fmt.Errorf("--share %d: %w", number, p.err)
		}
	}
	return nil
}

func (ps *ReversePorts) port(ctx context.Context, job wire.JobID, launcher wire.NodeID, number uint16) *port {
	ps.mu.Lock()
	defer ps.mu.Unlock()

	old := ps.ports[number]
	if old != nil && len(old.jobs) > 0 && !old.failed() {
		if !slices.Contains(old.jobs, job) {
			old.jobs = append(old.jobs, job)
		}
		return old
	}

	open, cancel := context.WithCancel(ctx)
	p := &port{ports: ps, launcher: launcher, number: number, jobs: []wire.JobID{job}, close: cancel, ready: make(chan struct{}), closed: make(chan struct{})}
	if ps.ports == nil {
		ps.ports = make(map[uint16]*port)
	}
	ps.ports[number] = p

	go func() {
		defer close(p.closed)
		defer cancel()
		if old != nil {
			<-old.closed
		}
		p.run(open, ctx)
	}()
	return p
}

// Move directs new connections on a job's ports to a launcher that has taken over the job.
func (ps *ReversePorts) Move(job wire.JobID, launcher wire.NodeID) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.ports {
		if slices.Contains(p.jobs, job) {
			p.launcher = launcher
		}
	}
}

// Drop closes those of a job's ports that no other job shares.
func (ps *ReversePorts) Drop(job wire.JobID) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.ports {
		p.jobs = slices.DeleteFunc(p.jobs, func(id wire.JobID) bool { return id == job })
		if len(p.jobs) == 0 {
			p.close()
		}
	}
}

func (p *port) failed() bool {
	select {
	case <-p.ready:
		return p.err != nil
	default:
		return false
	}
}

// ask sends a request about the port to the launcher, on behalf of the newest job that shares the port.
func (p *port) ask(ctx context.Context, op Op) (net.Conn, error) {
	var job wire.JobID
	p.ports.mu.Lock()
	if n := len(p.jobs); n > 0 {
		job = p.jobs[n-1]
	}
	launcher := p.launcher
	p.ports.mu.Unlock()
	return p.ports.Ask(ctx, launcher, op, job, p.number)
}

func (p *port) launcherListens(ctx context.Context, op Op) bool {
	c, err := p.ask(ctx, op)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// run holds the port on this host, or waits to take it over from another pilot, until the context open
// ends. Forwarded connections last until connCtx ends.
func (p *port) run(open, connCtx context.Context) {
	var once sync.Once
	ready := func(err error) { once.Do(func() { p.err = err; close(p.ready) }) }
	defer ready(context.Canceled)

	for ; open.Err() == nil; backoff.Sleep(open, retryPause) {
		held, err := hold(open, p.launcher, p.number, func() { ready(nil) })
		if err != nil {
			ready(err)
			if p.err != nil {
				return
			}
			continue
		}

		first, cancel := context.WithTimeout(open, firstAnswerTimeout)
		listens := p.launcherListens(first, Listens)
		cancel()

		for announce := sync.OnceFunc(func() { ready(nil); held.announce() }); open.Err() == nil; {
			if listens {
				p.serve(open, connCtx, held, announce)
			}
			announce()
			listens = p.launcherListens(open, Await)
			if !listens {
				backoff.Sleep(open, retryPause)
			}
		}
		held.close()
	}
}

// serve forwards connections until the launcher refuses one or cannot be reached.
func (p *port) serve(open, connCtx context.Context, held *heldPort, listening func()) {
	open, stop := context.WithCancel(open)
	defer stop()

	listeners := held.listen(open)
	listening()
	if len(listeners) == 0 {
		backoff.Sleep(open, retryPause)
		return
	}

	for _, l := range listeners {
		defer l.Close()
		go Serve(l, maxPortConnections, func(c net.Conn) {
			if !FromOwnUser(c) {
				Reset(c)
				return
			}
			launcher, err := p.ask(connCtx, DialLauncher)
			if err == nil {
				Join(connCtx, c, launcher)
				return
			}
			Reset(c)
			if !errors.Is(err, ErrBusy) {
				stop()
			}
		})
	}

	<-open.Done()
}
