package testbed

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat"
)

const (
	startTimeout = 60 * time.Second // timeout to start a network, even on a busy machine
	closeTimeout = 20 * time.Second // timeout to close a network
)

// Net is the part that all kinds of network share: hosts, and a client with the keys to log in to them.
// Its methods are safe for concurrent use.
type Net struct {
	// Key is the path of the user's private key: ed25519, not encrypted, 0600.
	// All users of all hosts accept it.
	Key string
	// KnownHosts is the path of a known_hosts file that lists every host by name, and also by address if
	// that address is unique.
	KnownHosts string
	// SSHConfig is the path of a configuration file for ssh -F. It lists every host by name, with
	// ProxyJump for inner hosts.
	SSHConfig string

	dir      string
	hostsMu  sync.Mutex // guards hosts after the network has started
	hosts    []*Host
	lifeline *os.File   // write end of a pipe; closing it stops the network
	reader   *os.File   // read end of that pipe, which each starting host inherits
	client   *os.File   // network namespace
	routers  []*os.File // network namespaces with bridges
	cleanup  *exec.Cmd
	close    func() error
}

// newNet returns a Net with its file names set. It creates nothing.
func newNet() *Net {
	n := &Net{dir: filepath.Join(os.TempDir(), "zorilla-testbed-"+rand.Text())}
	n.close = sync.OnceValue(n.shutdown)
	n.Key = filepath.Join(n.dir, "id_ed25519")
	n.KnownHosts = filepath.Join(n.dir, "known_hosts")
	n.SSHConfig = filepath.Join(n.dir, "ssh_config")
	return n
}

// Hosts returns all hosts. Those that the client can reach directly come first, except for those of [Grid.Boot].
func (n *Net) Hosts() []*Host {
	n.hostsMu.Lock()
	defer n.hostsMu.Unlock()
	return slices.Clone(n.hosts)
}

