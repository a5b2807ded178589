package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// A driver is a mechanism that intercepts the network traffic of a worker's programs.
type driver struct {
	name string
	// confines is set if programs cannot bypass the driver.
	confines bool
	// open prepares the driver for a job with size workers. Its resources are freed when ctx ends.
	open func(ctx context.Context, size int) (attachFunc, error)
}

type attachFunc func(ctx context.Context, rank int, r sock.Router) (attachment, error)

// An attachment connects one worker to the mechanism that intercepts its network traffic. Packages seccomp
// and netns document the methods.
type attachment interface {
	Entry() enter.Spec
	Dial(ctx context.Context, from netip.AddrPort, port uint16) (net.Conn, error)
	DialOwn(ctx context.Context, port uint16) (net.Conn, error)
	Deliver(from netip.AddrPort, port uint16, data []byte)
	Divert(port uint16) error
	Close()
}

// tryTimeout is the timeout for testing one mechanism for intercepting traffic. A test normally takes
// milliseconds.
const tryTimeout = 20 * time.Second

// try returns the name of the traffic interception mechanism (driver) that works on this host, or an error
// if none does. The first call tests the drivers with a real process and a real connection.
func (n *Node) try() (string, error) {
	driver, err := n.chosen()
	return driver.name, err
}

// StartProbe starts to test in the background whether this host supports private networks. The returned
// function waits for the test. It returns "" on success, and otherwise the reason for the failure.
func (n *Node) StartProbe() (wait func() string) {
	go n.try() //nolint:errcheck // the result is cached, and wait returns it
	return func() string {
		if _, err := n.try(); err != nil {
			return err.Error()
		}
		return ""
	}
}

// Allowed tests whether this host supports private networks, and returns the result as text for the user.
func Allowed() string {
	name, err := New(nil, slog.New(slog.DiscardHandler)).try()
	if err != nil {
		return "private networks are not supported: " + err.Error()
	}
	return "private networks are supported, using " + name
}

func (n *Node) choose(drivers []driver) (driver, error) {
	var reasons []string
	for _, w := range drivers {
		err := w.try()
		if err == nil {
			return w, nil
		}
		reasons = append(reasons, w.name+": "+strings.Join(strings.Fields(err.Error()), " "))
		n.log.Info("network driver does not work on this host", "driver", w.name, "error", err)
	}
	return driver{}, errors.New(cmp.Or(strings.Join(reasons, "; "), "private networks need Linux on amd64 or arm64, but this host runs "+runtime.GOOS+"/"+runtime.GOARCH))
}

func (d driver) try() error {
	ctx, cancel := context.WithTimeout(context.Background(), tryTimeout)
	defer cancel()
	attach, err := d.open(ctx, 2)
	if err != nil {
		return err
	}
	a, err := attach(ctx, 0, greeter{})
	if err != nil {
		return err
	}
	defer a.Close()
	entry := a.Entry()
	return entry.Try(ctx, entry.Program(), Command, "trial")
}

// A greeter is the [sock.Router] used to test whether traffic can be intercepted on this host. It sends
// one byte on each connection.
type greeter struct{}

func (greeter) Send(uint16, netip.AddrPort, []byte) {}

func (greeter) ListensOnDemand() bool { return false }

func (greeter) Connect(_ uint16, _ netip.AddrPort, p sock.Pending) {
	defer p.Done()
	if c, err := p.Accept(); err == nil {
		_, _ = c.Write([]byte{1})
		c.Close()
	}
}

// trial is the main function of the process that tests whether a worker's traffic can be intercepted on
// this host.
func trial() error {
	if name, _ := os.Hostname(); name != roster.Name(0) {
		return errors.New("the pilot cannot write to the memory of a worker")
	}
	if _, err := net.InterfaceAddrs(); err != nil {
		return err
	}
	c, err := net.DialTimeout("tcp4", netip.AddrPortFrom(roster.Addr(1), 1).String(), tryTimeout/2)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = io.ReadFull(c, make([]byte, 1))
	return err
}

// Command is the first argument with which the pilot's program calls [Main].
const Command = "network"

// Main is the main function of the processes that this package starts. Without arguments it prints the
// result of [Allowed].
func Main(args []string) (status int) {
	var err error
	switch {
	case len(args) == 0:
		fmt.Println(Allowed())
	case args[0] == "trial":
		err = trial()
	default:
		err = driverMain(args)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, enter.ErrorPrefix+err.Error())
		return 127
	}
	return 0
}
