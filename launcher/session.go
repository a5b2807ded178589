package launcher

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/bundle"
	"github.com/zorilla-grid/zorilla/launcher/cloud"
	"github.com/zorilla-grid/zorilla/launcher/machine"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/spread"
	"github.com/zorilla-grid/zorilla/launcher/supply"
	"github.com/zorilla-grid/zorilla/launcher/survey"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/hostnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/job"
	"github.com/zorilla-grid/zorilla/pilot/replica"
)

// Bounds on the end of a run.
const (
	haltPatience = 4 * time.Second  // for what is being made to be made no further
	cleanTimeout = time.Minute      // final clean-up of a site that answers, all in parallel
	stopPatience = 30 * time.Second // for a job that was cancelled gracefully to end
	stayPatience = 5 * time.Second  // after it, for results that are not home to be left where they are
)

// A session is an overlay with one CA: the record of everything made for it, this
// machine's node, the sites, and the jobs that run there.
type session struct {
	opts   Options
	id     wire.SessionID
	log    *slog.Logger
	began  time.Time
	oneJob bool // it ends with its job, and their records are one

	programs []string       // that pilots must have on their PATH: those of its only job
	survey   *survey.Survey // of the paths that this job names

	run    *runs.Dir
	polls  *runs.PollStore // what queueing systems answered
	events *runs.Emitter

	authority *ca.Authority
	signer    *ca.Signer
	ep        *transport.Endpoint
	agent     *agent.Agent
	replicas  *replica.Node
	socket    string // of this node, for the pilots on this machine
	pilots    *bundle.Finder
	program   string // the name by which hubs give theirs to compute nodes
	installed string // where packages of jobs stay on this machine; empty: they go

	sites  []*provision.Site // see all
	supply *supply.Supply
	cloud  *cloud.Account

	deploys sync.WaitGroup     // bringing up sites
	wg      sync.WaitGroup     // the agent and the listener
	life    context.Context    // of the network: ends last
	die     context.CancelFunc // ends it
	work    context.Context    // of bringing things up: ends when the last job has
	halt    context.CancelFunc // ends it
	closing atomic.Bool
	needs   sites.Needs  // of its first job, by which queues are asked for pilots
	going   atomic.Int32 // jobs that have not ended

	mu       sync.Mutex
	jobs     map[wire.JobID]*jobRun
	redialer runs.AskFunc // who logs in again, while somebody does
}

func newSession(opts Options) *session {
	opts.Command = runs.ShortCommand(runs.MaskEnv(opts.Command)) // it is written down in several places, and shared
	s := &session{opts: opts, began: time.Now(), log: opts.Log, program: rand.Text(), jobs: make(map[wire.JobID]*jobRun)}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	var five [5]byte
	rand.Read(five[:])
	s.id = wire.SessionIDOf(five)
	s.cloud = new(cloud.Account)
	s.supply = supply.New(s.over, s.giveUp)
	return s
}

// over reports whether nothing more is wanted of the sites.
func (s *session) over() bool { return s.closing.Load() || s.oneJob && s.going.Load() == 0 }

// giveUp ends a job for which the sites have no room.
func (s *session) giveUp(id wire.JobID) {
	s.agent.Do(func(now time.Duration, n *core.Node) { n.Cancel(now, id, job.Sites, false) })
}

// open makes the session's record. Out is the directory in which the user finds the
// results, where there is one for all.
func (s *session) open(ctx context.Context, out string) error {
	state, err := runs.OpenState(s.opts.State)
	if err != nil {
		return err
	}
	if s.polls, err = state.Polls(); err != nil {
		return err
	}
	dir, _ := os.Getwd()
	on := machine.Here()
	lease := s.lease()
	for _, site := range s.opts.Sites {
		lease = max(lease, s.leaseOf(site))
	}
	s.run, err = state.Create(runs.Begun{
		Run:     string(s.id),
		Time:    s.began,
		Command: s.opts.Command,
		Dir:     dir,
		Out:     out,
		PID:     os.Getpid(),
		Version: s.opts.Version,
		User:    runs.UserName(),
		Machine: on.Name,
		On:      &on,
		Lease:   lease.Seconds(),
	})
	if err != nil {
		return err
	}
	s.events = runs.NewEmitter(string(s.id), s.run.Journal, s.opts.Events)
	// The network outlives the user's patience: clean-up needs it.
	s.life, s.die = context.WithCancel(context.WithoutCancel(ctx))
	s.work, s.halt = context.WithCancel(ctx)
	return nil
}

