package testbed

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// maxClusters is the number of clusters that fit in a [subnet] together with the client.
const maxClusters = int(segments)

// Grid is a running [Net] of clusters, each with the real daemons of a scheduler. The client can log in to
// each cluster's head node. Compute nodes can reach only their head node and each other.
//
//	client ─┬─ plain
//	        ├─ tulip ───┬─ tulip1
//	        │  (head)   ├─ tulip2 …
//	        └─ poppy ───┬─ poppy1 …
type Grid struct {
	*Net
	// Plain is a host without a scheduler, for comparison.
	Plain *Host
	// Clusters are in the order of their specs.
	Clusters []*Cluster

	clientPort port
	machine    *machine

	booting sync.Mutex // held while a [Server] starts
	servers int        // number of servers
}

// Cluster is one of the clusters of a [Grid]. Its methods are safe for concurrent use.
type Cluster struct {
	*Net
	Spec  Spec
	Head  *Host
	Nodes []*Host

	grid   *Grid
	system system
}

// system is the scheduler-specific part of a cluster.
type system interface {
	// packages returns the Debian packages that contain the daemons.
	packages() []string
	// disks returns the directories of the head node that survive a reboot.
	disks() []string
	// shares returns the directories that survive a reboot and that all hosts share.
	shares() []string
	// prepare creates the data that all hosts need. It is called before any host starts.
	prepare() error
	// files returns the configuration files of a host.
	files(h *Host) []hostFile
	// start starts a host's daemons. The controller may not be running yet.
	start(ctx context.Context, h *Host) error
	// ready reports whether every node accepts jobs.
	ready(ctx context.Context) (bool, error)
	// controller starts or stops the controller on the head node.
	controller(ctx context.Context, run bool) error
	// jobs returns one line for each job in the queue, starting with the job's ID.
	jobs(ctx context.Context) ([]string, error)
	// fill submits jobs as bob that occupy the whole cluster with a shell command. It returns how many
	// copies of the command run on each node.
	fill(ctx context.Context, command string) (int, error)
	// remove cancels all jobs of a user.
	remove(ctx context.Context, user string) error
	// logs returns the paths of the daemons' logs on a host.
	logs(h *Host) []string
}

// Clusters starts a grid and closes it when the test ends. It skips or fails the test as [Require] does,
// and also requires the schedulers' packages. Starting takes a few seconds, so tests that can share a
// cluster should use [SharedCluster].
func Clusters(t testing.TB, specs ...Spec) *Grid {
	t.Helper()
	g, err := newGrid(specs)
	if err != nil {
		t.Fatalf("start testbed: %v", err)
	}
	requirePBS(t, specs...)
	g.requireCondor(t)
	require(t, g.packages()...)
	g.requireOAR(t)
	g.requireSlurm(t)
	return startForTest(t, func(ctx context.Context) (*Grid, error) { return g, g.start(ctx) })
}

// newGrid defines the hosts and networks of a grid, without starting anything.
func newGrid(specs []Spec) (*Grid, error) {
	if len(specs) > maxClusters {
		return nil, fmt.Errorf("%d clusters requested, and the limit is %d", len(specs), maxClusters)
	}
	g := &Grid{Net: newNet()}
	s := newSubnet()
	g.clientPort = s.on(outer, "eth0", "client0", 1)
	g.Plain = &Host{Name: "plain", User: "alice", ports: []port{s.on(outer, "eth0", "plain0", 2)}}
	g.Plain.Addr = g.Plain.ports[0].addr.Addr().String()
	g.hosts = []*Host{g.Plain}
	names := []string{g.Plain.Name, "client"}
	for i, spec := range specs {
		if err := spec.check(); err != nil {
			return nil, fmt.Errorf("cluster %q: %w", spec.Name, err)
		}
		if slices.Contains(names, spec.Name) {
			return nil, fmt.Errorf("duplicate host name %s", spec.Name)
		}
		names = append(names, spec.Name)
		c := &Cluster{Net: g.Net, Spec: spec, grid: g}
		c.layOut(s, i)
		g.Clusters = append(g.Clusters, c)
		g.hosts = append(g.hosts, c.Head)
	}
	for _, c := range g.Clusters {
		g.hosts = append(g.hosts, c.Nodes...)
	}
	return g, nil
}