// make creates unconnected namespaces for the client, the hosts and the given number of routers, and
// starts the cleanup process. After that, nothing is left behind if this process is killed.
func (n *Net) make(routers int) (err error) {
	if n.reader, n.lifeline, err = os.Pipe(); err != nil {
		return err
	}
	into := func(ns **os.File) func() error {
		return func() (err error) {
			*ns, err = newNetwork()
			return err
		}
	}
	n.routers = make([]*os.File, routers)
	var g errgroup.Group
	g.Go(into(&n.client))
	for i := range n.routers {
		g.Go(into(&n.routers[i]))
	}
	for _, h := range n.hosts {
		g.Go(into(&h.net))
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return n.startCleanup()
}

// boot starts all hosts.
func (n *Net) boot(ctx context.Context, m *machine) error {
	var g errgroup.Group
	g.SetLimit(16) // more would starve this process, which must read the hosts' output in time
	for _, h := range n.hosts {
		g.Go(func() error {
			if err := h.boot(ctx, n.reader, m); err != nil {
				return fmt.Errorf("start host %s: %w", h.Name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// startForTest starts a network for one test and closes it when the test ends.
func startForTest[N interface {
	io.Closer
	logSSHD(t testing.TB)
}](t testing.TB, start func(context.Context) (N, error)) N {
	t.Helper()
	Require(t)
	n, err := start(t.Context())
	if err != nil {
		t.Fatalf("start testbed: %v", err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			n.logSSHD(t)
		}
		if err := n.Close(); err != nil {
			t.Errorf("close testbed: %v", err)
		}
	})
	return n
}

// cleanupScript is the cleanup process. It waits until the lifeline pipe on its standard input is closed.
// It then kills the processes in its own network namespace, which is the client's, and the nsenter
// processes that are about to enter it. Finally it removes the network's directory. It searches for
// nsenter processes first, so that it does not miss one that enters the namespace between the two
// searches.
const cleanupScript = `cat >/dev/null
path=/proc/$$/ns/net
net=$(stat -Lc %i "$path")
ours() {
	[ "$1" != $$ ] && { grep -qsF -e "--net=$path" "/proc/$1/cmdline" ||
		[ "$(stat -Lc %i "/proc/$1/ns/net" 2>/dev/null)" = "$net" ]; }
}
for round in 1 2 3 4 5 6 7 8 9 10; do
	found=
	for pid in $(
		grep -lsF -e "--net=$path" /proc/[0-9]*/cmdline | sed 's:^/proc/\([0-9]*\)/.*:\1:'
		stat -Lc '%i %n' /proc/[0-9]*/ns/net 2>/dev/null | sed -n "s:^$net /proc/\([0-9]*\)/.*:\1:p"
	); do
		ours "$pid" && kill -KILL "$pid" && found=yes
	done
	[ "$found" ] || break
done
rm -rf -- "$1"`

func (n *Net) startCleanup() error {
	cmd := exec.Command("/bin/sh", "-c", cleanupScript, "zorilla-testbed-keeper", n.dir)
	cmd.Dir = "/"
	cmd.Stdin = n.reader
	// The cleanup process must survive signals to the test's process group.
	ownSession(cmd)
	if err := inNetwork(n.client, cmd.Start); err != nil {
		return fmt.Errorf("start the cleanup process: %w", err)
	}
	n.cleanup = cmd
	return nil
}

// Close stops all hosts and all programs in the client's namespace, and removes the network's files. If it
// returns nil, nothing is left behind. Later calls return the same result. Calling Close is optional,
// because a network never outlives its process.
func (n *Net) Close() error { return n.close() }

func (n *Net) shutdown() error {
	var errs []error
	if n.lifeline != nil {
		n.lifeline.Close()
		n.reader.Close()
	}
	ended := make(chan error, 1)
	go func() {
		var errs []error
		for _, h := range n.Hosts() {
			if err := h.release(); err != nil {
				errs = append(errs, err)
			}
		}
		if n.cleanup != nil {
			if err := n.cleanup.Wait(); err != nil {
				errs = append(errs, fmt.Errorf("cleanup process: %w", err))
			}
		}
		ended <- errors.Join(errs...)
	}()
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case err := <-ended:
		errs = append(errs, err)
	case <-timeout.C:
		errs = append(errs, fmt.Errorf("hosts are still running after %v", closeTimeout))
	}
	for _, ns := range append(n.routers, n.client) {
		if ns != nil {
			ns.Close()
		}
	}
	return errors.Join(errs...)
}

// Names maps the names of all hosts to their addresses.
func (n *Net) Names() map[string]string {
	names := make(map[string]string)
	for _, h := range n.Hosts() {
		names[h.Name] = h.Addr
		if h.root != "" {
			names[h.Name+domain] = h.Addr
		}
	}
	return names
}

// Dial connects from the client to an address in the network. The address may use a host's name. Any
// goroutine may use the connection.
func (n *Net) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	host = cmp.Or(n.Names()[host], host)
	if net.ParseIP(host) == nil {
		return nil, fmt.Errorf("dial %s: neither an address nor a host of this network", addr)
	}
	var conn net.Conn
	err = inNetwork(n.client, func() error {
		// An IP address needs no resolver, so the socket is created on this thread.
		var err error
		conn, err = (&net.Dialer{}).DialContext(ctx, network, net.JoinHostPort(host, port))
		return err
	})
	return conn, err
}

// Listen is [net.Listen] in the client's network namespace. The address must not contain a host name.
func (n *Net) Listen(network, addr string) (l net.Listener, err error) {
	err = inNetwork(n.client, func() error {
		l, err = net.Listen(network, addr)
		return err
	})
	return l, err
}

// AddressFor returns the address at which a host that the client can reach sees the client.
func (n *Net) AddressFor(t testing.TB, h *Host) string {
	t.Helper()
	conn, err := n.Dial(t.Context(), "udp", net.JoinHostPort(h.Addr, "9"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).IP.String()
}

// Command returns a command that runs argv in the client's network namespace, with the machine's files,
// users and processes. It has the test's environment unless the caller sets cmd.Env. Host names do not
// resolve, except in OpenSSH with -F and [Net.SSHConfig]. The command is killed when the network is
// closed.
func (n *Net) Command(ctx context.Context, argv ...string) *exec.Cmd {
	// The cleanup process recognizes its own namespace path in the arguments of nsenter.
	args := append([]string{fmt.Sprintf("--net=/proc/%d/ns/net", n.cleanup.Process.Pid), "--"}, argv...)
	cmd := exec.CommandContext(ctx, "nsenter", args...)
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

// descriptorPath returns a path by which other processes can open a file of this process.
func descriptorPath(file *os.File) string {
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), file.Fd())
}

// NoLeftovers fails the test if there are leftovers on any running host; see
// [Host.NoLeftovers].
func (n *Net) NoLeftovers(t testing.TB) {
	t.Helper()
	for _, h := range n.Hosts() {
		if h.up() {
			h.NoLeftovers(t)
		}
	}
}

// logSSHD writes the last 4 KiB of each host's sshd log to the test's log.
func (n *Net) logSSHD(t testing.TB) {
	const most = 4096
	for _, h := range n.Hosts() {
		log, err := h.readFile(sshdLog)
		if err != nil {
			t.Logf("sshd on %s: no log: %v", h.Name, err)
			continue
		}
		t.Logf("sshd on %s:\n%s", h.Name, log[max(0, len(log)-most):])
	}
}

var _ io.Closer = (*Net)(nil)

// Target returns a target that logs in from the client to a host as that host's user. Its Home contains
// the key and known_hosts, and is removed when the test ends.
func (n *Net) Target(t testing.TB, scheme string, h *Host) gat.Target {
	t.Helper()
	home := t.TempDir()
	n.InstallKeys(t, home)
	return gat.Target{
		Site: h.Name,
		URL:  &url.URL{Scheme: scheme, User: url.User(h.User), Host: h.Addr},
		Dial: n.Dial,
		Home: home,
	}
}

// InstallKeys copies the network's key and known_hosts file to home/.ssh.
func (n *Net) InstallKeys(t testing.TB, home string) {
	t.Helper()
	dir := filepath.Join(home, ".ssh")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, from := range map[string]string{"id_ed25519": n.Key, "known_hosts": n.KnownHosts} {
		data, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
