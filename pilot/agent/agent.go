package agent

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// maxSleep is the longest time that the agent's loop sleeps. Timers stop while a machine is suspended, but
// the core's clock does not.
const maxSleep = 5 * time.Second

// followEvery is how often an agent checks whether a link has switched between a direct connection and a
// route through hubs.
const followEvery = time.Second

// ErrStopped is returned for calls to an agent whose loop has ended.
var ErrStopped = errors.New("the agent has stopped")

// A Receiver gets the events and results of the jobs that an agent manages. The launcher implements it.
type Receiver interface {
	// Collect downloads a bundle. It is called on its own goroutine, and returns when all results
	// are stored. After an error the worker or the tasks count as lost. For a worker it may return a
	// [NotStoredError], after which the worker does not run again.
	Collect(ctx context.Context, c core.Collect) error
	// Event is called on the agent's loop, in order. It must not block.
	Event(e core.Event)
}

// TasksListed is the event that a node has sent a list of running tasks, whether or not it was asked for one.
type TasksListed struct {
	From wire.NodeID
	*wire.RunningTasks
}

// A NotStoredError reports why the launcher lacks some of a worker's results.
type NotStoredError struct {
	Reason string
	IsGone bool // the site lacks the missing part too, so it may delete the rest
}

func (e *NotStoredError) Error() string { return e.Reason }

// An Agent runs one node. It connects the node's state machine, a [core.Node], to real time, network links
// and processes. Its methods may be called from any goroutine.
type Agent struct {
	// ListTasks returns the running tasks of a sweep, for its launcher. It is called on the agent's loop. It must
	// be set before Run, and may be nil if the node runs no tasks.
	ListTasks func(wire.JobID) []wire.RunningTask

	log      *slog.Logger
	system   system.System
	receiver Receiver // nil if the node never manages a job
	handlers []func(context.Context, core.Effects)
	library  staging.Library
	swarms   *swarm.Node
	rosters  roster.Node
	ctx      context.Context // ends when the agent's loop has stopped; see [Agent.Context]
	stopped  context.CancelFunc

	ep            *transport.Endpoint
	node          *core.Node // used only by the loop
	calls         chan func(now mono.Instant, n *core.Node)
	leaveReason   wire.Reason               // why the node left; read only after the loop has ended
	paths         map[wire.NodeID]wire.Path // current path of each link; used only by the loop
	followAt      mono.Instant
	limits        *limitReports
	reachedLimits chan wire.LimitReached // see [Agent.ReportLimit]
	early         []transport.Event      // events received before Run

	tasks            sync.WaitGroup // goroutines that carry out the actions that the core requests
	sent             messageCounts  // messages that the core has sent; used only by the loop
	loggedViolations []string       // misbehaving peers and reasons already logged; used only by the loop
}

// New returns an agent that does not run yet. The receiver may be nil if the node manages no job.
func New(sys system.System, receiver Receiver, log *slog.Logger) *Agent {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	ctx, stopped := context.WithCancel(timing.Background(sys.Timers()))
	return &Agent{
		log:      log,
		system:   sys,
		receiver: receiver,
		swarms:   swarm.New(),
		calls:    make(chan func(mono.Instant, *core.Node), 64),
		ctx:      ctx,
		stopped:  stopped,
		paths:    make(map[wire.NodeID]wire.Path),

		reachedLimits: make(chan wire.LimitReached, 64),
	}
}

// Handlers returns the handlers of the streams that every agent serves, for the endpoint's configuration.
// The caller may add others.
func (a *Agent) Handlers() map[wire.StreamKind]transport.Handler {
	return map[wire.StreamKind]transport.Handler{
		wire.StreamFetch:  a.serveFetch,
		wire.StreamReader: transport.Handle(a.serveReader),
		wire.StreamSwarm:  a.ServeSwarm,
		wire.StreamRoster: transport.HandleStream(a.rosters.Serve),
	}
}

// System returns the operating system on which the node runs. Its clock is that of the core.
func (a *Agent) System() system.System { return a.system }

// Rosters returns the rosters of the agent's jobs. A roster lists the pilot and address of each worker of
// a job.
func (a *Agent) Rosters() *roster.Node { return &a.rosters }

// Library returns the files that the agent serves to other nodes.
func (a *Agent) Library() *staging.Library { return &a.library }

// Handle registers a function that is called on the agent's loop with all actions (effects) that the
// node's state machine requests. The function must not block. Handle must be called before Run.
func (a *Agent) Handle(f func(context.Context, core.Effects)) { a.handlers = append(a.handlers, f) }

// Go runs f on a goroutine of its own, which Run waits for.
func (a *Agent) Go(f func()) { a.tasks.Go(f) }

// OpenStream opens a stream to a node. It may be called only after Run has started.
func (a *Agent) OpenStream(ctx context.Context, id wire.NodeID, kind wire.StreamKind) (*transport.Stream, error) {
	return a.ep.OpenStream(ctx, id, kind)
}

