// Package follow receives the files that pilots send while a job's programs run: those of --live and of --checkpoint.
//
// It treats workers and tasks alike. In a sweep, "rank" means the index of a task.
package follow

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// Units describes the workers or the tasks of a job, each of which has a directory of results.
type Units struct {
	Count int
	Tasks bool                     // they are tasks, whose stdout and stderr are not streamed
	Name  func(rank uint32) string // returns the name of the directory
	Run   string                   // ID of the run, if they are tasks
	// IsFinal reports whether the directory with the given name is known to have final results.
	IsFinal func(dir string) bool
}

// Config has the dependencies of a [Follower].
type Config struct {
	Job      *workload.Job
	Units    Units
	ID       wire.JobID
	Out      *record.Out
	Outputs  *results.Outputs
	Replicas *replica.Node
	Leases   session.Leases
	Timers   timing.Clock // nil means [timing.Real]

	Sites   func() []*sites.Site
	Peers   func(context.Context) []wire.Peer
	Silent  func(context.Context, []wire.Peer) map[wire.NodeID]bool
	Custody func(site string) checkpoints.Custody

	Emit func(record.EventData)
	Log  *slog.Logger
}

// A Follower receives the live files and checkpoints of one job.
type Follower struct {
	// Start sets these fields. Their methods may be called on nil.
	Live        *results.Mirrors     // local copies of the files of running programs; nil without --live and --checkpoint
	Checkpoints *checkpoints.Tracker // nil without --checkpoint

	cfg     Config
	layout  checkpoints.Layout
	warned  format.Once
	started atomic.Bool // Start has set the fields above

	// carried is the set of [wire.Attempt] values for which the previous attempt's files have been dealt
	// with: they were either passed on complete or moved aside.
	carried sync.Map
}

// New returns a Follower that accepts no files until it is started.
func New(cfg Config) *Follower { return &Follower{cfg: cfg} }

// CheckGlobs validates the globs of --return, --live and --checkpoint, and makes them also match relative to
// the program's start directory. If the job has output globs, it inserts the --live globs before them, where
// their exclusions cannot affect an output.
func CheckGlobs(job *workload.Job) error {
	for flag, list := range map[string]*[]string{"--return": &job.Outputs, "--live": &job.Live, "--checkpoint": &job.Checkpoint} {
		if err, ok := errors.AsType[*glob.SyntaxError](glob.Check(*list...)); ok {
			err.Role = flag
			return err
		}
		if job.Project == nil {
			continue
		}

		*list = slices.Clone(*list)
		for i, pattern := range *list {
			(*list)[i] = glob.AlsoIn(job.Project.Dir, pattern)
		}
	}

	if len(job.Outputs) > 0 {
		job.Outputs = slices.Concat(job.Live, job.Outputs)
	}
	return nil
}

// Start prepares to receive files until ctx ends. Earlier is nil unless the job continues another run.
// Start runs on the event loop of the launcher's node.
func (f *Follower) Start(ctx context.Context, earlier *checkpoints.Earlier) error {
	job := f.cfg.Job
	if len(job.Live)+len(job.Checkpoint) == 0 {
		return nil
	}

	allows, err := snapshot.PreviewFilter(job.Live, job.Outputs, job.Checkpoint)
	if err != nil {
		return err
	}

	f.Live = results.NewMirrors(results.MirrorConfig{
		Out:    f.cfg.Out.Root,
		Umask:  job.Umask,
		Name:   f.cfg.Units.Name,
		Tasks:  f.cfg.Units.Tasks,
		Allows: allows,
		Node:   f.cfg.Replicas,
		Seen:   &f.cfg.Outputs.Seen,
		Room:   f.cfg.Outputs.Room,
		Renamed: func(rank uint32, name, local string) {
			const text = "this file system cannot represent the names of some --live files; %s is stored as %s"
			if f.warned.First(text) {
				f.warn(rank, fmt.Sprintf(text, format.Shown(format.Shortened(name, 200)), format.Shown(format.Shortened(local, 200))))
			}
		},
	})

	if len(job.Checkpoint) > 0 {
		f.Checkpoints, err = f.trackCheckpoints(ctx, earlier)
	}
	f.cfg.Outputs.Follow(f.Live, f.Checkpoints)
	f.started.Store(true)
	return err
}

// SitesWithOnlyCopies calls [checkpoints.Tracker.SitesWithOnlyCopies]. It may be called concurrently with Start.
func (f *Follower) SitesWithOnlyCopies() []string {
	if !f.started.Load() || f.Checkpoints == nil {
		return nil
	}
	return f.Checkpoints.SitesWithOnlyCopies()
}

// HubLacksCheckpoints calls [checkpoints.Tracker.HubLacksCheckpoints]. It may be called concurrently with Start.
func (f *Follower) HubLacksCheckpoints() bool {
	return f.started.Load() && f.Checkpoints != nil && f.Checkpoints.HubLacksCheckpoints()
}

// Tracker returns the field Checkpoints, or nil before Start. It may be called concurrently with Start.
func (f *Follower) Tracker() *checkpoints.Tracker {
	if !f.started.Load() {
		return nil
	}
	return f.Checkpoints
}

