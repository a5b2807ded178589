package testbed

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// A SystemdHost is a host that boots its own root file system, with systemd as process 1. It has only the
// users and daemons of that file system. Its methods are safe for concurrent use.
//
// Its services cannot load modules, set the clock, create device nodes, or change the machine's kernel settings.
// They see none of the machine's disks. Programs that [Host.Exec] starts have all of root's capabilities,
// and are outside of systemd's control groups.
type SystemdHost struct {
	*Host

	keeper  *exec.Cmd // removes the host's control group
	console lockedBuffer
	stopped chan struct{} // closed when the host has stopped and its console output is complete
}

// DHCPPackage is the Debian package that [Grid.BootSystemd] needs. Pass it to [Require] before the grid
// starts.
const DHCPPackage = "dnsmasq-base"

// BootSystemd starts a host on overlayfs on the directory root, and returns without waiting for the boot.
// The shell script setup runs on the host before systemd does. The host has one interface, eth0, in the
// client's network. It must get its address by DHCP from the grid's Plain host, which is also its default
// gateway and name server.
//
// BootSystemd may be called once for each grid. It closes the grid when the test ends.
func (g *Grid) BootSystemd(t testing.TB, root, setup string) *SystemdHost {
	t.Helper()
	p := subnet(g.clientPort.addr.Addr()).on(outer, "eth0", "systemd0", 9)
	s := &SystemdHost{stopped: make(chan struct{})}
	s.Host = &Host{Name: "systemd", Addr: p.addr.Addr().String(), ports: []port{p}, switches: g.routers[0]}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("console:\n%s", s.Console())
		}
		err := errors.Join(g.Close(), s.release())
		if s.keeper != nil {
			err = errors.Join(err, s.keeper.Wait())
		}
		if err != nil {
			t.Errorf("stop the systemd host: %v", err)
		}
	})
	if err := s.connect(t.Context(), g.Plain); err != nil {
		t.Fatalf("connect the systemd host: %v", err)
	}
	if err := s.start(g, root, setup); err != nil {
		t.Fatalf("start the systemd host: %v", err)
	}
	return s
}

// connect creates the host's network, and starts a DHCP and DNS server on router. No name resolves.
func (s *SystemdHost) connect(ctx context.Context, router *Host) (err error) {
	if s.net, err = newNetwork(); err != nil {
		return err
	}
	var w wiring
	w.plug(s.net, netip.Addr{}, s.ports...)
	if err := w.make(ctx, s.switches); err != nil {
		return err
	}
	if err := ip(ctx, s.net, "address flush dev eth0\nlink set eth0 down\n"); err != nil {
		return err
	}
	// A boot uses several DHCP clients, each with its own client ID. All must get the same address.
	_, err = router.Exec(ctx, "dnsmasq", "--conf-file=/dev/null", "--no-resolv", "--address=/#/", "--no-ping",
		"--leasefile-ro", "--dhcp-ignore-clid", "--dhcp-range="+s.Addr+","+s.Addr)
	return err
}

// Console returns all that the host has written to /dev/console so far.
func (s *SystemdHost) Console() string {
	return strings.ReplaceAll(s.console.String(), "\r", "")
}

// Stopped returns a channel that is closed when the host has stopped and [SystemdHost.Console] is complete.
func (s *SystemdHost) Stopped() <-chan struct{} { return s.stopped }

// PoweredOff reports whether the host has stopped because it asked the kernel to power off or halt. In a
// PID namespace, the kernel then kills process 1 and reports the signal as SIGINT.
func (s *SystemdHost) PoweredOff() bool {
	select {
	case <-s.stopped:
		status, ok := s.run.Load().init.ProcessState.Sys().(syscall.WaitStatus)
		return ok && status.Signal() == os.Interrupt
	default:
		return false
	}
}

// lockedBuffer is a text buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
