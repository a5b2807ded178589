//go:build linux

package daemon

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// No process of a job reaches a listener at any address of the guest's host.
func TestGuestHidesHostsNetwork(t *testing.T) {
	t.Parallel()
	v := newVictim(t)
	tcp, err := net.ListenTCP("tcp", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	udp, err := net.ListenUDP("udp", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	attack := "exec 2>/dev/null; "
	for _, a := range addresses {
		ip := a.(*net.IPNet).IP
		attack += fmt.Sprintf("echo attack >/dev/udp/%s/%d; ", ip, udp.LocalAddr().(*net.UDPAddr).Port)
		attack += fmt.Sprintf("echo attack >/dev/tcp/%s/%d; ", ip, tcp.Addr().(*net.TCPAddr).Port)
	}
	for _, network := range []wire.Network{"", wire.NetworkJob} {
		j := script("")
		j.Program.Network = network
		j.Program.Argv = []string{"/bin/bash", "-c", attack + "echo done"}
		v.addLayer(j, "", install.Recipe{Steps: []install.Step{{Argv: []string{"bash", "-c", attack + "true", string(network)}}}}, map[string]string{})
		j.Program.Packages[0].Hook = []string{"/bin/bash", "-c", attack + "true"}
		v.succeeds("network "+string(network), j)
	}
	deadline := time.Now().Add(100 * time.Millisecond)
	if err := errors.Join(tcp.SetDeadline(deadline), udp.SetDeadline(deadline.Add(100*time.Millisecond))); err != nil {
		t.Fatal(err)
	}
	isAttack := func(r io.Reader) bool { // other tests may send to a port that was theirs
		text := make([]byte, 16)
		n, _ := r.Read(text)
		return string(text[:n]) == "attack\n"
	}
	if c, err := tcp.Accept(); err == nil {
		defer c.Close()
		if c.SetDeadline(time.Now().Add(time.Second)) == nil && isAttack(c) {
			t.Errorf("a job has connected to %v", c.LocalAddr())
		}
	}
	if isAttack(udp) {
		t.Error("a job has sent a datagram to the host")
	}

	// Through a socket of the host's network namespace, a program can list the host's addresses and take the name
	// of an abstract socket. The file /proc/net/unix lists the sockets of the program's own namespace.
	j := script(`grep -qw "$(stat -Lc %i /proc/$$/fd/0)" /proc/net/unix && echo done`)
	j.Program.Channel = true
	v.succeeds("the namespace of a channel", j)
}

// The files in /proc that belong to no namespace show nothing of the owner.
func TestGuestHidesHostsProc(t *testing.T) {
	t.Parallel()
	v := newVictim(t)
	if key, err := unix.AddKey("user", ownersSecret, []byte{0}, unix.KEY_SPEC_PROCESS_KEYRING); err == nil { // a container may forbid keys
		defer unix.KeyctlInt(unix.KEYCTL_INVALIDATE, key, 0, 0, 0)
	}
	const list = "cat /proc/keys /proc/cmdline /proc/interrupts /proc/bus/input/*; ls /proc/fs; ls /dev/kvm /dev/fuse"
	text := fmt.Sprintf("exec 2>/dev/null; %s; (: </dev/tty) && echo terminal; echo done", list)
	if output, refusal := v.run(script(text)); output != "done\n" {
		t.Errorf("got the output %q and the refusal %q, want only done", output, refusal)
	}
}

// The traffic between the workers of two guests counts against their bandwidth.
func TestGuestLimitsJobNetwork(t *testing.T) {
	t.Parallel()
	requireFullSandbox(t)
	if _, err := os.Stat("/usr/bin/perl"); err != nil {
		t.Skip("the workers need Perl")
	}
	const size = 2_000_000
	v := &victim{world: newWorld(t), bandwidth: size / 2}
	v.signer.AdmitGuests(&v.guests)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go v.ep.Serve(t.Context(), l, transport.Public)
	v.startGuest(l.Addr().String(), 1)
	v.startGuest(l.Addr().String(), 1)
	j := script(fmt.Sprintf(`exec perl -MIO::Socket::INET -e '
		if ($ENV{RANK}) {
			select(undef, undef, undef, 0.05) until $c = IO::Socket::INET->new("$ENV{MASTER_ADDR}:7000");
			print $c length(join("", <$c>));
		} else {
			$c = IO::Socket::INET->new(LocalPort => 7000, Listen => 1)->accept;
			$data = qx(head -c %d /dev/urandom);
			$began = qx(date +%%s%%N);
			print $c $data;
			shutdown($c, 1);
			print scalar(<$c>), " ", qx(date +%%s%%N) - $began;
		}'`, size))
	j.Want = 2
	j.Program.Network = wire.NetworkJob
	output, refusal := v.run(j)
	var received int
	var took time.Duration
	if _, err := fmt.Sscan(output, &received, &took); err != nil || received != size || took < time.Second {
		t.Errorf("got the output %q and the refusal %q, want %d bytes after about 2e9 ns", output, refusal, size)
	}
}
