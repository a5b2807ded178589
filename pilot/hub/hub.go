// Package hub implements the services of a hub: the node that runs on a site's login host and
// outlives the site's pilots. Relaying itself is done by the transport.
//
// A [Hub] does the following:
//
//   - It listens for the site's pilots, publishes its addresses in files, and admits pilots with
//     the launcher's join tokens.
//   - It sends the pilot's binary to compute nodes, and connects the launcher to hosts of the site.
//   - It submits and cancels batch jobs while the launcher is offline. Package grow decides when.
//   - It holds copies of the results that the launcher has not stored yet, and leaves them on its disk when it exits.
//   - It caches the files that it needs to manage a sweep in place of the launcher.
//   - It serves inputs that are stored on its host.
//   - It writes the results of "--out SITE:/PATH" to a directory on its host. Package outdir has the details.
//
// At a cluster, results and the checkpoints of package replica go to the site's shared directory while they fit there. In
// the hub's own directory they share one quota with cached files, which are evicted to make room for them.
package hub

import (
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// Config configures a [Hub].
type Config struct {
	Agent   *agent.Agent
	Boot    *boot.Record
	Dir     *sessiondir.Dir
	Program string // a path by which this process can read and execute its own binary
	Name    string // argv[0] for the processes that it starts from that binary
	Log     *slog.Logger

	// Cache has the files and packages of earlier jobs, which the hub need not download. It may be nil.
	Cache *store.Cache
	// FillsCache is set if the hub adds its downloads to Cache, where they no longer count towards its quota.
	FillsCache bool
	// Checkpoints stores the node's checkpoints, and must still be empty. New sets its quota and where it holds them.
	Checkpoints *replica.Node
	// Serve accepts connections of other nodes in the background, until ctx ends.
	Serve func(ctx context.Context, l net.Listener, kind transport.CarrierKind)
	// SendFile copies a file to a connection, within the node's bandwidth limit.
	SendFile func(net.Conn, io.Reader) error
}

// A Hub is the set of services that only a hub provides.
type Hub struct {
	dir       *sessiondir.Dir
	sharedDir string // see [boot.Record.Shared]
	agent     *agent.Agent
	log       *slog.Logger
	stop      context.CancelFunc // ends the background work of all services
	started   chan struct{}      // closed when Start has restored the state of an earlier hub
	killed    atomic.Bool        // see [Hub.Terminated]

	listeners *listeners
	program   *ProgramServer
	tokens    *tokens
	grower    *grower
	storage   *storage
	shared    *storage // see [sharedStorage]
	holder    *holder
	caches    *caches
	exports   *exports
	outDirs   *outDirs
}

// New returns a hub. Its background work continues until Close is called or ctx ends.
func New(ctx context.Context, cfg Config) *Hub {
	ctx, stop := context.WithCancel(ctx)
	storage := &storage{
		path:       cfg.Dir.Own,
		free:       func() (int64, error) { return disk.Free(cfg.Dir.Path) },
		library:    cfg.Agent.Library(),
		cache:      cfg.Cache,
		fillsCache: cfg.FillsCache,
		warn:       cfg.Agent.ReportLimit,
		log:        cfg.Log,
	}
	cfg.Checkpoints.Store.Quota = storage.newLease(contentCheckpoints)
	cfg.Checkpoints.KeptRecords = func() []string { return checkpointRecords(resultDirs(cfg), held.Paths) }
	cfg.Checkpoints.PilotRecords = func() []string { return checkpointRecords(resultDirs(cfg), held.PilotCheckpoints) }
	cfg.Checkpoints.KeptDir = func() string { return filepath.Join(cfg.Dir.Path, held.DirPrefix+"checkpoint-"+rand.Text()) }
	caches := newCaches(cfg.Agent, storage, cfg.Log)
	outDirs := newOutDirs(ctx, cfg)
	listeners := newListeners(ctx, cfg)
	shared := sharedStorage(cfg, storage)
	cfg.Checkpoints.Shared = shared.checkpointStore()
	holder := newHolder(ctx, cfg, storage, shared, outDirs)
	outDirs.hasUndelivered = func(job wire.JobID) bool { return len(holder.place.Records(job)) > 0 }

	return &Hub{
		agent:     cfg.Agent,
		log:       cfg.Log,
		dir:       cfg.Dir,
		stop:      stop,
		started:   make(chan struct{}),
		listeners: listeners,
		program:   NewProgramServer(cfg.Boot.Program, openFile(cfg.Program), cfg.SendFile),
		tokens:    &tokens{site: cfg.Boot.Site, log: cfg.Log},
		grower:    newGrower(ctx, cfg, caches, holder.fullness),
		storage:   storage,
		shared:    shared,
		sharedDir: cfg.Boot.Shared,
		holder:    holder,
		outDirs:   outDirs,
		caches:    caches,
		exports:   newExports(ctx, cfg.Agent.Swarms(), cfg.Boot.Site),
	}
}

// checkpointRecords returns the records of checkpoints among the paths that list finds in a session's directories.
func checkpointRecords(dirs []string, list func(sessionDir string) []string) (paths []string) {
	for _, dir := range dirs {
		if disk.CheckDir(dir) == nil {
			paths = append(paths, list(dir)...)
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return !replica.IsRecord(path) })
}

// resultDirs returns the directories in which the hubs of a site store results.
func resultDirs(cfg Config) []string {
	if dir := cfg.Boot.Shared; dir != "" && dir != cfg.Dir.Path {
		return []string{dir, cfg.Dir.Path}
	}
	return []string{cfg.Dir.Path}
}

// Handlers returns the handlers of the streams that a hub serves.
func (h *Hub) Handlers() map[wire.StreamKind]transport.Handler {
	return map[wire.StreamKind]transport.Handler{
		wire.StreamDial:       transport.HandleStream(serveDial),
		wire.StreamListen:     transport.Handle(h.serveListen),
		wire.StreamGrow:       transport.Handle(h.serveOrder),
		wire.StreamHandover:   transport.HandleStream(h.holder.serveHandover),
		wire.StreamListHeld:   transport.Handle(h.serveList),
		wire.StreamDeleteHeld: transport.Handle(h.holder.serveDelete),
		wire.StreamPackages:   transport.HandleStream(h.caches.servePackages),
		wire.StreamExport:     transport.Handle(h.exports.serveExport),
		wire.StreamOutDir:     transport.Handle(h.outDirs.serveLauncher),
		wire.StreamDeliver:    transport.Handle(h.outDirs.servePilot),
		wire.StreamSiteCopy:   h.agent.ServeSwarm,
		wire.StreamSiteFile:   transport.Handle(h.exports.serveSiteFile),
		wire.StreamTraffic:    transport.Handle(h.serveTraffic),
	}
}

// serveListen waits for Start, because a new listener would overwrite the addresses that an earlier hub has
// published.
func (h *Hub) serveListen(ctx context.Context, from transport.Peer, request *wire.Listen) *wire.Listening {
	select {
	case <-h.started:
		return h.listeners.serveListen(ctx, from, request)
	case <-ctx.Done():
		return nil
	}
}

// serveOrder waits for Start to avoid a deadlock. The grower holds its lock while it waits for the agent,
// and Start needs that lock before the agent runs.
func (h *Hub) serveOrder(ctx context.Context, from transport.Peer, order *wire.GrowOrder) *wire.Grown {
	select {
	case <-h.started:
		return h.grower.serveOrder(ctx, from, order)
	case <-ctx.Done():
		return nil
	}
}

// serveList waits for Start, which finds the shared directories of an earlier hub.
func (h *Hub) serveList(ctx context.Context, from transport.Peer, m *wire.ListHeld) *wire.HeldList {
	select {
	case <-h.started:
		return h.holder.serveList(ctx, from, m)
	case <-ctx.Done():
		return nil
	}
}

func (h *Hub) serveTraffic(ctx context.Context, _ transport.Peer, _ *struct{}) *wire.HubTraffic {
	traffic, err := h.agent.Traffic(ctx)
	if err != nil {
		return nil
	}
	reply := new(wire.HubTraffic)
	for peer, t := range traffic {
		if len(reply.Links) < wire.MaxTrafficLinks {
			reply.Links = append(reply.Links, wire.LinkTraffic{Peer: peer, Sent: t.Sent, Received: t.Received})
		}
	}
	return reply
}

// ServeProgram answers an HTTP request for the pilot's binary. See [transport.Config.Request].
func (h *Hub) ServeProgram(conn net.Conn) error { return h.program.Serve(conn) }

// Start is called when the node has been admitted, before the agent runs. If an earlier hub of the session
// has crashed, Start takes over its addresses, its results and its instructions for submitting pilots. The
// launcher is already connected, so its requests may arrive first.
func (h *Hub) Start(identity *ca.Identity, signer *ca.Signer) {
	h.tokens.signer = signer
	h.tokens.now = identity.Now
	h.listeners.resume()
	h.grower.resume()
	h.holder.busy.Go(h.holder.watchPlace)
	close(h.started)
}

// Apply handles the effects that concern a hub. It is called on the agent's loop.
func (h *Hub) Apply(ctx context.Context, fx core.Effects) {
	for _, list := range fx.Tokens {
		h.tokens.replace(list)
	}
	h.grower.apply(fx)
	h.holder.apply(fx)
	h.caches.apply(ctx, fx)
}

// Terminated records that the hub has received a signal to exit. Its pilots may continue. It may be called at any time.
func (h *Hub) Terminated() { h.killed.Store(true) }

// Close stops the services and removes the hub's files, except undelivered results and checkpoints. The agent's loop
// must have stopped. If the lease has expired, the launcher will not return. Close then also cancels the
// session's batch jobs and removes the shared directory.
//
// Failures are logged, and the error is always nil.
func (h *Hub) Close() error {
	h.stop()
	h.grower.saving.Wait()
	if h.agent.Left().Code == wire.ReasonLeaseOver {
		h.grower.cancelAll()
		h.removeSharedDir()
	}
	h.outDirs.close()
	h.holder.close()

	if h.killed.Load() && h.sharedDir == h.dir.Path { // pilots may still save results there
		h.dir.Keep()
	}
	for _, st := range []*storage{h.shared, h.storage} {
		if st != nil {
			st.abandon()
			st.close()
		}
	}
	h.exports.close()
	return nil
}