// shared is what the session's sites have of it.
func (s *session) shared() *provision.Shared {
	cfg := s.opts.Config()
	cfg.Ask, cfg.Polls, cfg.Observe = s.ask, s.polls, s.run.Operations.Observe
	return &provision.Shared{
		ID: s.id, Sites: s.opts.Sites, Lease: s.lease(), Patience: s.patience(), Poll: s.opts.Poll, Verbose: s.opts.Verbose, OneJob: s.oneJob, Sweep: s.needs.Elastic, Programs: s.programs, Survey: s.survey,
		Jobs: s.supply, Cloud: s.cloud, Life: s.life, Work: s.work, Deploys: &s.deploys,
		Gat: cfg, Log: s.log, Events: s.events, Run: s.run, Polls: s.polls,
		Pin: s.authority.Pin().String(), Signer: s.signer, Agent: s.agent, Endpoint: s.ep, Socket: s.socket, Moved: s.moved,
		Pilots: s.pilots, Program: s.program, Installed: s.installed,
	}
}

// everySite returns the sites whose kind is known.
func (s *session) everySite() []*provision.Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sites)
}

// site returns the site of a name, nil if there is none.
func (s *session) site(name string) *provision.Site {
	all := s.everySite()
	i := slices.IndexFunc(all, func(r *provision.Site) bool { return r.Name() == name })
	if i < 0 {
		return nil
	}
	return all[i]
}

// add takes a site among those that pilots come from.
func (s *session) add(r *provision.Site) {
	s.mu.Lock()
	s.sites = append(s.sites, r)
	s.mu.Unlock()
	s.supply.Add(r)
}

// look finds out of what kind a site is, and brings it up.
func (s *session) look(r *provision.Site, added func()) {
	r.Look(s.work, func(site *sites.Site) *sites.Site {
		if site.Batch() {
			s.events.Emit(runs.Noted{Site: site.Name, Text: fmt.Sprintf("it has %s, so pilots go through its queue; --site ssh://... means the host itself", site.Kind.Queue)})
		}
		site, text := site.Sized(s.needs)
		if text != "" {
			s.events.Emit(runs.Noted{Site: site.Name, Text: text})
		}
		return site
	})
	s.add(r)
	added()
	r.Run(s.work)
}

// size decides what queueing systems are to be asked for by a job, where the sites do not say
// it, and returns what is to be told of that.
func (s *session) size(job *Job) (notes []runs.Noted) {
	s.needs = sites.Needs{Workers: job.Workers, Elastic: job.Sweep != nil, Cores: job.Cores, GPUs: job.GPUs, Memory: job.Memory, Script: job.Script}
	if text := sites.UnknownEverywhere(job.Script, s.opts.Sites); text != "" {
		notes = append(notes, runs.Noted{Text: text})
	}
	s.needs.Unpaid = slices.ContainsFunc(s.opts.Sites, func(site *sites.Site) bool { return !site.Kind.MakesHosts })
	s.opts.Sites = slices.Clone(s.opts.Sites)
	for i, site := range s.opts.Sites {
		sized, text := site.Sized(s.needs)
		s.opts.Sites[i] = sized
		if text != "" {
			notes = append(notes, runs.Noted{Site: site.Name, Text: text})
		}
	}
	return notes
}

// start makes the network and brings up the sites, which goes on after it returns.
func (s *session) start() error {
	if err := s.network(s.life); err != nil {
		return err
	}
	s.pilots = bundle.New(bundle.Options{Pilot: s.opts.Pilot, Log: func(text string) { s.events.Emit(runs.Warned{Text: text}) }})
	common := s.shared()
	var begin []func()
	for _, site := range s.opts.Sites {
		r, err := provision.New(common, site)
		if err != nil {
			return &usageError{err}
		}
		if site.Look {
			added := s.supply.Expect()
			begin = append(begin, func() { s.look(r, added) })
			continue
		}
		s.add(r)
		begin = append(begin, func() { r.Run(s.work) })
	}
	for _, f := range begin {
		s.deploys.Go(f)
	}
	s.wg.Go(func() { s.tellTransfers(s.life) })
	return nil
}

