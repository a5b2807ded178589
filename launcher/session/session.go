package session

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// Bounds on the end of a session.
const (
	cleanTimeout = time.Minute // final clean-up of a site that answers, all in parallel
)

// Config describes a session. Package launcher documents the fields that the user sets.
type Config struct {
	sites.Access

	Sites           []*sites.Site
	State           string
	Lease, Patience time.Duration
	Poll            time.Duration
	UploadLimit     int64
	Pilot, Version  string
	Command         []string
	Verbose         bool
	Events          func(record.Event)
}

// Jobs are the functions by which a session passes on what concerns its jobs.
type Jobs struct {
	Home     agent.Home // gets all events of this machine's node
	Effects  func(context.Context, core.Effects)
	Streams  map[wire.StreamKind]transport.Handler
	Versions replica.AnswerFunc
	Moved    func(wire.NodeID) // there is a better path to a node
	Tick     func()            // called once a second
}

// A Session is an overlay with one CA: the record of everything made for it, this
// machine's node, and the sites.
type Session struct {
	ID     wire.SessionID
	Log    *slog.Logger
	Sites  []*sites.Site
	Supply *Supply

	// The caller may set these before Start.
	OneJob    bool          // it ends with its job
	Name      string        // of one that stays
	Idle      time.Duration // for which its pilots wait for work
	Programs  []string      // that pilots must have on their PATH: those of its only job
	Paths     []string      // that this job names and this machine lacks
	Installed string        // where packages of jobs stay on this machine; empty: they go
	Cloud     *cloud.Account

	JobNetwork bool         // its only job may need a network of its own
	Keys       *record.Keys // are saved, so that another launcher can take over; nil: none can
	Resumed    string       // the run of the sweep that this one takes over: Open finds the record and the keys by ID

	// Open sets these.
	State  *record.State
	Run    *record.Dir
	Events *record.Emitter
	Life   context.Context // of the network: ends last
	Work   context.Context // of bringing things up: ends with Close

	// Start sets these.
	Endpoint *transport.Endpoint
	Agent    *agent.Agent
	Replicas *replica.Node

	opts      Config
	jobs      Jobs
	began     time.Time
	needs     sites.Needs       // by which queues are asked for pilots
	polls     *record.PollStore // what queueing systems answered
	authority *ca.Authority
	signer    *ca.Signer
	socket    string // of this node, for the pilots on this machine
	pilots    *binary.Finder
	program   string // the name by which hubs give theirs to compute nodes
	earlier   map[string]*record.SavedSite

	wg        sync.WaitGroup     // the agent and the listener
	die, halt context.CancelFunc // end Life and Work
	closing   atomic.Bool
	done      atomic.Bool // its only job has ended

	mu          sync.Mutex
	provisioner *provision.Provisioner // nil before Start
	redialer    gat.Asker              // who logs in again, while somebody does
}

// New returns a session that has made nothing yet.
func New(opts Config) *Session {
	s := &Session{opts: opts, began: time.Now(), Log: opts.Log, Sites: opts.Sites, program: rand.Text()}
	if s.Log == nil {
		s.Log = slog.New(slog.DiscardHandler)
	}
	s.ID = NewID()
	s.Cloud = new(cloud.Account)
	s.Supply = NewSupply(s.over, s.giveUp)
	return s
}

// NewID returns a random name for a run.
func NewID() wire.SessionID {
	var five [5]byte
	rand.Read(five[:])
	return wire.SessionIDOf(five)
}

// over reports whether nothing more is wanted of the sites.
func (s *Session) over() bool { return s.closing.Load() || s.done.Load() }

// JobEnded tells the session that one of its jobs has ended.
func (s *Session) JobEnded() { s.done.Store(s.OneJob) }

// Closing reports whether Close was called.
func (s *Session) Closing() bool { return s.closing.Load() }

// Go runs f, which must return when Life ends. Close waits for it.
func (s *Session) Go(f func()) { s.wg.Go(f) }

