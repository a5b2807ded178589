package session

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// cleanTimeout bounds the final clean-up, which runs at all sites in parallel. Schedulers and hosts that
// still respond get more time.
const cleanTimeout = time.Minute

// A Session is an overlay network with one certificate authority, and the sites that provide its
// pilots. Its methods are safe for concurrent use. Its exported fields do not change after [Open].
type Session struct {
	Supply   *Supply
	Guests   *Guests
	Agent    *agent.Agent // runs the launcher's node
	Endpoint *transport.Endpoint

	cfg         Config
	log         *slog.Logger
	jobs        Jobs
	binaries    *binary.Finder
	binaryName  string // the secret name under which hubs serve the pilot binary
	provisioner *provision.Provisioner
	earlier     map[string]*record.EarlierSite // the previous launcher's saved state of each site, by site name; nil unless this launcher has taken over

	history    *record.OverlayHistory
	saveWanted chan struct{} // see [Session.requestSave]; has a buffer of one
	stored     sync.Map      // the functions of [Session.NoteStored], by job

	life       context.Context // lifetime of the network; ends last, because the clean-up needs it
	disconnect context.CancelFunc
	unwatch    func() bool    // stops watching the context of Open
	wg         sync.WaitGroup // waits for the node, the listeners, the ticker and saveOnRequest

	// adding serializes AddSite with the start of Close. The node's loop never takes it.
	adding    sync.Mutex
	closing   atomic.Bool
	listening bool // guarded by adding

	mu       sync.Mutex
	redialer gat.Asker // see [Session.RedirectPrompts]; may be nil
}

// NewID returns a random name for a session or a run.
func NewID() wire.SessionID {
	var five [5]byte
	rand.Read(five[:])
	return wire.SessionIDOf(five)
}

// Open starts a session without sites. The caller ends it with [Session.Close] or [Session.Leave].
// When ctx ends, the session starts no more pilots, but it stays connected for the clean-up.
// After an error nothing is left running.
func Open(ctx context.Context, cfg Config, jobs Jobs, streams Streams) (*Session, error) {
	s := &Session{
		cfg:        cfg,
		log:        cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)),
		jobs:       jobs,
		binaryName: rand.Text(),
		saveWanted: make(chan struct{}, 1),
	}
	s.Supply = newSupply(cfg.Pilots, s.giveUp)

	authority, err := s.openAuthority()
	if err != nil {
		return nil, err
	}
	identity, err := authority.Identity(wire.RoleLauncher, launcherSite)
	if err != nil {
		return nil, err
	}
	signer := authority.Signer(identity)

	s.Guests, err = newGuests(s, authority.Pin(), signer)
	if err != nil {
		return nil, err
	}
	s.Supply.expectsGuests = s.Guests.expected
	if err := s.newNode(identity, signer, streams); err != nil {
		return nil, err
	}

	public, err := s.openPublicPort()
	if err != nil {
		s.Endpoint.Close()
		return nil, err
	}

	s.life, s.disconnect = context.WithCancel(context.WithoutCancel(ctx))
	s.Agent.Swarms().SetSites(s.life, nil, cfg.UploadLimit, "")
	binaries := cfg.Pilots.Binary
	binaries.Log = func(text string) { cfg.Events.Emit(record.Warned{Text: text}) }
	binaries.Progress = cfg.Events.Progress
	s.binaries = binary.New(binaries)

	var network record.Overlay
	if cfg.Resumed != "" {
		network, _ = record.ReadOverlay(cfg.Record.Path) // without the previous launcher's network, the history starts empty
		s.earlier = cfg.Keys.Earlier(cfg.Record, cfg.Resumed, s.Agent, s.Supply.Over)
	}
	s.history = record.NewOverlayHistory(network)

	s.provisioner = s.newProvisioner(authority, signer)
	s.unwatch = context.AfterFunc(ctx, s.provisioner.Halt)

	s.wg.Go(func() { s.runNode(identity) })
	s.Guests.resume() // before any guest can connect
	if public != nil {
		s.wg.Go(func() { s.servePublic(public) })
	}
	s.wg.Go(s.tick)
	s.wg.Go(s.saveOnRequest)
	return s, nil
}

// newProvisioner returns the provisioner of the session's sites.
func (s *Session) newProvisioner(authority *ca.Authority, signer *ca.Signer) *provision.Provisioner {
	cfg := &s.cfg
	pilots := &s.cfg.Pilots
	login := cfg.Config()
	login.Ask = s.ask
	login.Polls = cfg.Polls
	login.Observe = cfg.Record.Operations.Observe
	settings := pilots.ProvisionConfig(s.ID(), cfg.Settings, cfg.Leases)
	settings.Poll = cfg.Poll
	settings.Boot.Pin = authority.Pin().String()
	settings.Socket = s.socketPath()
	settings.Loans = string(s.Loans())
	settings.BinaryName = s.binaryName

	return provision.New(s.life, settings, provision.Deps{
		Demand:       s.Supply,
		Observer:     s.Supply,
		Node:         s.Agent,
		Uptime:       s.Agent.System().Now,
		Signer:       signer,
		Links:        s.Endpoint,
		Hubs:         provision.HubClient{Endpoint: s.Endpoint},
		Binaries:     s.binaries,
		Rerouted:     s.jobs.Rerouted,
		DeleteStored: s.deleteStored,
		Login:        login,
		Early:        cfg.Early,
		Cloud:        cmp.Or(pilots.Cloud, new(cloud.Account)),
		Log:          s.log,
		Events:       cfg.Events,
		Run:          cfg.Record,
		Polls:        cfg.Polls,
		Keys:         cfg.Keys,
		Earlier:      s.earlier,

		OnlyCollects: cfg.Resumed != "" && cfg.Keys.Jobs[cfg.Resumed].Ended != "",
		OutSite:      pilots.OutSite,
	})
}