// tellTransfers tells once a second what has moved to and from the sites.
func (s *session) tellTransfers(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	told := make(map[string]runs.Transferred)
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		for _, j := range s.all() {
			j.lookAtOut()
			j.tellSent(false)
		}
		for _, r := range s.everySite() {
			if t := r.Transferred(); t != told[t.Site] && (t.Up > 0 || t.Down > 0) {
				told[t.Site] = t
				s.events.Emit(t)
			}
		}
	}
}

// launcherSite is the site of the launcher itself.
const launcherSite = "launcher"

// network makes the session's CA and this machine's node.
func (s *session) network(ctx context.Context) (err error) {
	if s.authority, err = ca.NewAuthority(s.id, 0); err != nil {
		return err
	}
	identity, err := s.authority.Identity(wire.RoleLauncher, launcherSite)
	if err != nil {
		return err
	}
	s.signer = s.authority.Signer(identity)
	s.agent = agent.New(s, s.log)
	s.agent.Handle(s.effects)
	s.agent.Swarms().SetSites(ctx, spread.Bandwidths(s.opts.Sites), s.opts.UploadLimit, spread.Metered(s.opts.Sites)...)
	cfg := transport.Config{Identity: identity, Signer: s.signer, Logger: s.log, Handlers: s.agent.Handlers(), Network: hostnet.New(), NoListen: true}
	cfg.Handlers[wire.StreamOutput] = s.output
	cfg.Handlers[wire.StreamPackages] = s.servePackages
	s.replicas = replica.New(filepath.Join(s.run.Path, runs.SavedPrefix+"versions"))
	s.replicas.Handle(cfg.Handlers, s.answerVersions)
	if s.ep, err = transport.New(cfg); err != nil {
		return err
	}
	s.replicas.Endpoint = s.ep
	s.socket = filepath.Join(s.run.Path, runs.NodeSocket)
	l, err := agent.ListenUnix(s.socket)
	if err != nil {
		return err
	}
	s.wg.Go(func() {
		if err := s.ep.Serve(ctx, l, transport.Local); err != nil && ctx.Err() == nil {
			s.log.Error("listening ended", "error", err)
		}
		l.Close()
		os.Remove(s.socket)
	})
	node := agent.Member(identity)
	node.Lease, node.Alone = s.patience(), s.lease()
	node.Name, _ = os.Hostname()
	for _, site := range s.opts.Sites {
		if site.Local() {
			node.Near = append(node.Near, site.Name)
		}
	}
	s.wg.Go(func() { s.agent.Run(ctx, s.ep, node) })
	return nil
}

// DefaultLease is how long workers go on without this machine: overnight.
const DefaultLease = 16 * time.Hour

func (s *session) lease() time.Duration { return cmp.Or(s.opts.Lease, DefaultLease) }

func (s *session) patience() time.Duration {
	return cmp.Or(s.opts.Patience, min(s.lease(), core.DefaultLease))
}

func (s *session) leaseOf(site *sites.Site) time.Duration { return cmp.Or(site.Lease, s.lease()) }

// close takes everything down, at every site at once, within bounds.
func (s *session) close() {
	s.closing.Store(true)
	s.halt()
	ctx, done := context.WithTimeout(context.Background(), cleanTimeout)
	defer done()
	// What is being made is made no further, and known, before it is removed.
	stopped := make(chan struct{})
	go func() { s.deploys.Wait(); close(stopped) }()
	select {
	case <-stopped:
	case <-time.After(haltPatience):
	}
	if s.agent != nil {
		for _, j := range s.all() {
			s.agent.Call(ctx, func(now time.Duration, n *core.Node) { n.Cancel(now, j.jobID, job.Interrupted, false) })
		}
	}
	var wg sync.WaitGroup
	for _, r := range s.everySite() {
		wg.Go(func() { r.Finish(ctx) })
	}
	wg.Wait()
	s.die()
	if s.ep != nil {
		s.ep.Close()
	}
	if s.pilots != nil {
		s.pilots.Close()
	}
	s.wg.Wait()
	for _, r := range s.everySite() {
		r.Close()
	}
}

// reasonOf says why a thing was not removed.
func (s *session) reasonOf(m runs.Made) string {
	if r := s.site(m.Site); r != nil {
		return r.UncleanReason()
	}
	return ""
}
