package runner

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// MaxJobs is the maximum number of jobs that run in a session at a time. Further jobs wait. It is lower
// than [core.MaxJobs], because a node also needs room for jobs that have ended.
const MaxJobs = 200

// A Runner runs jobs in one session. Its methods are safe for concurrent use.
type Runner struct {
	*sessionRecord

	cfg      Config
	log      *slog.Logger
	session  *session.Session
	agent    *agent.Agent
	supply   *session.Supply
	jobs     *jobTable
	replicas *replica.Node // holds checkpoints and live files; jobs read it after the session has closed

	installed installedLayers

	// startSites adds the sites of cfg to the session. Only the first call has an effect.
	startSites func() error
	adding     sync.Mutex // serializes AddSite, so that keys and session list the sites in the same order

	updating chan struct{} // semaphore that admits one update at a time, and guards [jobRun].limit

	slots    chan struct{}  // semaphore that limits the running jobs to MaxJobs
	calls    sync.WaitGroup // running calls of RunJob
	stopping chan struct{}  // closed when no more jobs are accepted
	done     chan struct{}  // closed when result is set
	result   Result

	mu      sync.Mutex
	active  int       // calls of RunJob that have not returned
	lastUse time.Time // when RunJob last returned, by the wall clock, which advances during sleep too
}

// newRunner opens a session that writes to rec. It does not log in to any site until the first job
// executes or startSites is called. The caller must finally call down or leave, and then close rec.
func newRunner(ctx context.Context, cfg Config, pilots session.Pilots, rec *sessionRecord, jobs *jobTable) (*Runner, error) {
	versions := filepath.Join(rec.dir.Path, record.SavedPrefix+"versions")
	// Delete the stored chunks of checkpoints and live files: only the killed launcher knew which files
	// they belong to.
	if rec.resumed != "" {
		if err := disk.Remove(versions); err != nil {
			return nil, err
		}
	}

	r := &Runner{
		cfg:           cfg,
		log:           cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)),
		sessionRecord: rec,
		jobs:          jobs,
		replicas:      replica.New(versions),
		slots:         make(chan struct{}, MaxJobs),
		updating:      make(chan struct{}, 1),
		stopping:      make(chan struct{}),
		done:          make(chan struct{}),
		lastUse:       time.Now().Round(0),
	}

	pilots.Binary = binary.Options{Pilot: cfg.Pilot, Self: cfg.SelfPilot}
	s, err := session.Open(progress.WithReporter(ctx, rec.events.Progress), session.Config{
		Access:   cfg.Access,
		Settings: cfg.Settings,
		Record:   rec.dir,
		Events:   rec.events,
		Polls:    rec.polls,
		Keys:     rec.keys,
		Resumed:  rec.resumed,
		Early:    cfg.Early,
		Leases:   cfg.leases(),
		Pilots:   pilots,
		Poll:     cfg.Poll,
	}, jobs, r.streams())
	if err != nil {
		return nil, err
	}

	r.session = s
	r.agent = s.Agent
	r.supply = s.Supply
	r.replicas.Endpoint = s.Endpoint
	r.startSites = sync.OnceValue(func() error {
		for _, c := range rec.keys.SiteUpdates() { // those of an earlier launcher
			r.changeSite(c)
		}
		err := s.AddSite(cfg.Sites...)
		if _, ok := errors.AsType[*session.SiteError](err); ok {
			return &inputs.UsageError{Err: err}
		}
		return err
	})
	return r, nil
}

// streams returns the handlers of the streams that pilots and hubs open for jobs.
func (r *Runner) streams() session.Streams {
	streams := session.Streams{
		wire.StreamChannel:      transport.HandleStream(r.serveChannel),
		wire.StreamInputs:       transport.HandleStream(r.serveInputs),
		wire.StreamStdin:        transport.HandleStream(r.serveStdin),
		wire.StreamOutput:       transport.HandleStream(r.serveOutput),
		wire.StreamPackages:     transport.HandleStream(r.servePackages),
		wire.StreamInventory:    transport.HandleStream(r.serveInventory),
		wire.StreamAccess:       r.serveReversePort,
		wire.StreamManagerFiles: transport.Handle(r.serveManagerFiles),
	}
	r.replicas.Handle(streams, r.answerVersions)
	return streams
}

// serveOutput receives the stdout or stderr of one worker.
func (r *Runner) serveOutput(ctx context.Context, st *transport.Stream, out *wire.Output) {
	if !r.jobs.with(ctx, out.Job, func(ctx context.Context, j *jobRun) { j.outputs.Serve(ctx, st, *out) }) {
		r.log.Warn("refused output for an unknown job", "peer", st.Peer().ID.Short())
		st.Reset()
	}
}

// serveReversePort handles a pilot's request for a port of this machine that a job shares with --share.
func (r *Runner) serveReversePort(ctx context.Context, st *transport.Stream) {
	servePilot(ctx, st, st.Peer().ID, func(id wire.JobID) *gateway {
		if j := r.jobs.get(id); j != nil {
			return j.gateway
		}
		return nil
	})
}

// name returns the name of the session.
func (r *Runner) name() string { return cmp.Or(r.cfg.Name, r.dir.Name) }

