package provision

import (
	"context"
	"io"
	"net"
	"path"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The extra connections in this file save 62 % of the CPU time that a worker's output takes from an SSH host to
// the launcher: 2.6 s instead of 6.8 s for 256 MiB, in all processes together (benchmark Numbers/ssh-output).

// Limits on the extra connections for bulk data to one host. They are low because an SSH server allows ten
// sessions per login by default.
const (
	maxDirect  = 4 // maximum number of pilots with a connection of their own for bulk data
	maxBridges = 2 // maximum number of bulk streams with their own relay command, if the SSH server does not forward to sockets
)

// bypassHub gives the host's pilots a second connection, for bulk data, which avoids a copy through the
// hub. It is only an optimization, so a failure is not retried before the next call.
func (h *siteHost) bypassHub(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(ctx, attachTimeout)
	defer cancel()

	// The relay command waits for the socket of a pilot that has died. The other pilots must not wait behind it: by then
	// the run may have ended, and their sockets' paths may belong to another user. See [siteHost.forward].
	var connecting sync.WaitGroup
	for _, socket := range h.claimDirect() {
		connecting.Go(func() { h.connectDirect(ctx, socket) })
	}
	connecting.Wait()
}

// connectDirect makes the bulk connection to a pilot's socket that claimDirect has returned.
func (h *siteHost) connectDirect(ctx context.Context, socket string) {
	s := h.site
	release := func(error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(h.direct, socket)
	}

	peer, err := h.connectBulk(s.owner.life, ctx, socket, release)
	if err != nil {
		release(err)
		s.log.Info("cannot open a bulk connection that bypasses the hub", "socket", socket, "error", err)
		return
	}
	s.deps.Rerouted(peer.ID)
}

// claimDirect returns the sockets of pilots that should get a bulk connection, and marks them as connected.
func (h *siteHost) claimDirect() (sockets []string) {
	s := h.site
	s.mu.Lock()
	defer s.mu.Unlock()

	for number := range h.pilots {
		socket := h.pilotSocket(number)
		if h.direct[socket] || len(h.direct) >= maxDirect || !h.bulk {
			continue
		}
		if h.direct == nil {
			h.direct = make(map[string]bool)
		}
		h.direct[socket] = true
		sockets = append(sockets, socket)
	}
	return sockets
}

// forward asks the host's SSH server to connect to the socket of a hub or pilot, which is faster than
// running a relay command. The server uses the socket's absolute path, so forward may be called only while an agent of
// the host is connected. That agent has checked the directory, and prevents its removal.
func (h *siteHost) forward(ctx context.Context, socket string) (net.Conn, error) {
	conn, err := h.Gat.Forward(ctx, "unix", path.Join(h.Dir().Path(), socket))
	if err != nil {
		return nil, err
	}
	return host.Counted(conn, h.site.status.countBytes), nil
}

// connectBulk makes an additional link to a hub or pilot, for bulk data. The link lasts until ctx ends,
// and setup limits the time to make it.
func (h *siteHost) connectBulk(ctx, setup context.Context, socket string, closed func(error)) (transport.Peer, error) {
	s := h.site
	o := transport.Options{Bulk: true, Path: wire.PathSSH, OnClose: closed, More: h.dialBulk(socket)}
	conn, err := h.forward(setup, socket)
	if err != nil {
		s.log.Debug("the server does not forward to sockets", "error", err)
		return s.connect(ctx, setup, socket, h.bridgeTo(socket), o)
	}
	peer, err := s.deps.Links.Connect(setup, conn, transport.Local, o)
	if err != nil {
		conn.Close()
	}
	return peer, err
}

// dialBulk returns a function that opens a connection to a hub or pilot for one stream of bulk data.
func (h *siteHost) dialBulk(socket string) func(context.Context) (io.ReadWriteCloser, error) {
	s := h.site
	return func(ctx context.Context) (io.ReadWriteCloser, error) {
		conn, err := h.forward(ctx, socket)
		if err == nil {
			return conn, nil
		}

		if h.bridges.Add(1) > maxBridges {
			h.bridges.Add(-1)
			return nil, err
		}

		command, cancel := context.WithCancel(s.owner.life) // the command ends with the connection
		stop := context.AfterFunc(ctx, cancel)
		p, err := h.bridgeTo(socket)(command)
		if err == nil && !stop() {
			p.Close()
			err = ctx.Err()
		}

		release := sync.OnceFunc(func() {
			cancel()
			h.bridges.Add(-1)
		})
		if err != nil {
			release()
			return nil, err
		}
		return &bulkBridge{host.NewBridgeConn(ctx, p, s.status.countBytes), release}, nil
	}
}

// A bulkBridge is a connection through a remote relay command. It counts against the limit maxBridges
// until it is closed.
type bulkBridge struct {
	*host.BridgeConn
	release func()
}

// Close implements io.Closer.
func (b *bulkBridge) Close() error {
	defer b.release()
	return b.BridgeConn.Close()
}