// layOut defines the hosts and network ports of the cluster with the given index.
func (c *Cluster) layOut(s subnet, number int) {
	in := segment(number + 1)
	add := func(name string, ports ...port) *Host {
		return &Host{Name: name, User: "alice", Addr: ports[0].addr.Addr().String(), ports: ports}
	}
	name := c.Spec.Name
	c.Head = add(name, s.on(outer, "eth0", name+"o", byte(10+number)), s.on(in, "eth1", name+"i", 1))
	c.Head.InnerAddr = c.Head.ports[1].addr.Addr().String()
	for i := range c.Spec.Nodes {
		node := fmt.Sprintf("%s%d", name, i+1)
		h := add(node, s.on(in, "eth0", node+"n", byte(11+i)))
		h.jump = c.Head
		c.Nodes = append(c.Nodes, h)
	}
	c.configureHosts()
}

// configureHosts assigns the scheduler's files, disks and daemons to the hosts.
func (c *Cluster) configureHosts() {
	switch c.Spec.System {
	case Slurm:
		c.system = &slurm{Cluster: c}
	case OAR:
		c.system = &oar{Cluster: c}
	case SGE:
		c.system = &sge{Cluster: c}
	case PBS:
		c.system = &pbs{Cluster: c}
	case Condor:
		c.system = &condor{Cluster: c}
	}
	for _, h := range c.Hosts() {
		h.files = func() []hostFile {
			return append(c.system.files(h), hostFile{path: "/etc/hosts", content: c.hostsFile(), mode: 0o644})
		}
		h.daemons = func(ctx context.Context) error { return c.system.start(ctx, h) }
		h.disks = []disk{{dir: filepath.Join(c.dir, "disks", h.Name, "home"), at: "/home"}}
		if c.Spec.SharedHome {
			h.disks = []disk{{dir: filepath.Join(c.dir, "disks", c.Spec.Name, "homes"), at: "/home", shared: true}}
		}
		if c.Spec.Shared != "" {
			h.disks = slices.DeleteFunc(h.disks, func(d disk) bool { return d.at == c.Spec.Shared })
			h.disks = append(h.disks, disk{dir: filepath.Join(c.dir, "disks", c.Spec.Name, "shared"), at: c.Spec.Shared, shared: true})
		}
		if c.Spec.PrivateTmp {
			h.disks = append(h.disks, c.tmpDisk(h))
		}
		for _, at := range c.system.shares() {
			h.disks = append(h.disks, disk{dir: filepath.Join(c.dir, "disks", c.Spec.Name, path.Base(at)), at: at})
		}
	}
	for _, at := range c.system.disks() {
		c.Head.disks = append(c.Head.disks, disk{dir: filepath.Join(c.dir, "disks", c.Spec.Name, path.Base(at)), at: at})
	}
}

// tmpDisk returns the disk for the head node's /tmp, or for the private directories of a compute node's jobs.
func (c *Cluster) tmpDisk(h *Host) disk {
	d := disk{dir: filepath.Join(c.dir, "disks", h.Name, "tmp"), at: slurmJobTmp}
	if h == c.Head {
		d.at = "/tmp"
	}
	return d
}

// SharedDir returns a directory that the head node and the compute nodes share and that alice can write
// to. It returns "" if there is none.
func (c *Cluster) SharedDir() string {
	if c.Spec.Shared == "/home" {
		return "/home/alice"
	}
	return c.Spec.Shared
}

// Hosts returns the cluster's hosts, starting with the head node.
func (c *Cluster) Hosts() []*Host { return append([]*Host{c.Head}, c.Nodes...) }

// hostsFile returns the cluster's /etc/hosts, in which every name resolves to an inner address.
func (c *Cluster) hostsFile() []byte {
	var b strings.Builder
	b.WriteString("127.0.0.1 localhost\n")
	for _, h := range c.Hosts() {
		fmt.Fprintf(&b, "%s %s\n", h.innerAddr(), h.Name)
	}
	return []byte(b.String())
}

// innerAddr returns the host's address in its innermost network.
func (h *Host) innerAddr() netip.Addr { return h.ports[len(h.ports)-1].addr.Addr() }

