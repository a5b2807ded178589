package hub

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/pilot/hub/internal/outdir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxStoring is the number of sets that are downloaded into one output directory at a time.
const maxStoring = 8

var errNoOutDir = errors.New("the hub has no output directory for the job")

// outDirs writes the results of jobs to directories on the hub's host. Only a launcher can name such a directory. It is
// outside the hub's quota, and remains when the hub exits. outDirs is safe for concurrent use.
type outDirs struct {
	agent *agent.Agent
	ctx   context.Context // ends when the hub closes
	site  string
	base  string // the directory of all session directories, which "zorilla gc" may remove
	log   *slog.Logger

	accountUmask   func() disk.Umask
	hasUndelivered func(wire.JobID) bool // reports whether the host has results that no launcher has released

	mu  sync.Mutex
	all map[wire.JobID]*openDir
}

// An openDir is an output directory, and the requests that use it.
type openDir struct {
	*outdir.Dir
	ctx     context.Context // ends when the job's launcher ends the directory
	cancel  context.CancelFunc
	users   sync.WaitGroup
	storing *semaphore.Weighted
}

func newOutDirs(ctx context.Context, cfg Config) *outDirs {
	return &outDirs{
		agent: cfg.Agent,
		ctx:   ctx,
		site:  cfg.Boot.Site,
		base:  cfg.Boot.Base,
		log:   cfg.Log,
		all:   make(map[wire.JobID]*openDir),

		accountUmask: sync.OnceValue(func() disk.Umask { return loginUmask(ctx, cfg) }),
	}
}

// loginTimeout limits the wait for the account's login shell.
const loginTimeout = 2 * time.Minute

// loginUmask returns the umask of the account's login shell, or 077 if that does not answer. It returns zero if the
// site has no login of its own.
func loginUmask(ctx context.Context, cfg Config) disk.Umask {
	if cfg.Boot.Container || loginenv.FromTerminal() {
		return 0
	}

	var shells loginenv.Shells
	defer shells.Wait()
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()

	login, err := shells.Environment(ctx, os.Environ())
	if login.Umask == 0 {
		cfg.Log.Warn("cannot read the account's umask, so results are private", "error", err)
		return disk.NewUmask(0o077)
	}
	return login.Umask
}

// serveLauncher answers a launcher's request about the output directory of a job.
func (o *outDirs) serveLauncher(ctx context.Context, from transport.Peer, m *wire.OutRequest) *wire.OutReply {
	var withheld []string
	var err error
	switch {
	case m.Open != nil:
		err = o.open(m.Job, m.Open)
	case m.Store != nil:
		err = o.use(m.Job, func(d *openDir) (err error) {
			withheld, err = o.store(d, m.Store)
			return err
		})
	case m.Place != nil:
		err = o.use(m.Job, func(d *openDir) error { return d.Place(m.Place) })
	default:
		err = o.end(ctx, from.ID, m.Job, m.End)
	}

	reply := o.reply(err)
	size := 0
	for _, name := range withheld {
		size += len(name) + 1
		reply.More = size > wire.MaxWithheld
		if !reply.More {
			reply.Withheld = append(reply.Withheld, []byte(name))
		}
	}
	return reply
}

// servePilot stores the results that a pilot of this site offers, and shows them in the output directory.
func (o *outDirs) servePilot(_ context.Context, from transport.Peer, set *wire.OutSet) *wire.OutReply {
	if from.Role != wire.RolePilot || from.Site != o.site {
		return o.reply(core.ErrNotSitePilot)
	}
	return o.reply(o.use(set.Job, func(d *openDir) error {
		if _, err := o.store(d, &wire.StoreOut{Set: *set, Holder: from.ID, Trusted: true}); err != nil {
			return err
		}
		return d.Preview(set)
	}))
}

// reply returns the reply that reports err, which may be nil.
func (o *outDirs) reply(err error) *wire.OutReply {
	if err == nil {
		return new(wire.OutReply)
	}
	o.log.Warn("cannot write results to the output directory", "error", err)

	fault := wire.OutSource
	switch {
	case errors.Is(err, disk.ErrFull):
		fault = wire.OutFull
	case errors.Is(err, staging.ErrDestination):
		fault = wire.OutUnwritable
	case errors.Is(err, outdir.ErrOccupied):
		fault = wire.OutOccupied
	case errors.Is(err, staging.ErrTooLarge), errors.Is(err, outdir.ErrMissing), errors.Is(err, outdir.ErrUnplaced),
		errors.Is(err, errNoOutDir):
		fault = wire.OutRefused
	}

	// The paths in an error of the disk are temporary ones.
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	} else if e, ok := errors.AsType[*os.LinkError](err); ok {
		err = e.Err
	} else if fault == wire.OutFull {
		err = disk.ErrFull
	}
	return &wire.OutReply{Error: wire.Text(err.Error()), Fault: fault}
}

