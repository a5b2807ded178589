package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// resultsWait is how long the nodes of guests, of clouds and of the launcher's machine offer their results without a
// launcher. At hosts and clusters the nodes exit with their lease, and a later hub reads the results from the disk.
const resultsWait = 3 * 24 * time.Hour

// errLeaseExpired ends the wait to join the session when the node's lease expires.
var errLeaseExpired = errors.New("the lease expired")

// A service implements the role of a node. It is a [hub.Hub] or an [executor.Executor].
type service interface {
	// Handlers returns the handlers of the streams that the service answers.
	Handlers() map[wire.StreamKind]transport.Handler
	// Apply handles the effects of the core for the service's role. It runs on the agent's loop
	// and must not block.
	Apply(context.Context, core.Effects)
	// Close stops the service and removes its files, after the agent's loop has stopped.
	Close() error
}

// A node is the part of the daemon that takes part in the session's overlay network.
type node struct {
	*daemon
	request    ca.JoinRequest
	preemption *executor.Preemption

	// The following fields are set by open.
	networks *network.Node
	replicas *replica.Node
	service  service
	hub      *hub.Hub // the service of a hub; nil for a pilot
	workers  *workers // the executor of a pilot and the resources that it offers; nil for a hub
	socket   net.Listener

	noNetwork      func() string // waits for the test whether this host supports private networks; returns the reason if it does not
	background     sync.WaitGroup
	stopBackground context.CancelFunc
}

// runNode joins the session and runs the node until it leaves.
func (d *daemon) runNode(ctx context.Context) error {
	request, err := requestOf(d.boot)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	n := &node{
		daemon:         d,
		request:        request,
		preemption:     executor.NewPreemption(d.allocation.announces),
		noNetwork:      func() string { return "" },
		stopBackground: cancel,
	}
	defer n.shutdown()
	if err := n.open(ctx); err != nil {
		return err
	}
	// Remove stale directories only after n.open. Earlier, the executor's new, still unlocked directory
	// could be mistaken for a stale one.
	n.background.Go(func() { d.removeStale(ctx) })

	admission, stopJoin := context.WithCancelCause(ctx)
	defer stopJoin(nil)
	stopWatching := n.watchForEnd(stopJoin)
	defer stopWatching()
	identity, signer, err := n.joinWithinLease(admission, stopJoin)
	if err != nil {
		return err
	}
	cfg, err := n.start(ctx, identity, signer)
	if err != nil {
		return err
	}
	err = n.agent.Run(ctx, n.ep, cfg)
	if n.owner != nil {
		n.owner.left = n.agent.Left()
	}
	return err
}

// open creates the node's service and its endpoint, and listens on its socket.
func (n *node) open(ctx context.Context) (err error) {
	n.networks = network.New(n.agent.Rosters(), n.log)
	n.networks.ResumeTimeout = executor.Patience(n.boot)
	if n.boot.Guest != nil {
		n.networks.RequireNamespaces()
	}
	if n.boot.JobNetwork {
		n.noNetwork = n.networks.StartProbe()
	}

	n.replicas = replica.New(n.dir.Own("versions"))
	n.replicas.Needed = func(d time.Duration) {
		n.agent.Do(func(now mono.Instant, c *core.Node) { c.NeededUntil(now.Add(d)) })
	}
	n.replicas.IsLauncherSilent = func() bool {
		silent := false
		err := n.agent.Call(context.WithoutCancel(ctx), func(now mono.Instant, c *core.Node) { silent = c.IsLauncherSilent(now) })
		return err != nil || silent
	}
	n.replicas.Hub = func() wire.NodeID {
		var id wire.NodeID
		if n.agent.Call(context.WithoutCancel(ctx), func(_ mono.Instant, c *core.Node) { id = c.SiteHub() }) != nil {
			return wire.NodeID{}
		}
		return id
	}

	cfg := transport.Config{
		Logger:   n.log,
		Handlers: n.agent.Handlers(),
		Network:  n.system.Direct(),
		Limits:   n.permit.limits(n.boot),
	}
	if n.passive() {
		cfg.Join = &n.request
	}

	if n.boot.Role == wire.RoleHub {
		n.hub = n.newHub(ctx)
		n.service = n.hub
		cfg.NoListen = !n.boot.BesidePilots || !n.permit.allowsPilots()
		cfg.Request = n.hub.ServeProgram
		cfg.CountTraffic = true
	} else {
		n.workers, err = n.newWorkers(ctx)
		if err != nil {
			return err
		}
		n.service = n.workers.executor
		n.agent.Handle(n.reconnectIfUnresponsive)
	}

	n.agent.Handle(n.service.Apply)
	maps.Copy(cfg.Handlers, n.service.Handlers())
	cfg.Handlers[wire.StreamLog] = transport.Handle(n.serveLog)
	cfg.Handlers[wire.StreamNetwork] = transport.HandleStream(n.networks.Serve)
	n.replicas.Handle(cfg.Handlers, n.replicas.HandleRequest)
	if n.boot.Guest != nil {
		n.restrictGuest(&cfg)
	}

	n.ep, err = transport.New(cfg)
	if err != nil {
		return err
	}
	n.replicas.Endpoint = n.ep

	if n.boot.Socket == "" {
		return nil
	}

	socket, err := n.system.Listen("unix", filepath.Join(n.dir.Path, n.boot.Socket))
	if err != nil {
		return err
	}
	n.socket = socket
	n.serve(ctx, socket, transport.Local)
	return nil
}