// giveUp ends a job for which the sites have no room.
func (s *Session) giveUp(id wire.JobID) {
	s.Agent.Do(func(now time.Duration, n *core.Node) { n.Cancel(now, id, job.Sites, false) })
}

// Open makes the session's record. Out is the directory in which the user finds the
// results, where there is one for all.
func (s *Session) Open(ctx context.Context, out string) error {
	state, err := record.OpenState(s.opts.State)
	if err != nil {
		return err
	}
	if s.polls, err = state.Polls(); err != nil {
		return err
	}
	dir, _ := os.Getwd()
	on := record.OnThisMachine()
	lease := s.Lease()
	for _, site := range s.Sites {
		lease = max(lease, s.LeaseOf(site))
	}
	s.State = state
	begun := record.Begun{
		Name:    s.Name,
		Run:     string(s.ID),
		Time:    s.began,
		Command: s.opts.Command,
		Dir:     dir,
		Out:     out,
		PID:     os.Getpid(),
		Version: s.opts.Version,
		User:    record.UserName(),
		Machine: on.Name,
		On:      &on,
		Lease:   lease.Seconds(),
	}
	if s.Resumed != "" {
		err = s.reopen()
	} else {
		s.Run, err = state.Create(begun)
	}
	if err != nil {
		return err
	}
	s.Events = record.NewEmitter(string(s.ID), s.Run.Journal, s.opts.Events)
	// The network outlives the user's patience: clean-up needs it.
	s.Life, s.die = context.WithCancel(context.WithoutCancel(ctx))
	s.Work, s.halt = context.WithCancel(ctx)
	return nil
}

// newProvisioner returns the provisioner of the session's sites.
func (s *Session) newProvisioner() *provision.Provisioner {
	login := s.opts.Config()
	login.Ask, login.Polls, login.Observe = s.ask, s.polls, s.Run.Operations.Observe
	cfg := provision.Config{
		Session:    s.ID,
		Needs:      s.needs,
		Lease:      s.Lease(),
		AgentLease: s.Patience(),
		Idle:       s.Idle,
		Poll:       s.opts.Poll,
		Verbose:    s.opts.Verbose,
		Boot: boot.Record{
			Pin:        s.authority.Pin().String(),
			Programs:   s.Programs,
			JobNetwork: s.JobNetwork || !s.OneJob,
			ManyJobs:   !s.OneJob,
		},
		Paths:      s.Paths,
		Socket:     s.socket,
		BinaryName: s.program,
		PackageDir: s.Installed,
	}
	return provision.New(s.Life, cfg, provision.Deps{
		Demand:   s.Supply,
		Observer: s.Supply,
		Node:     s.Agent,
		Signer:   s.signer,
		Links:    s.Endpoint,
		Hubs:     provision.HubClient{Endpoint: s.Endpoint},
		Binaries: s.pilots,
		Rerouted: s.jobs.Moved,
		Login:    login,
		Cloud:    s.Cloud,
		Log:      s.Log,
		Events:   s.Events,
		Run:      s.Run,
		Polls:    s.polls,
		Keys:     s.Keys,
		Earlier:  s.earlier,
	})
}

// Provisioned returns the sites whose kind is known.
func (s *Session) Provisioned() []*provision.Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.provisioner == nil {
		return nil
	}
	return s.provisioner.Sites()
}

// Site returns the site of a name, nil if there is none.
func (s *Session) Site(name string) *provision.Site {
	all := s.Provisioned()
	i := slices.IndexFunc(all, func(r *provision.Site) bool { return r.Name() == name })
	if i < 0 {
		return nil
	}
	return all[i]
}

// Size decides what queueing systems are to be asked for by a job, where the sites do not say
// it, and returns what is to be told of that.
func (s *Session) Size(needs sites.Needs) (notes []record.Noted) {
	s.needs = needs
	if text := sites.UnknownEverywhere(needs.Script, s.Sites); text != "" {
		notes = append(notes, record.Noted{Text: text})
	}
	s.needs.Unpaid = slices.ContainsFunc(s.Sites, func(site *sites.Site) bool { return !site.Kind.MakesHosts })
	s.Sites = slices.Clone(s.Sites)
	for i, site := range s.Sites {
		sized, text := site.Sized(s.needs)
		s.Sites[i] = sized
		if text != "" {
			notes = append(notes, record.Noted{Site: site.Name, Text: text})
		}
	}
	return notes
}