func (o *outDirs) open(job wire.JobID, m *wire.OpenOut) error {
	umask := disk.Umask(m.Umask)
	if umask != disk.NewUmask(0o077) {
		umask = cmp.Or(o.accountUmask(), umask)
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	if o.all[job] != nil {
		return nil
	}
	if disk.IsInside(o.base, m.Path) {
		return errors.New("zorilla removes the files in " + o.base)
	}

	dir, err := outdir.Open(job, m, umask, o.agent.System().SyncTrees)
	if err != nil {
		return err
	}
	d := &openDir{Dir: dir, storing: semaphore.NewWeighted(maxStoring)}
	d.ctx, d.cancel = context.WithCancel(o.ctx)
	o.all[job] = d
	return nil
}

// use calls f with the output directory of a job, which remains open until f returns.
func (o *outDirs) use(job wire.JobID, f func(*openDir) error) error {
	o.mu.Lock()
	d := o.all[job]
	if d == nil {
		o.mu.Unlock()
		return errNoOutDir
	}
	d.users.Add(1)
	o.mu.Unlock()

	defer d.users.Done()
	return f(d)
}

// store downloads a set from its holder, unless it is stored already. The download does not end with the request, because
// the launcher and a pilot may both wait for it.
func (o *outDirs) store(d *openDir, m *wire.StoreOut) (withheld []string, err error) {
	if !d.Has(&m.Set) {
		if err := d.storing.Acquire(d.ctx, 1); err != nil {
			return nil, err
		}
		defer d.storing.Release(1)
	}
	return d.Store(d.ctx, &m.Set, m.Trusted, func() staging.Request { return o.agent.ResultsFrom(d.ctx, m.Set.Job, m.Holder, m.Hubs) })
}

// wantedOf returns the filter for the files that the launcher still needs of a bundle, or nil unless the bundle is in its
// job's output directory.
func (o *outDirs) wantedOf(job wire.JobID, b *wire.Bundle) (isWanted func(string) bool) {
	set := &wire.OutSet{Root: b.Root, Times: b.Times, Units: make([]wire.OutUnit, 1)}
	if b.Worker != nil {
		set.Units[0].Index = b.Worker.Attempt.Rank
	}
	_ = o.use(job, func(d *openDir) error { // most jobs have no directory
		if d.Has(set) {
			isWanted = d.IsWanted
		}
		return nil
	})
	return isWanted
}

// end completes the output directory of a job. It also closes those of the earlier passes of a sweep, which belong to the
// same run.
func (o *outDirs) end(ctx context.Context, launcher wire.NodeID, job wire.JobID, m *wire.EndOut) error {
	o.mu.Lock()
	last := o.all[job]
	var ending []*openDir
	for id, d := range o.all {
		if last != nil && d.Path == last.Path && d.Run == last.Run {
			ending = append(ending, d)
			delete(o.all, id)
		}
	}
	o.mu.Unlock()
	if last == nil {
		return errNoOutDir
	}

	for _, d := range ending {
		d.cancel()
		d.users.Wait()
		defer d.Close()
	}

	// A pilot removes the files that it has delivered, so a later launcher finds them only in the temporary part.
	if m.Unfinished && o.hasUndelivered(job) {
		return nil
	}
	return last.End(ctx, staging.Request{
		Job:     m.Key,
		Set:     staging.Name{Root: m.Root, Times: m.Times},
		Holders: []wire.NodeID{launcher},
		Log:     o.log,
		Open: func(ctx context.Context, _ wire.NodeID) (staging.Stream, error) {
			return o.agent.OpenExport(ctx, launcher, &wire.SiteFile{Key: m.Key, Root: m.Root}, false)
		},
	})
}

// close waits until no directory is in use. The hub's context has ended.
func (o *outDirs) close() {
	o.mu.Lock()
	all := o.all
	o.all = make(map[wire.JobID]*openDir)
	o.mu.Unlock()

	for _, d := range all {
		d.users.Wait()
		d.Close()
	}
}