// shutdown releases what open and start have created, also if they failed halfway. The order matters.
// Its errors are ignored: the service logs its own, and the daemon then removes the session's directory.
func (n *node) shutdown() {
	// Stop everything that makes new connections or uses the service.
	n.stopBackground()
	n.background.Wait()

	// Remove workers and files while the links are still up. A launcher may take a closed link
	// as a sign that the host is clean.
	if n.service != nil {
		_ = n.service.Close()
	}
	if err := n.cache.trim(); err != nil {
		n.log.Warn("cannot reduce the site's cache to its limit", "error", err)
	}

	// Close the links. This waits for the stream handlers.
	if n.socket != nil {
		_ = n.socket.Close()
	}
	if n.ep != nil {
		_ = n.ep.Close()
	}

	// Release the resources of the stream handlers, and wait for the processes that test for private
	// network support.
	_ = n.replicas.Store.Close()
	n.noNetwork()
}

func (n *node) newHub(ctx context.Context) *hub.Hub {
	return hub.New(ctx, hub.Config{
		Agent:       n.agent,
		Boot:        n.boot,
		Dir:         n.dir,
		Program:     n.program,
		Name:        n.self,
		Log:         n.log,
		Cache:       n.fileCache(),
		FillsCache:  n.cache != nil,
		Checkpoints: n.replicas,
		Serve:       n.serve,
		SendFile:    func(conn net.Conn, f io.Reader) error { return n.ep.SendFile(conn, f) },
	})
}

// joinWithinLease waits until the node is admitted, for at most its lease. cancel must be the cancel
// function of ctx.
func (n *node) joinWithinLease(ctx context.Context, cancel context.CancelCauseFunc) (*ca.Identity, *ca.Signer, error) {
	if n.owner != nil {
		identity, err := n.joinAsGuest(ctx)
		return identity, nil, err
	}

	lease := time.AfterFunc(time.Duration(n.boot.Lease), func() { cancel(errLeaseExpired) })
	defer lease.Stop()
	identity, signer, err := n.join(ctx, n.request)
	if err == nil {
		return identity, signer, nil
	}

	err = fmt.Errorf("join the session: %w", err)
	if errors.Is(context.Cause(ctx), errLeaseExpired) {
		err = boot.NotAdmitted(err)
	}
	return nil, nil, err
}

// start starts the background work of an admitted node, and returns the configuration of its core.
func (n *node) start(ctx context.Context, identity *ca.Identity, signer *ca.Signer) (core.Config, error) {
	cfg := n.coreConfig(identity)
	if n.hub != nil {
		n.hub.Start(identity, signer)
		for _, address := range n.boot.PublicHubs {
			n.background.Go(func() { n.maintainHubLink(ctx, address) })
		}
	} else {
		n.startPilot(ctx, &cfg)
	}

	cfg.NoNetwork = n.noNetwork()
	if !n.passive() {
		if err := n.ep.Admit(identity, nil); err != nil {
			return cfg, err
		}
		n.background.Go(func() { n.maintainConnection(ctx) })
		n.background.Go(func() { n.renewCertificate(ctx, n.request, identity) })
	}

	if n.workers != nil && !n.allocation.inJob() { // a pilot in a batch job has checked its GPUs and programs before it joined
		if n.checkHost(ctx) != nil {
			cfg.Offer = wire.Offer{} // offer no slots: the node runs only to report the error
		}
	}
	return cfg, nil
}

// startDelay is how long a pilot that has joined delays its start for an answer from its host. It then continues to
// wait in the background, because it is silent until it has started.
const startDelay = 3 * time.Second

// checkHost makes the pilot leave if its host lacks the GPUs or programs that workers need. It returns that error
// if it is known within startDelay.
func (n *node) checkHost(ctx context.Context) error {
	checked := make(chan error, 1)
	n.background.Go(func() {
		err := n.allocation.check(ctx, n.boot, n.env)
		checked <- err
		if err != nil && ctx.Err() == nil {
			n.leaveWith(ctx, err)
		}
	})

	select {
	case err := <-checked:
		return err
	case <-time.After(startDelay):
		return nil
	}
}

// coreConfig returns the part of the core's configuration that hubs and pilots have in common.
func (n *node) coreConfig(identity *ca.Identity) core.Config {
	b := n.boot
	cfg := agent.Member(n.system, identity)
	cfg.Name = b.Name
	if cfg.Name == "" {
		cfg.Name, _ = os.Hostname()
	}
	cfg.Platform = runtime.GOOS + "/" + runtime.GOARCH
	cfg.Rented = b.Rented
	cfg.HasSharedDir = b.Shared != ""
	isHostOrCluster := !b.Rented && !b.HangUp && b.Guest == nil
	if !isHostOrCluster {
		cfg.ResultsWait = resultsWait
	}
	cfg.TakeTurns = b.Idle != 0
	cfg.Lease = time.Duration(b.Lease)
	cfg.Alone = time.Duration(b.Alone)
	cfg.Idle = time.Duration(b.Idle)
	if b.Role == wire.RolePilot && b.Guest == nil { // a guest is often a laptop that has been closed
		cfg.Timeout = cmp.Or(time.Duration(b.NodeTimeout), liveness.DefaultTimeout)
	}
	return cfg
}

// serve accepts connections in the background, until ctx ends or the listener is closed.
func (n *node) serve(ctx context.Context, l net.Listener, kind transport.CarrierKind) {
	go func() {
		if err := n.ep.Serve(ctx, l, kind); err != nil && ctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
			n.log.Error("stopped accepting connections", "address", l.Addr(), "error", err)
		}
	}()
}

// serveLog returns the end of the daemon's log.
func (d *daemon) serveLog(context.Context, transport.Peer, *struct{}) *[]byte {
	return new(d.file.tail(wire.MaxLog))
}
