//go:build !linux

package access

import (
	"context"
	"errors"
	"net"
	"os"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Only home runs on other systems, and no port is opened there.

// Localhost names this machine's loopback interface.
func Localhost() string {
	name, _ := os.Hostname()
	return name
}

// FromOwnUser says yes: this system does not tell who has made a connection.
func FromOwnUser(net.Conn) bool { return true }

// SeenListening says no: this system has no table of sockets.
func SeenListening(uint16) bool { return false }

type heldPort struct{}

func hold(context.Context, wire.NodeID, uint16, func()) (*heldPort, error) {
	return nil, errors.New("a host needs Linux for that")
}

func (*heldPort) announce()                             {}
func (*heldPort) listen(context.Context) []net.Listener { return nil }
func (*heldPort) close()                                {}