// ID returns the session's identifier, which is the name of its state directory.
func (s *Session) ID() wire.SessionID { return wire.SessionID(s.cfg.Record.Name) }

// Closing reports whether Close or Leave was called.
func (s *Session) Closing() bool { return s.closing.Load() }

// giveUp ends a job for which the sites have no room.
func (s *Session) giveUp(id wire.JobID) {
	if s.closing.Load() {
		return // the sites failed because their logins were cancelled, and Close ends the jobs itself
	}
	s.Agent.Do(func(now mono.Instant, n *core.Node) { n.Cancel(now, id, job.Sites, false) })
}

// tick does the periodic work until the session ends.
func (s *Session) tick() {
	ticker := timing.NewTicker(s.life, time.Second)
	defer ticker.Stop()
	var unsaved time.Duration // time since the last periodic request to save the network
	for {
		select {
		case <-ticker.C:
		case <-s.life.Done():
			return
		}

		s.jobs.Tick()
		s.Supply.tick()
		s.provisioner.Tick(time.Now())

		unsaved += time.Second
		if unsaved >= s.saveInterval() {
			unsaved = 0
			s.requestSave()
		}
		s.reportTransfers()
	}
}

// reportTransfers emits the traffic of each site for which it has changed.
func (s *Session) reportTransfers() {
	for _, site := range s.provisioner.Sites() {
		site.ReportTraffic()
	}
}

// Close cancels the jobs that still have a [Demand], ends all hubs and pilots, and removes the
// session's files at all sites. Undelivered results remain, unless the saved keys list no job that may need them.
// It takes a bounded time. [Session.Leftovers] lists what may remain.
// Only the first call of Close or Leave has an effect.
func (s *Session) Close() {
	if !s.beginClosing() {
		return
	}

	s.updateHistory()
	s.provisioner.Stop()

	ctx, cancel := timing.WithTimeout(context.WithoutCancel(s.life), cleanTimeout)
	defer cancel()
	for _, id := range s.Supply.jobs() {
		err := s.Agent.Call(ctx, func(now mono.Instant, n *core.Node) { n.Cancel(now, id, job.Interrupted, false) })
		if err != nil {
			s.log.Warn("cannot cancel the job", "job", id.Short(), "error", err)
		}
	}

	s.Guests.dismiss(ctx)
	hasUnfinishedJobs := s.cfg.Keys != nil && len(s.cfg.Keys.Runs()) > 0
	if !hasUnfinishedJobs && !s.provisioner.ExpectsResults() {
		s.provisioner.Discard()
	}
	s.provisioner.Clean(ctx, s.Supply.gaveUp())
	s.stopNode()
}

// Hurry makes a call of [Session.Close] stop waiting for slow schedulers.
func (s *Session) Hurry() { s.provisioner.Hurry() }

// IsOffline calls [provision.Provisioner.IsOffline].
func (s *Session) IsOffline(ctx context.Context) bool { return s.provisioner.IsOffline(ctx) }

// Leave disconnects from the sites without cleaning up. Hubs and pilots keep running as if the
// launcher had been killed, so that another launcher can take over.
func (s *Session) Leave() {
	if !s.beginClosing() {
		return
	}
	s.updateHistory()
	s.provisioner.Halt()
	s.stopNode()
}

// beginClosing marks the session as closing, and reports whether this is the first call.
func (s *Session) beginClosing() bool {
	s.adding.Lock()
	defer s.adding.Unlock()
	s.Supply.close()
	return !s.closing.Swap(true)
}

// stopNode ends the launcher's node and all logins.
func (s *Session) stopNode() {
	s.unwatch()
	s.disconnect()
	s.Endpoint.Close()
	s.binaries.Close()
	s.wg.Wait()
	s.reportTransfers()
	s.saveHistory()
	s.provisioner.Close()
}

// Leftovers returns the resources that the session created at sites and has not recorded as removed, with
// the reasons.
func (s *Session) Leftovers() []record.Leftover {
	ledger := s.cfg.Record.Ledger
	return record.LeftoversOf(ledger.All(), func(m record.Resource) hint.Failures {
		if site := s.Site(m.Site); site != nil {
			return site.UncleanReason()
		}
		return nil
	})
}