// outlivesLauncher reports whether the session's jobs may continue after this process has died. Those of a session
// without a name belong to the program that has opened it.
func (r *Runner) outlivesLauncher() bool {
	return r.cfg.Name != "" || r.session.Dedicated() || r.resumed != ""
}

// Sites returns the sites of the session, without the dropped ones. The caller must not change them.
func (r *Runner) Sites() []*sites.Site {
	return slices.DeleteFunc(r.session.Sites(), func(s *sites.Site) bool { return r.session.IsDropped(s.Name) })
}

// AskFiles answers a query about the files of one of the session's sites.
func (r *Runner) AskFiles(ctx context.Context, q sitefiles.Query) (sitefiles.Reply, error) {
	return r.session.AskFiles(ctx, q)
}

// Overlay returns the overlay network as the launcher sees it.
func (r *Runner) Overlay(ctx context.Context) (record.Overlay, error) { return r.session.Overlay(ctx) }

// Exhausted returns an error if no pilot is up and no site can provide one. The channel is closed
// when the answer may have changed.
func (r *Runner) Exhausted() (changed <-chan struct{}, err error) {
	changed = r.supply.NextChange()
	return changed, r.supply.Exhausted()
}

// serveControl opens the socket in a run's state directory through which other zorilla commands control
// the run. For the socket of a job, run is its name and addActions adds its actions. Otherwise they are empty.
func (r *Runner) serveControl(dir *record.Dir, run string, cancel func(now bool), addActions func(*control.RunActions)) (*control.Server, error) {
	actions := control.RunActions{Cancel: cancel, Redial: r.session.Redial, Overlay: r.session.Overlay, Guests: r.session.Guests}
	actions.Update = func(ctx context.Context, u control.Update, client *control.Stream) (control.UpdateReply, error) {
		return r.update(ctx, run, u, client)
	}
	if addActions != nil {
		addActions(&actions)
	}
	return control.ServeRun(r.agent.System(), dir, actions)
}

// down cleans up at all sites, and removes the jobs that are still in the session.
func (r *Runner) down() { r.disconnect(r.session.Close) }

// leave disconnects from the sites without cleaning up. Their hubs and pilots keep running until another
// launcher takes over.
func (r *Runner) leave() { r.disconnect(r.session.Leave) }

// disconnect ends the session with closeSession. Jobs are removed afterwards, so that they receive
// the last output of their workers.
func (r *Runner) disconnect(closeSession func()) {
	jobs := r.jobs.all()
	for _, j := range jobs {
		j.halt()
	}
	closeSession()
	for _, j := range jobs {
		r.remove(j)
	}
	r.replicas.Store.Close() // ignore the error: remaining files are removed with the run's directory
}

// forgetJob records that no other launcher may take over a run.
func (r *Runner) forgetJob(run string) {
	if err := r.keys.Forget(run); err != nil {
		r.log.Warn("cannot remove the keys of the job", "error", err)
	}
}

// Info is the state of a session: its sites, pilots and jobs.
type Info struct {
	Name, Run    string
	Size         sites.Size // the resources that the session was started with
	Remote       bool       // some site is another machine
	RemoteSites  []string   // the names of the sites that are other machines
	Sites        []record.SiteChanged
	PackageSites []software.Site           // the properties of each site that determine its packages
	Addresses    map[string]string         // the [sites.Site.Address] of each site, by name
	Setups       map[string]workload.Setup // by the name of the site
	Installed    map[string][]wire.Digest  // by site: the layers of packages that some pilot that is up has installed
	Pilots       []wire.Peer               // the pilots that are up
	Jobs         []JobInfo                 // the jobs that have not ended, oldest first
	Ended        int                       // the number of jobs that have ended
}

// RequiresSandbox reports whether some site runs all jobs in a sandbox.
func (info *Info) RequiresSandbox() bool {
	return slices.ContainsFunc(info.PackageSites, func(s software.Site) bool { return s.Sandbox })
}

// Slots returns the number of slots of all pilots that are up.
func (info *Info) Slots() (n int) {
	for _, pilot := range info.Pilots {
		n += int(pilot.Offer.Slots)
	}
	return n
}

// JobInfo is the state of one job of a session.
type JobInfo struct {
	Run         string
	Command     []string
	Began       time.Time
	Workers     int  // the number of running workers
	Waits       bool // the job waits for more slots
	CoreSeconds float64
}

// Info returns the state of the session.
func (r *Runner) Info() Info {
	list := r.Sites()
	info := Info{
		Name:   r.name(),
		Run:    r.dir.Name,
		Size:   r.cfg.Request.Size,
		Remote: hasRemoteSite(list),
		Pilots: r.supply.Pilots(),
	}
	info.Installed = r.installed.bySite(info.Pilots)
	info.PackageSites = PackageSites(list)
	info.Addresses = sites.Addresses(list)
	info.RemoteSites = sites.NamesOf(list, provision.IsRemote)
	info.Setups = make(map[string]workload.Setup)
	for _, site := range list {
		info.Setups[site.Name] = workload.Setup{Lines: site.Setup, IsRemote: provision.IsRemote(site)}
	}

	var jobs []*jobRun
	jobs, info.Ended, info.Sites = r.jobs.state(list)
	for _, j := range jobs {
		info.Jobs = append(info.Jobs, j.info())
	}
	slices.SortFunc(info.Jobs, func(a, b JobInfo) int { return a.Began.Compare(b.Began) })
	return info
}
