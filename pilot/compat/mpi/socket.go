package mpi

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Listener accepts the connections from zorilla-rsh to the pilot of worker 0.
type Listener struct {
	net.Listener
	token string // the first bytes of each TCP connection; empty for a Unix socket
}

// Listen creates a Unix socket in dir, which is the directory of [Plan.Install].
//
// If tcp is set, it uses a port of localhost instead, and writes the address and a token to a private file in dir. That
// is for sandboxes without namespaces, where the permission to use one Unix socket would apply to all of the host's.
func Listen(dir string, tcp bool) (*Listener, error) {
	if !tcp {
		listener, err := system.ListenUnix(filepath.Join(dir, SocketName))
		return &Listener{Listener: listener}, err
	}
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	token := rand.Text()
	if err := disk.WriteSmallFile(dir, addressName, []byte(listener.Addr().String()+" "+token)); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return &Listener{listener, token}, nil
}

// Serve calls handle concurrently for each connection that comes from the job, until the listener is closed.
func (l *Listener) Serve(handle func(net.Conn)) {
	access.Serve(l, wire.MaxSlots, func(c net.Conn) {
		token := make([]byte, len(l.token))
		_ = c.SetReadDeadline(time.Now().Add(access.RequestTimeout)) // fails only if the read fails too
		if _, err := io.ReadFull(c, token); err != nil || subtle.ConstantTimeCompare(token, []byte(l.token)) != 1 {
			return
		}
		_ = c.SetReadDeadline(time.Time{})
		handle(c)
	})
}

// dial connects to the [Listener] of dir.
func dial(ctx context.Context, dir string) (net.Conn, error) {
	text, err := disk.ReadSmallFile(dir, addressName)
	if err != nil {
		return system.DialUnix(ctx, filepath.Join(dir, SocketName))
	}
	address, token, _ := strings.Cut(string(text), " ")
	dialer := net.Dialer{Timeout: access.RequestTimeout}
	conn, err := dialer.DialContext(ctx, "tcp4", address)
	if err != nil {
		return nil, err
	}
	if _, err := io.WriteString(conn, token); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}
