package testbed

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// A Root is a root file system: a minimal Debian with sshd, curl, jq, openssl, procps and iproute2, and a layer of
// further packages. Both parts are built once, by [Cached]. No package starts a daemon.
type Root struct {
	// Release is "bookworm" for Debian 12, "trixie" for Debian 13, or "unstable".
	Release string
	// Packages are installed on top of the minimal system, without the packages that they recommend.
	Packages []string
}

// A Server describes a host that boots from its own [Root], so that middleware need not be installed on the machine.
// The host also has the machine's Java 17 as /usr/local/bin/java.
//
// /proc/sys and /sys are read-only on the host, so no daemon can tune the machine. [Host.InNetwork] can write the
// host's settings in /proc/sys/net. /run, /tmp, /var/tmp, /home and /root start empty.
type Server struct {
	// Name is the host's name: at most 14 lower-case letters and digits. The host is also known as Name.test.
	Name string
	Root Root
	// Mounts maps paths on the host to directories of the machine, which are mounted read-only with all
	// mounts below them.
	Mounts map[string]string
	// Disks are directories that start empty and are stored on the machine's disk, not in the host's overlay.
	// The servers of one call of [Grid.Boot] that list the same path share it. "/home" shares the home directories.
	Disks []string
}

const (
	// firstServer is the number of the first server's address in the client's network. The addresses are those
	// that [Grid.Add] uses, so a grid has either servers or added hosts.
	firstServer = 20
	// domain is the DNS domain of servers.
	domain = ".test"
)

// Boot starts servers in the client's network, and returns their hosts in the same order. They run only sshd, and
// stop when the grid is closed. A grid needs no cluster:
//
//	g := testbed.Clusters(t)
//	root := testbed.Root{Release: "trixie", Packages: []string{"condor"}}
//	hosts := g.Boot(t, testbed.Server{Name: "ap", Root: root}, testbed.Server{Name: "ep", Root: root})
//	for _, h := range hosts {
//		h.Run(t, configuration)
//		h.Daemon(t, "root", "condor_master", "-f")
//	}
//	hosts[0].Await(t, 3*time.Minute, "condor_status | grep ep")
//	hosts[0].Baseline(t)
//
// A function that starts middleware should take the grid as a parameter, so that a test can combine several systems.
//
// Servers, the Plain host and head nodes reach each other. The servers' names resolve on all of these, and in
// [Net.Dial]. Boot adds the servers to [Net.KnownHosts], so call it before that file is copied.
func (g *Grid) Boot(t testing.TB, servers ...Server) []*Host {
	t.Helper()
	var hosts []*Host
	for _, s := range servers {
		h := &Host{Name: s.Name, User: "alice", root: s.Root.layers(t), switches: g.routers[0]}
		h.daemons = func(context.Context) error { return nil } // only alice and bob can have leftovers
		h.disks = s.disks(filepath.Join(g.dir, "disks", servers[0].Name))
		if err := g.bootServer(t.Context(), h); err != nil {
			t.Fatalf("start host %s: %v", h.Name, err)
		}
		h.Run(t, `ln -s "$1/bin/java" /usr/local/bin/java`, javaHome)
		h.Baseline(t)
		hosts = append(hosts, h)
	}
	return hosts
}

// javaHome is the directory of the JDK that [Require] installs. It has links into javaConfig.
const (
	javaHome   = "/usr/lib/jvm/java-17-openjdk-" + runtime.GOARCH
	javaConfig = "/etc/java-17-openjdk"
)

// disks returns all directories that are mounted on the server. Those of s.Disks are below dir.
func (s Server) disks(dir string) []disk {
	disks := []disk{{dir: javaHome, at: javaHome, readOnly: true}, {dir: javaConfig, at: javaConfig, readOnly: true}}
	for _, at := range s.Disks {
		disks = append(disks, disk{dir: filepath.Join(dir, at), at: at})
	}
	for at, from := range s.Mounts {
		disks = append(disks, disk{dir: from, at: at, readOnly: true})
	}
	// A directory must be mounted before those inside it.
	slices.SortFunc(disks, func(a, b disk) int { return strings.Compare(a.at, b.at) })
	return disks
}