// Traffic returns the node's traffic with each other node; see [transport.Endpoint.Traffic]. It waits until Run
// has started.
func (a *Agent) Traffic(ctx context.Context) (map[wire.NodeID]transport.Traffic, error) {
	if err := a.Call(ctx, func(mono.Instant, *core.Node) {}); err != nil {
		return nil, err
	}
	return a.ep.Traffic(), nil
}

// Run runs the node. It returns nil when the node leaves, or the context's error when ctx ends. Before it
// returns, it stops the goroutines that carry out effects and waits for them. It does not close the
// endpoint. Run may be called only once.
func (a *Agent) Run(ctx context.Context, ep *transport.Endpoint, cfg core.Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer a.tasks.Wait()
	defer a.rosters.Wait()
	defer a.stopped() // runs before the deferred Wait calls, so that no goroutine blocks in Do
	defer cancel()

	a.ep = ep
	a.rosters.Host = cfg.Name
	a.node = core.New(cfg, a.system.Now())
	a.limits = newLimitReports(a, wire.Peer{ID: cfg.ID, Role: cfg.Role, Site: cfg.Site, Name: cfg.Name})

	timer := time.NewTimer(0)
	defer timer.Stop()
	defer func() { a.log.Debug("messages sent", "counts", a.sent.String()) }()

	for _, e := range a.early {
		a.event(a.system.Now(), e)
	}
	a.early = nil

	events := ep.Events()
	for {
		select {
		case e, ok := <-events:
			if !ok {
				return transport.ErrClosed
			}
			a.event(a.system.Now(), e)
		case call := <-a.calls:
			call(a.system.Now(), a.node)
		case reached := <-a.reachedLimits:
			a.limits.reached(a.system.Now(), reached)
		case <-timer.C:
			a.node.Tick(a.system.Now())
		case <-ctx.Done():
			return ctx.Err()
		}

		a.followPaths(a.system.Now())
		if a.apply(ctx, a.node.Ready()) {
			return nil
		}
		timer.Reset(min(max(a.node.Next().Sub(a.system.Now()), 0), maxSleep))
	}
}

// Do queues f to be called on the agent's loop. It may block while the loop is busy. It does nothing once
// the agent has stopped.
func (a *Agent) Do(f func(now mono.Instant, n *core.Node)) {
	select {
	case a.calls <- f:
	case <-a.ctx.Done():
	}
}