// trackCheckpoints starts the tracker of the job's checkpoints.
func (f *Follower) trackCheckpoints(ctx context.Context, earlier *checkpoints.Earlier) (*checkpoints.Tracker, error) {
	globs, err := glob.ParseList(f.cfg.Job.Checkpoint)
	if err != nil {
		return nil, err
	}

	cfg := checkpoints.Config{
		Job:         f.cfg.ID,
		Sites:       f.cfg.Sites,
		Remote:      provision.IsRemote,
		TrustGuests: f.cfg.Job.TrustGuests,
		Out:         f.cfg.Out.Root,
		Sync:        f.cfg.Out.Sync,
		Umask:       f.cfg.Job.Umask,
		Name:        f.cfg.Units.Name,
		Globs:       globs,
		Earlier:     earlier,
		Node:        f.cfg.Replicas,
		Peers:       f.cfg.Peers,
		Silent:      f.cfg.Silent,
		Custody:     f.cfg.Custody,
		Lease:       f.depotLease,
		Emit:        f.cfg.Emit,
		Warn:        f.warn,
		WarnLost:    func(rank uint32, text string) { f.warnWithCode(record.WarnCheckpointLost, rank, text) },
	}
	if f.cfg.Units.Tasks {
		cfg.Tasks = f.cfg.Units.Count
		cfg.Run = f.cfg.Units.Run
	} else {
		cfg.Ranks = f.cfg.Units.Count
	}
	return checkpoints.New(ctx, cfg), nil
}

// depotLease returns how long the named site may store checkpoints without contact to the launcher; see
// [checkpoints.Config.Lease]. It returns 0 for sites at which the job may not run, whose hubs could forge checkpoints.
func (f *Follower) depotLease(name string) time.Duration {
	for _, site := range f.cfg.Sites() {
		if site.Name == name && f.cfg.Job.AllowsSite(name) {
			return min(f.cfg.Leases.At(site), wire.MaxTime)
		}
	}
	return 0
}

// warn emits a warning about the files of a worker or task. Each distinct text is emitted once, however many workers
// report it.
func (f *Follower) warn(rank uint32, text string) { f.warnWithCode("", rank, text) }

func (f *Follower) warnWithCode(code record.WarningCode, rank uint32, text string) {
	if f.warned.First(text) {
		f.cfg.Emit(record.Warned{Code: code, Text: strings.Replace(f.cfg.Units.Name(rank), "-", " ", 1) + ": " + text})
	}
}

// WorkerChanged records the start of a worker, and warns if a program that runs once gets other hosts than those of
// its checkpoint. It runs on the event loop of the launcher's node.
func (f *Follower) WorkerChanged(e core.WorkerChanged) {
	switch e.Change {
	case job.Running:
		f.Checkpoints.Started()
		if e.Key.Rank == 0 {
			f.layout.Runs()
		}
	case job.Granted:
		layoutMatters := f.cfg.Job.Once != nil && len(f.cfg.Job.Checkpoint) > 0
		if layoutMatters && f.layout.Granted(e.Key.Rank, e.Peer.Site, e.Peer.Name) {
			f.warn(e.Key.Rank, checkpoints.LayoutChanged)
		}
	}
}

// Answer handles a pilot's message about an attempt that it runs: a request for a checkpoint, or the
// announcement of new files. Running reports whether the pilot still runs the attempt.
func (f *Follower) Answer(ctx context.Context, pilot wire.Peer, m wire.Message, running func() bool) (reply wire.VersionReply, err error) {
	switch m := m.(type) {
	case *wire.CheckpointWanted:
		if f.Checkpoints == nil {
			break
		}
		reply, err = f.Checkpoints.Wanted(ctx, pilot, m)
		if !reply.Version.Root.IsZero() {
			f.keepEarlierStart(m.Of, running)
		}
		return reply, err

	case *wire.NewVersion:
		return f.receive(ctx, pilot, m, running)
	}
	return reply, replica.ErrUnknownAttempt
}

// receive handles the announcement of new files.
func (f *Follower) receive(ctx context.Context, pilot wire.Peer, m *wire.NewVersion, running func() bool) (reply wire.VersionReply, err error) {
	if m.Warning != "" {
		f.warn(m.Of.Rank, m.Warning)
	}

	switch {
	case m.Version.Root.IsZero(): // the message had only a warning
	case m.Checkpoint > 0 && f.Checkpoints != nil:
		reply = f.Checkpoints.Announced(pilot, m)
	case m.Checkpoint == 0 && f.Live != nil:
		reply.Wait, err = f.Live.Receive(ctx, pilot.ID, m, running)
		if results.IsMirrorFault(err) {
			f.warn(m.Of.Rank, "cannot write the --live files on this machine: "+results.DiskReason(err))
		}
	}
	return reply, err
}

// Close stops receiving live files and checkpoints. The files already received from programs that have no result remain
// in the output directory. If the session continues, Close asks its hubs and pilots to delete their copies of the
// checkpoints.
func (f *Follower) Close(sessionClosing func() bool) {
	ctx, cancel := timing.WithTimeout(timing.Background(f.cfg.Timers), results.ExportTimeout)
	defer cancel()
	f.Checkpoints.Close(ctx)
	if !sessionClosing() {
		f.Checkpoints.Release(ctx)
	}

	if dirs := f.Live.Close(); len(dirs) > 0 {
		names := format.Shortened(strings.Join(dirs, ", "), attempt.MaxText)
		f.cfg.Emit(record.Warned{Text: "these directories have only --live files, and no final result: " + names})
	}
	if f.cfg.Job.EarlierRun != "" {
		if err := results.TidyMirrors(f.cfg.Out.Root, f.cfg.Units.IsFinal); err != nil {
			f.cfg.Log.Warn("cannot remove the live files of an earlier launcher", "error", err)
		}
	}
}

// TidyFinished removes the checkpoints and temporary directories that a killed launcher has left
// in the output directory of a sweep whose tasks are all done.
func TidyFinished(out *record.Out) {
	checkpoints.DiscardAll(out.Root)                                 //nolint:errcheck // a leftover only wastes disk space
	results.TidyMirrors(out.Root, func(string) bool { return true }) //nolint:errcheck // likewise
}
