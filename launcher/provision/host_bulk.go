package provision

import (
	"context"
	"io"
	"path"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxDirect is the number of pilots of a host that are given a connection of
// their own for bulk data: servers allow ten conversations over a login.
const maxDirect = 4

// bypassHub connects this node to the pilots of the host once more, past the hub,
// for bulk data: each process less on the way is a copy less. It is an
// improvement only, so what fails is not tried again before the next change.
func (h *siteHost) bypassHub(ctx context.Context) {
	r := h.r
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	r.mu.Lock()
	var sockets []string
	for number := range h.pilots {
		socket := r.pilotSocket(number)
		if h.direct[socket] || len(h.direct) >= maxDirect || !h.bulk {
			continue
		}
		if h.direct == nil {
			h.direct = make(map[string]bool)
		}
		h.direct[socket] = true
		sockets = append(sockets, socket)
	}
	r.mu.Unlock()
	for _, socket := range sockets {
		forget := func(error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(h.direct, socket)
		}
		peer, err := h.connectBulk(r.p.life, ctx, socket, forget)
		if err != nil {
			forget(err)
			r.deps.Log.Info("no connection past the hub", "site", r.site.Name, "socket", socket, "error", err)
			continue
		}
		r.deps.Rerouted(peer.ID)
	}
}

// connectBulk makes a further connection to an agent, for bulk data: the site's own
// server connects to the socket where it is willing to, which spares the
// copies of a bridge, else by a bridge. tctx bounds the making of the
// connection, ctx its life.
func (h *siteHost) connectBulk(ctx, tctx context.Context, socket string, closed func(error)) (transport.Peer, error) {
	r := h.r
	o := transport.Options{Bulk: true, Path: wire.PathSSH, OnClose: closed, More: h.dialBulk(socket)}
	conn, err := h.Gat.Forward(tctx, "unix", path.Join(h.SessionDir(r.cfg.Session), socket))
	if err != nil {
		r.deps.Log.Debug("not forwarded to a socket", "site", r.site.Name, "error", err)
		return h.bridge(ctx, tctx, socket, o)
	}
	peer, err := r.deps.Links.Connect(tctx, host.Counted(conn, r.moved), transport.Local, o)
	if err != nil {
		conn.Close()
	}
	return peer, err
}

// maxBridges is how many bulk streams to one host may have a bridge of their own
// at a time, where the server does not connect to sockets: each takes one of the
// conversations that it allows.
const maxBridges = 2

// dialBulk returns a function that opens a connection to an agent for one bulk stream.
func (h *siteHost) dialBulk(socket string) func(context.Context) (io.ReadWriteCloser, error) {
	r := h.r
	return func(ctx context.Context) (io.ReadWriteCloser, error) {
		address := path.Join(h.SessionDir(r.cfg.Session), socket)
		conn, err := h.Gat.Forward(ctx, "unix", address)
		if err == nil {
			return host.Counted(conn, r.moved), nil
		}
		if h.bridges.Add(1) > maxBridges {
			h.bridges.Add(-1)
			return nil, err
		}
		// The command outlives this call: it ends with the connection.
		cctx, cancel := context.WithCancel(r.p.life)
		stop := context.AfterFunc(ctx, cancel)
		p, err := h.Gat.Run(cctx, gat.Command{Argv: []string{h.Binary, "attach", address}})
		if err == nil && !stop() {
			p.Close()
			err = ctx.Err()
		}
		done := sync.OnceFunc(func() { cancel(); h.bridges.Add(-1) })
		if err != nil {
			done()
			return nil, err
		}
		return &extraBridge{host.NewBridgeConn(p, r.moved), done}, nil
	}
}

// extraBridge is a bridge that is counted.
type extraBridge struct {
	*host.BridgeConn
	done func()
}

// Close implements io.Closer.
func (b *extraBridge) Close() error {
	defer b.done()
	return b.BridgeConn.Close()
}