// bootFrom gives the cluster's hosts a root file system of their own, and the machine's Java. They must not have started yet.
func (c *Cluster) bootFrom(t testing.TB, r Root) {
	t.Helper()
	layers := r.layers(t)
	for _, h := range c.Hosts() {
		h.root = layers
		h.disks = slices.Concat(h.disks, Server{}.disks(""))
	}
}

// bootServer connects h to the client's network and starts it.
func (g *Grid) bootServer(ctx context.Context, h *Host) (err error) {
	g.booting.Lock()
	defer g.booting.Unlock()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if g.servers == maxAdded {
		return fmt.Errorf("a grid has at most %d servers", maxAdded)
	}
	if slices.ContainsFunc(g.Hosts(), func(other *Host) bool { return other.Name == h.Name }) {
		return errors.New("duplicate host name")
	}
	p := subnet(g.clientPort.addr.Addr()).on(outer, "eth0", h.Name+"s", byte(firstServer+g.servers))
	g.servers++
	h.Addr = p.addr.Addr().String()
	h.ports = []port{p}
	for _, d := range h.disks {
		if d.readOnly {
			continue
		}
		if err := os.MkdirAll(d.dir, 0o755); err != nil {
			return err
		}
	}
	if h.net, err = newNetwork(); err != nil {
		return err
	}
	if err := g.register(h); err != nil {
		return err
	}
	var w wiring
	w.plug(h.net, netip.Addr{}, p)
	if err := w.make(ctx, h.switches); err != nil {
		return err
	}
	return h.boot(ctx, g.reader, g.machine)
}

// register adds a server to the grid, and makes its name and key known to the client and the running hosts.
func (g *Grid) register(h *Host) error {
	others := g.Hosts()
	g.hostsMu.Lock()
	g.hosts = append(g.hosts, h)
	g.hostsMu.Unlock()
	private, public, err := newKey(h.Name)
	if err != nil {
		return err
	}
	g.machine.hostKeys[h.Name] = private
	if err := appendFile(g.KnownHosts, fmt.Sprintf("%s,%s,%s %s", h.Name, h.Name+domain, h.Addr, public)); err != nil {
		return err
	}
	if err := os.WriteFile(g.SSHConfig, g.sshConfig(), 0o600); err != nil {
		return err
	}
	line := fmt.Sprintf("%s %s %s\n", h.Addr, h.Name+domain, h.Name)
	g.machine.hosts = append(g.machine.hosts, line...)
	for _, other := range others {
		if !other.up() {
			continue
		}
		if err := other.inside(func() error { return appendFile("/etc/hosts", line) }); err != nil {
			return err
		}
	}
	return nil
}

func appendFile(name, text string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

var (
	//go:embed debian.sh
	debianScript string
	//go:embed layer.sh
	layerScript string
)

// debian returns the directory of a minimal root file system of a Debian release, with the given packages. It
// has this machine's apt source and proxy settings, and apt's package lists. See [Cached] for the rest.
func debian(t testing.TB, release string, packages ...string) string {
	t.Helper()
	Require(t, "mmdebstrap")
	return filepath.Join(Cached(t, "debian-"+release, debianScript, release, strings.Join(packages, ",")), "root")
}

// layers returns the root's directories in the form of overlayfs's option lowerdir.
func (r Root) layers(t testing.TB) string {
	t.Helper()
	base := debian(t, r.Release, "openssh-server", "openssh-client", "curl", "jq", "openssl", "procps", "iproute2", "hostname", "netbase", "mount")
	if len(r.Packages) == 0 {
		return base
	}
	layer := Cached(t, "layer-"+r.Packages[0], layerScript, append([]string{base}, r.Packages...)...)
	return filepath.Join(layer, "files") + ":" + base
}
