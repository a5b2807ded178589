package session

import (
	"context"
	"maps"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// launcherSite is the site name in the launcher's certificate.
const launcherSite = "launcher"

// newNode creates the agent and the endpoint of the launcher's node.
func (s *Session) newNode(identity *ca.Identity, signer *ca.Signer, streams Streams) (err error) {
	sys := system.OrReal(s.cfg.System)
	s.Agent = agent.New(sys, receiver{s}, s.log)
	s.Agent.Handle(func(ctx context.Context, fx core.Effects) { s.jobs.Effects(ctx, s.Agent, fx) })
	handlers := s.Agent.Handlers()
	maps.Copy(handlers, streams)
	s.Endpoint, err = transport.New(transport.Config{
		Identity: identity,
		Signer:   signer,
		Logger:   s.log,
		Handlers: handlers,
		Network:  sys.Direct(),
		Timers:   sys.Timers(),
		NoListen: true,
		Request:  s.programServer(),

		CountTraffic: true,
	})
	return err
}

// runNode runs the launcher's node until the session ends.
func (s *Session) runNode(identity *ca.Identity) {
	node := agent.Member(s.Agent.System(), identity)
	node.Name, _ = os.Hostname()
	node.Lease = s.cfg.Leases.Agent
	node.Alone = s.cfg.Leases.Worker
	node.PublicHub = s.cfg.Listen != ""
	node.TakeTurns = s.cfg.Pilots.Idle > 0 || s.cfg.Pilots.Stay
	if err := s.Agent.Run(s.life, s.Endpoint, node); err != nil && s.life.Err() == nil {
		s.log.Error("the launcher's node has stopped", "error", err)
	}
}

// NodeID returns the identity of the launcher's node.
func (s *Session) NodeID() wire.NodeID { return s.Endpoint.ID() }

// socketPath returns the socket at which the pilots on this machine reach the launcher.
func (s *Session) socketPath() string { return filepath.Join(s.cfg.Record.Path, record.NodeSocket) }

// Loans returns the place for the copies of inputs that the pilots on this machine may take. The cleanup removes them.
func (s *Session) Loans() store.Loans {
	return store.Loans(filepath.Join(s.cfg.Record.Path, record.SavedPrefix+"loan-"))
}

// listen accepts the pilots on this machine until the session ends. The caller holds s.adding.
func (s *Session) listen() error {
	if s.listening {
		return nil
	}
	l, err := s.Agent.System().Listen("unix", s.socketPath())
	if err != nil {
		return err
	}

	s.listening = true
	s.wg.Go(func() {
		if err := s.Endpoint.Serve(s.life, l, transport.Local); err != nil && s.life.Err() == nil {
			s.log.Error("the listener for local pilots has stopped", "error", err)
		}
		os.Remove(s.socketPath())
	})
	return nil
}

// receiver is the session's [agent.Receiver]. It handles the events about pilots and hubs, and passes all
// events on to the jobs.
type receiver struct{ *Session }

func (r receiver) Collect(ctx context.Context, c core.Collect) error { return r.jobs.Collect(ctx, c) }

func (r receiver) Event(e core.Event) {
	r.jobs.Event(e)
	switch e := e.(type) {
	case core.PeerUp:
		r.peerUp(e.Peer)
	case core.PeersDown:
		for _, site := range r.provisioner.Sites() {
			site.NoteDepartures(e)
		}
		for _, p := range e.Peers {
			r.peerDown(p, e.Reason)
		}
	case core.Remains:
		if site := r.Site(e.Peer.Site); site != nil {
			site.NoteRemains(e)
		}
	case agent.LimitReached:
		r.limitReached(e)
	case core.JobEnded:
		r.requestSave() // the job's pilots may exit now
	}
}

func (s *Session) limitReached(e agent.LimitReached) {
	if site := s.Site(e.Peer.Site); site != nil && e.Limit == wire.LimitSharedDir {
		site.NoteSharedUnusable(e.Peer) // it matters only to a job that continues without this machine
		return
	}

	text := format.Limit(e.Peer, e.LimitReached)
	if e.Limit == wire.LimitOwnerBusy || e.Limit == wire.LimitPrivateFiles { // these are normal for a guest
		s.cfg.Events.Emit(record.Noted{Site: e.Peer.Site, Text: text})
		return
	}

	warning := record.Warned{Text: text}
	if e.Limit == wire.LimitPilotsOfFullHub {
		warning.Code = record.WarnHubFull
	}
	if e.Peer.Role != wire.RoleLauncher {
		warning.Site = e.Peer.Site
	}
	s.cfg.Events.Emit(warning)
}

func (s *Session) peerUp(p wire.Peer) {
	s.history.Joined(p)
	s.requestSave()
	s.Supply.peerUp(p)
	s.Guests.peerUp(p) // after the supply has counted the pilot, because jobs now stop waiting for it
	if p.Role == wire.RoleLauncher {
		return
	}
	s.cfg.Events.Emit(record.PilotChanged{
		Site:  p.Site,
		Node:  p.ID.String(),
		Name:  p.Name,
		Role:  p.Role,
		State: record.PilotUp,
		Slots: int(p.Offer.Slots),
		Cores: int(p.Offer.Cores),
	})
}

func (s *Session) peerDown(p wire.Peer, reason wire.Reason) {
	if !s.Supply.Over() { // all nodes leave at the end, and the saved network shows the state before that
		s.history.Left(p.ID)
		s.requestSave()
	}
	s.Guests.peerDown(p, reason) // before the supply decides whether jobs wait for the guest
	s.Supply.peerDown(p, reason)

	if p.Role == wire.RoleLauncher {
		return
	}
	why := format.ReasonFailure(reason)
	if wire.IsGuest(p.Site) && reason.Code == wire.ReasonSignal {
		why = hint.Failure{Text: "its owner has left the session"}
	}

	s.cfg.Events.Emit(record.PilotChanged{
		Site:   p.Site,
		Node:   p.ID.String(),
		Name:   p.Name,
		Role:   p.Role,
		State:  record.PilotGone,
		Reason: why.Text,
		Hints:  why.Hints,
		Code:   reason.Code,
	})
}
