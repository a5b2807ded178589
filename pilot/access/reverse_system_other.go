//go:build !linux

package access

import (
	"context"
	"errors"
	"net"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file has stubs for systems other than Linux. There, workers run only on the user's own machine, so
// no ports need to be forwarded for --share.

// Localhost names this machine's loopback interface. It does not use the host name, which may change during a job.
func Localhost() string { return "launcher" }

// FromOwnUser returns true, because this system does not report the owner of a connection.
func FromOwnUser(net.Conn) bool { return true }

// SeenListening returns false, because this system has no table of sockets.
func SeenListening(uint16) bool { return false }

type heldPort struct{}

func hold(context.Context, wire.NodeID, uint16, func()) (*heldPort, error) {
	return nil, errors.New("shared ports are supported only on Linux hosts")
}

func (*heldPort) announce()                             {}
func (*heldPort) listen(context.Context) []net.Listener { return nil }
func (*heldPort) close()                                {}