// Call is like Do but waits until f has returned. It returns [ErrStopped] if the agent stops first, or the
// context's error.
func (a *Agent) Call(ctx context.Context, f func(now mono.Instant, n *core.Node)) error {
	ran := make(chan struct{})
	a.Do(func(now mono.Instant, n *core.Node) { f(now, n); close(ran) })
	select {
	case <-ran:
		return nil
	case <-a.ctx.Done():
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Done returns a channel that is closed when the agent's loop has ended.
func (a *Agent) Done() <-chan struct{} { return a.ctx.Done() }

// Context returns a context that ends when the agent's loop has stopped. Use it for work that outlives the
// effect or request that started it.
func (a *Agent) Context() context.Context { return a.ctx }

// Left returns the reason why the node left the session, or the zero Reason if it did not. Call it after
// Run has returned.
func (a *Agent) Left() wire.Reason { return a.leaveReason }

// event passes a transport event to the core.
func (a *Agent) event(now mono.Instant, e transport.Event) {
	switch e := e.(type) {
	case transport.LinkUp:
		a.linkUp(now, e.Peer)
		a.limits.sendTo(e.Peer.ID, e.Peer.Role)
	case transport.LimitReached:
		a.limits.reached(now, wire.LimitReached(e))
	case transport.LinkDown:
		a.log.Info("link down", "peer", e.ID.Short(), "error", e.Err)
		delete(a.paths, e.ID)
		if errors.Is(e.Err, transport.ErrVanished) {
			a.node.Vanished(now, e.ID)
		} else {
			a.node.LinkDown(now, e.ID)
		}
	case transport.Received:
		a.receive(now, e.From, e.Message)
	}
}

// receive handles the messages that need no decision, and passes the others to the core.
func (a *Agent) receive(now mono.Instant, from wire.NodeID, m wire.Message) {
	switch m := m.(type) {
	case *wire.LimitReached:
		a.limits.received(now, a.node.Describe(from), *m)
	case *wire.RunningTasksWanted:
		if a.ListTasks != nil && a.node.IsLauncherOf(m.Job, from) {
			a.Send(from, &wire.RunningTasks{Job: m.Job, Tasks: a.ListTasks(m.Job)})
		}
	case *wire.RunningTasks:
		if a.receiver != nil {
			a.receiver.Event(TasksListed{from, m})
		}
	case *wire.Welcome:
		a.reportRTT(from)
		a.node.Receive(now, from, m)
	default:
		a.node.Receive(now, from, m)
	}
}

// Send queues a message for a node. The message is lost if there is no route or the link fails. Send must be called on
// the agent's loop.
func (a *Agent) Send(to wire.NodeID, m wire.Message) {
	a.sent.count(m)
	if err := a.ep.Send(to, m); err != nil {
		a.log.Debug("message not sent", "to", to.Short(), "kind", m.Kind(), "error", err)
	}
}

// reportRTT passes the round-trip time of the connection to a neighbour to the core. The transport pings a
// new connection at once, so it has a measurement when the neighbour answers the first message.
func (a *Agent) reportRTT(id wire.NodeID) {
	if rtt, ok := a.ep.RTT(id); ok {
		a.node.Measured(id, rtt)
	}
}

// linkUp reports a new link and its path to the core.
func (a *Agent) linkUp(now mono.Instant, p transport.Peer) {
	a.log.Debug("link up", "peer", p.ID.Short(), "role", p.Role, "path", p.Path)
	a.paths[p.ID] = p.Path
	peer := wire.Peer{ID: p.ID, Role: p.Role, Site: p.Site, Path: p.Path}
	if p.Direct {
		a.node.LinkUp(now, peer)
	} else {
		a.node.LinkRouted(now, peer)
	}
}

// followPaths reports to the core the links that have switched between a route through hubs and a direct
// connection.
func (a *Agent) followPaths(now mono.Instant) {
	if now < a.followAt {
		return
	}
	a.followAt = now.Add(followEvery)
	for _, p := range a.ep.Peers() {
		if old, ok := a.paths[p.ID]; ok && old != p.Path {
			a.linkUp(now, p)
		}
	}
}

// apply carries out the core's effects, and reports whether the node must leave.
func (a *Agent) apply(ctx context.Context, fx core.Effects) (leave bool) {
	if fx.Routes != nil {
		a.ep.SetRoutes(fx.Routes)
	}
	if fx.DefaultRoute != nil {
		a.ep.SetDefaultRoute(*fx.DefaultRoute)
	}
	if fx.Period != 0 {
		a.ep.SetPeriod(fx.Period)
	}

	for _, to := range fx.Dials {
		a.ep.SetHubs(to.ID, to.Hubs)
		a.ep.Improve(to.ID)
	}
	for _, at := range fx.Locations {
		a.ep.SetHubs(at.ID, at.Hubs)
	}
	for _, id := range fx.Unresponsive {
		a.ep.HangUp(id)
	}

	a.rosters.Apply(ctx, a.ep, &fx)
	for _, s := range fx.Sends {
		a.Send(s.To, s.Msg)
	}
	if len(fx.Expulsions) > 0 {
		a.ep.Expel(fx.Expulsions)
	}

	for _, f := range a.handlers {
		f(ctx, fx)
	}

	for _, e := range fx.Appointments {
		if e.First {
			a.log.Info("this node is a standby manager", "job", e.Job.Short(), "place", e.Appointment.Place)
		}
	}
	for _, id := range fx.Takeovers {
		a.log.Info("this node now manages a job in place of its launcher", "job", id.Short())
	}
	for _, c := range fx.Collects {
		a.tasks.Go(func() { a.collect(ctx, c) })
	}

	for _, e := range fx.Events {
		switch e := e.(type) {
		case core.Misbehaved:
			a.logViolation(e)
		case wire.LimitReached:
			a.limits.reached(a.system.Now(), e)
		}
		if a.receiver != nil {
			a.receiver.Event(e)
		}
	}

	if fx.Leave != nil {
		a.log.Info("leaving", "reason", fx.Leave.Reason)
		a.leaveReason = fx.Leave.Reason
		return true
	}
	return false
}

func (a *Agent) collect(ctx context.Context, c core.Collect) {
	text := ""
	if a.receiver == nil {
		text = "this node does not collect results"
	} else if err := a.receiver.Collect(ctx, c); err != nil {
		text = err.Error()
		if notStored, ok := errors.AsType[*NotStoredError](err); ok {
			a.Do(func(now mono.Instant, n *core.Node) {
				n.NotStored(now, c.ID().Key(), wire.Text(notStored.Reason), notStored.IsGone)
			})
			return
		}
	}
	a.Do(func(now mono.Instant, n *core.Node) { n.Collected(now, c.Node, c.ID(), wire.Text(text)) })
}

// serveFetch serves the files of a job to the nodes that the core authorizes.
func (a *Agent) serveFetch(ctx context.Context, s *transport.Stream) {
	peer := s.Peer().ID
	lookup := func(id wire.JobID) (staging.Source, error) {
		shared := false
		if err := a.Call(ctx, func(_ mono.Instant, n *core.Node) { shared = n.MayRead(id, peer) }); err != nil || !shared {
			return nil, staging.ErrNotHeld
		}
		return a.library.Lookup(id)
	}
	if err := a.swarms.ServeFetch(ctx, s, swarm.Peer{ID: peer, Site: s.Peer().Site}, lookup); err != nil && ctx.Err() == nil {
		a.log.Debug("cannot serve files", "peer", s.Peer().ID.Short(), "error", err)
		s.Reset()
	}
}