// A SiteError is a mistake in the description of a site.
type SiteError struct{ error }

func (e *SiteError) Unwrap() error { return e.error }

// Start makes the network and brings up the sites, which goes on after it returns.
func (s *Session) Start(jobs Jobs) error {
	s.jobs = jobs
	if err := s.network(s.Life); err != nil {
		return err
	}
	s.pilots = binary.New(binary.Options{Pilot: s.opts.Pilot, Log: func(text string) { s.Events.Emit(record.Warned{Text: text}) }})
	if s.Resumed != "" {
		s.earlier = s.Keys.Earlier(s.Run, s.Resumed, s.Agent, s.over)
	}
	p := s.newProvisioner()
	s.mu.Lock()
	s.provisioner = p
	s.mu.Unlock()
	if err := p.Add(s.Sites...); err != nil {
		return &SiteError{err}
	}
	context.AfterFunc(s.Work, p.Halt)
	s.wg.Go(func() { s.tellTransfers(s.Life) })
	return nil
}

// tellTransfers tells once a second what has moved to and from the sites.
func (s *Session) tellTransfers(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	told := make(map[string]record.Transferred)
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		s.jobs.Tick()
		for _, r := range s.Provisioned() {
			if t := r.Transferred(); t != told[t.Site] && (t.Up > 0 || t.Down > 0) {
				told[t.Site] = t
				s.Events.Emit(t)
			}
		}
	}
}

// DefaultLease is how long workers go on without this machine: overnight.
const DefaultLease = 16 * time.Hour

// Lease is how long workers go on without this machine.
func (s *Session) Lease() time.Duration { return cmp.Or(s.opts.Lease, DefaultLease) }

// Patience is how long everything else lives without this machine.
func (s *Session) Patience() time.Duration {
	return cmp.Or(s.opts.Patience, min(s.Lease(), core.DefaultLease))
}

// LeaseOf is the lease of workers at a site.
func (s *Session) LeaseOf(site *sites.Site) time.Duration { return cmp.Or(site.Lease, s.Lease()) }

// Close cancels the given jobs and takes everything down, at every site at once, within bounds.
func (s *Session) Close(jobs []wire.JobID) {
	s.closing.Store(true)
	if s.provisioner != nil {
		s.provisioner.Stop()
	}
	s.halt()
	ctx, done := context.WithTimeout(context.Background(), cleanTimeout)
	defer done()
	if s.Agent != nil {
		for _, id := range jobs {
			s.Agent.Call(ctx, func(now time.Duration, n *core.Node) { n.Cancel(now, id, job.Interrupted, false) })
		}
	}
	if s.provisioner != nil {
		s.provisioner.Clean(ctx, s.Supply.GaveUp())
	}
	s.disconnect()
}

// disconnect ends this machine's node and the logins.
func (s *Session) disconnect() {
	s.die()
	if s.Endpoint != nil {
		s.Endpoint.Close()
	}
	if s.pilots != nil {
		s.pilots.Close()
	}
	s.wg.Wait()
	if s.provisioner != nil {
		s.provisioner.Close()
	}
}

// ReasonOf says why a thing was not removed.
func (s *Session) ReasonOf(m record.Made) string {
	if r := s.Site(m.Site); r != nil {
		return r.UncleanReason()
	}
	return ""
}

// SitesThat returns the names of some sites.
func (s *Session) SitesThat(are func(*sites.Site) bool) []string {
	return sites.Names(slices.DeleteFunc(slices.Clone(s.Sites), func(site *sites.Site) bool { return !are(site) }))
}

// DataStaysAt returns the names of the sites whose workers' files must not go to other sites.
func (s *Session) DataStaysAt() []string {
	return s.SitesThat(func(site *sites.Site) bool { return site.DataStaysAtSite })
}