func (g *Grid) packages() []string {
	var all []string
	for _, c := range g.Clusters {
		all = append(all, c.system.packages()...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// start starts the hosts and then the daemons.
func (g *Grid) start(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	defer func() {
		if err != nil {
			err = errors.Join(err, g.Close())
		}
	}()
	if err := g.make(1); err != nil {
		return err
	}
	if g.machine, err = g.makeFiles(); err != nil {
		return err
	}
	if err := g.prepare(); err != nil {
		return err
	}
	if err := g.connect(ctx); err != nil {
		return err
	}
	if err := g.boot(ctx, g.machine); err != nil {
		return err
	}
	return g.startDaemons(ctx)
}

func (g *Grid) prepare() error {
	for _, c := range g.Clusters {
		if err := c.prepare(); err != nil {
			return fmt.Errorf("prepare %s: %w", c.Spec.Name, err)
		}
	}
	return nil
}

func (g *Grid) startDaemons(ctx context.Context) error {
	var wait errgroup.Group
	for _, c := range g.Clusters {
		wait.Go(func() error {
			if err := c.startDaemons(ctx); err != nil {
				return fmt.Errorf("start %s on %s: %w\n%s", c.Spec.System, c.Spec.Name, err, c.logTails())
			}
			return nil
		})
	}
	return wait.Wait()
}

// connect creates one network for the client and one for each cluster.
func (g *Grid) connect(ctx context.Context) error {
	var w wiring
	for i := range 1 + len(g.Clusters) {
		w.bridge(fmt.Sprintf("br%d", i))
	}
	w.plug(g.client, netip.Addr{}, g.clientPort)
	for _, h := range g.hosts {
		h.switches = g.routers[0]
		w.plug(h.net, h.gateway, h.ports...)
	}
	if err := w.make(ctx, g.routers[0]); err != nil {
		return err
	}
	for _, c := range g.Clusters {
		if !c.Spec.Firewalled {
			continue
		}
		if err := runIn(ctx, c.Head.net, firewallRules(), "nft", "-f", "-"); err != nil {
			return fmt.Errorf("set up the firewall of %s: %w", c.Spec.Name, err)
		}
	}
	return nil
}

// prepare creates the cluster's disks.
func (c *Cluster) prepare() error {
	for _, h := range c.Hosts() {
		for _, d := range h.disks {
			if err := os.MkdirAll(d.dir, 0o755); err != nil {
				return err
			}
			isSharedDir := d.at == c.Spec.Shared && d.at != "/home"
			if isSharedDir || d.at == "/tmp" {
				if err := os.Chmod(d.dir, 0o777|os.ModeSticky); err != nil {
					return err
				}
			}
		}
	}
	return c.system.prepare()
}

// startDaemons starts the daemons of all hosts for the first time.
func (c *Cluster) startDaemons(ctx context.Context) error {
	if err := c.Head.daemons(ctx); err != nil {
		return err
	}
	var wait errgroup.Group
	for _, h := range c.Nodes {
		wait.Go(func() error { return h.daemons(ctx) })
	}
	if err := wait.Wait(); err != nil {
		return err
	}
	if err := c.awaitReady(ctx); err != nil {
		return err
	}
	for _, h := range c.Hosts() {
		if err := h.takeBaseline(); err != nil {
			return err
		}
	}
	return nil
}

// readyPoll is the interval at which a cluster is polled. Each poll starts several processes.
const readyPoll = 100 * time.Millisecond

func (c *Cluster) awaitReady(ctx context.Context) error {
	var last error
	err := poll(ctx, readyPoll, func() (bool, error) {
		var ok bool
		ok, last = c.system.ready(ctx)
		return ok && last == nil, nil
	})
	if err != nil {
		return fmt.Errorf("wait for nodes: %w", errors.Join(err, last))
	}
	return nil
}

// logTails returns the last 2 KiB of each daemon's log.
func (c *Cluster) logTails() string {
	const most = 2048
	var b strings.Builder
	for _, h := range c.Hosts() {
		for _, name := range c.system.logs(h) {
			log, err := h.readFile(name)
			if err != nil {
				fmt.Fprintf(&b, "%s on %s: %v\n", name, h.Name, err)
				continue
			}
			fmt.Fprintf(&b, "%s on %s:\n%s\n", name, h.Name, log[max(0, len(log)-most):])
		}
	}
	return b.String()
}

// logSSHD writes the last lines of the logs of sshd and the scheduler to the test's log.
func (g *Grid) logSSHD(t testing.TB) {
	g.Net.logSSHD(t)
	for _, c := range g.Clusters {
		t.Logf("daemons of %s:\n%s", c.Spec.Name, c.logTails())
	}
}

// Grid returns the grid that the cluster belongs to.
func (c *Cluster) Grid() *Grid { return c.grid }
