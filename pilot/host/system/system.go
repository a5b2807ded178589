// Package system is the boundary between a launcher, hub or pilot and the operating system that it runs on.
//
// A node gets its clock, network, processes and signals from one [System], which is normally [Real]. With another
// implementation, the nodes of a whole session can run in one process and in virtual time; see package
// launcher/internal/world. Ordinary files are not part of a System, because they work there as they are.
//
// Features that need a real kernel, such as sandboxes and private networks, call the operating system directly.
package system

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A System is the operating system as one process sees it. Its methods are safe for concurrent use.
type System interface {
	// Now returns the time since an arbitrary origin, including the time during which the machine was suspended.
	Now() mono.Instant
	// Timers returns the clock for the root contexts of the process. It may stand still while the machine is suspended.
	Timers() timing.Clock

	Network
	Processes
	Disk
}

// Network makes the connections of a process. The network of an address is "tcp", or "unix" with a path of any length.
type Network interface {
	// Listen listens on an address. For a Unix socket it behaves like [ListenUnix].
	Listen(network, address string) (net.Listener, error)
	// Dial connects to an address.
	Dial(ctx context.Context, network, address string) (net.Conn, error)
	// AddressToward returns the source address that this host would use to reach another host. It sends no packet
	// to that host.
	AddressToward(ctx context.Context, host string) (netip.Addr, error)
	// Direct returns the network for direct connections between nodes.
	Direct() transport.Network
}

// Processes gives a process its environment and signals, and starts other processes.
type Processes interface {
	// Getenv returns a variable of the process's environment.
	Getenv(name string) string
	// Notify sends the given signals to c until stop is called. From then on the process ignores SIGHUP, so that
	// it outlives its login.
	Notify(c chan<- os.Signal, signals ...os.Signal) (stop func())
	// Run runs a command and waits for it.
	Run(*exec.Cmd) error
	// NewSpawner returns the spawner that starts the workers of a supervisor.
	NewSpawner(*process.Supervisor) (process.Spawner, error)
}

// Disk has the file operations whose effect cannot be seen in the files.
type Disk interface {
	// SyncTrees behaves like [disk.SyncTrees].
	SyncTrees(paths ...string) error
	// CanWatchFiles reports whether a goroutine may wait for the kernel to report changes of files.
	CanWatchFiles() bool
}

// Real is the operating system on which this process runs.
type Real struct{}

// OrReal returns s, or [Real] if s is nil.
func OrReal(s System) System {
	if s == nil {
		return Real{}
	}
	return s
}

// Now implements [System].
func (Real) Now() mono.Instant { return clock.Now() }

// Timers implements [System].
func (Real) Timers() timing.Clock { return timing.Real{} }

// Listen implements [Network].
func (Real) Listen(network, address string) (net.Listener, error) {
	if network != "unix" {
		return net.Listen(network, address)
	}
	l, err := ListenUnix(address)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// Dial implements [Network].
func (Real) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if network != "unix" {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	conn, err := DialUnix(ctx, address)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// AddressToward implements [Network].
func (Real) AddressToward(ctx context.Context, host string) (netip.Addr, error) {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return netip.Addr{}, err
	}
	slices.SortStableFunc(ips, func(a, b netip.Addr) int { return a.Unmap().BitLen() - b.Unmap().BitLen() }) // IPv4 first

	var errs []error
	for _, ip := range ips {
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip.Unmap(), 9)))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		local := conn.LocalAddr().(*net.UDPAddr).AddrPort()
		_ = conn.Close() // ignore the error: nothing was written
		return local.Addr().Unmap(), nil
	}
	return netip.Addr{}, fmt.Errorf("no route from the hub to %s: %w", host, errors.Join(errs...))
}

// Direct implements [Network].
func (Real) Direct() transport.Network { return transport.NewHostNetwork() }

// Getenv implements [Processes].
func (Real) Getenv(name string) string { return os.Getenv(name) }

// Notify implements [Processes].
func (Real) Notify(c chan<- os.Signal, signals ...os.Signal) (stop func()) {
	signal.Ignore(syscall.SIGHUP)
	signal.Notify(c, signals...)
	return func() { signal.Stop(c) }
}

// Run implements [Processes].
func (Real) Run(cmd *exec.Cmd) error { return cmd.Run() }

// NewSpawner implements [Processes].
func (Real) NewSpawner(sup *process.Supervisor) (process.Spawner, error) {
	return process.NewSpawner(sup)
}

// SyncTrees implements [Disk].
func (Real) SyncTrees(paths ...string) error { return disk.SyncTrees(paths...) }

// CanWatchFiles implements [Disk].
func (Real) CanWatchFiles() bool { return true }
