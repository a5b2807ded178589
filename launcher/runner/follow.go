package runner

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// followed is a job's state for the live files and checkpoints that pilots send while the job's programs
// run.
type followed struct {
	live         *results.Mirrors     // local copies of the files of running programs; nil without --live and --checkpoint
	checkpoints  *checkpoints.Tracker // tracks the job's checkpoints; nil without --checkpoint
	preview      *inplace.Preview     // shows live files at their final paths; nil unless both --live and "--out ." are given
	layout       checkpoints.Layout
	fileWarnings format.Once
	secret       wire.Secret // the job's secret for its checkpoints; see [checkpoints.Config]

	// carried is the set of [wire.Attempt] values for which the previous attempt's files have been dealt
	// with: they were either passed on complete or moved aside.
	carried sync.Map
}

// checkGlobs validates the globs of --output, --live and --checkpoint, and makes them also match relative to
// the program's start directory. If the job has output globs, it inserts the --live globs before them, where
// their exclusions cannot affect an output.
func checkGlobs(job *workload.Job) error {
	for flag, list := range map[string]*[]string{"--output": &job.Outputs, "--live": &job.Live, "--checkpoint": &job.Checkpoint} {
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

// follow prepares to receive the --live files and checkpoints that pilots send while programs run. It runs
// on the event loop of the launcher's node.
func (j *jobRun) follow() error {
	if len(j.job.Live)+len(j.job.Checkpoint) == 0 {
		return nil
	}
	allows, err := snapshot.PreviewFilter(j.job.Live, j.job.Outputs, j.job.Checkpoint)
	if err != nil {
		return err
	}
	liveGlobs, _ := glob.ParseList(j.job.Live) // ignore the error: PreviewFilter has validated the globs
	if len(liveGlobs) > 0 {
		j.preview = j.inPlace.Preview()
	}
	j.live = results.NewMirrors(results.MirrorConfig{
		Out:    j.out.Root,
		Umask:  j.job.Umask,
		Name:   j.dirOf,
		Tasks:  j.sweep != nil,
		Allows: allows,
		Node:   j.replicas,
		Seen:   &j.sink.Seen,
		Room:   j.sink.Room,
		Changed: func(dir string, names []string) {
			j.preview.Show(dir, slices.DeleteFunc(slices.Clone(names), func(name string) bool {
				return !liveGlobs.Match(staging.OriginalName(name))
			}))
		},
	})
	if len(j.job.Checkpoint) > 0 {
		j.checkpoints, err = j.trackCheckpoints()
	}
	j.sink.Follow(j.live, j.checkpoints)
	return err
}

// trackCheckpoints starts the tracker of the job's checkpoints.
func (j *jobRun) trackCheckpoints() (*checkpoints.Tracker, error) {
	globs, err := glob.ParseList(j.job.Checkpoint)
	if err != nil {
		return nil, err
	}
	cfg := checkpoints.Config{
		Secret: j.secret,
		Sites:  j.session.Sites,
		Remote: provision.IsRemote,
		Out:    j.out.Root,
		Umask:  j.job.Umask,
		Name:   j.dirOf,
		Globs:  globs,
		Node:   j.replicas,
		Peers:  func(ctx context.Context) []wire.Peer { return queryNode(ctx, j.agent, (*core.Node).Peers) },
		Lease:  j.depotLease,
		Emit:   j.events.Emit,
		Warn:   j.warnAboutFiles,
	}
	cfg.TrustGuests = j.job.TrustGuests
	if j.sweep == nil {
		cfg.Ranks = j.job.Workers
	} else {
		cfg.Tasks = j.job.Sweep.Count()
	}
	switch {
	case j.job.EarlierRun == "":
	case j.sweep != nil:
		cfg.Earlier = &checkpoints.Earlier{TakenOver: j.job.Resume, Index: j.job.Sweep.Index, Done: j.sweep.isDone}
	default:
		index := func(rank int) int {
			if rank >= j.job.Workers {
				return -1
			}
			return rank
		}
		cfg.Earlier = &checkpoints.Earlier{TakenOver: true, Index: index, Done: j.gang.hadSucceeded}
	}
	return checkpoints.New(j.work, cfg), nil
}

// depotLease returns how long the named site may store checkpoints without contact to the launcher; see
// [checkpoints.Config.Lease]. It returns 0 for paid sites, so that no cloud instance keeps running only to
// hold checkpoints.
func (j *jobRun) depotLease(name string) time.Duration {
	for _, site := range j.session.Sites() {
		if site.Name == name && !provision.TraitsOf(site).Paid {
			return min(j.cfg.leases().At(site), wire.MaxTime)
		}
	}
	return 0
}

// queryNode runs question on the loop of the launcher's node and returns the result. It returns the zero
// value if the node has stopped or ctx is done.
func queryNode[T any](ctx context.Context, a *agent.Agent, question func(*core.Node) T) (none T) {
	var answer T
	if a.Call(ctx, func(_ time.Duration, n *core.Node) { answer = question(n) }) != nil {
		return none
	}
	return answer
}

// dirOf returns the name of the result directory of a rank. In a sweep, rank is the index of a task.
func (j *jobRun) dirOf(rank uint32) string {
	if j.sweep != nil {
		return tasks.Name(j.sweep.tasks.Number(int(rank)))
	}
	return record.WorkerName(int(rank))
}

// warnAboutFiles emits a warning about the files of a worker or task. Each distinct text is emitted once,
// however many workers report it.
func (j *jobRun) warnAboutFiles(rank uint32, text string) {
	if j.fileWarnings.First(text) {
		j.events.Emit(record.Warned{Text: strings.Replace(j.dirOf(rank), "-", " ", 1) + ": " + text})
	}
}

// answerVersions handles a pilot's message about the live files or checkpoints of an attempt that it runs:
// a request for a checkpoint, a request for the nodes that store checkpoints, or the announcement of new
// files.
func (r *Runner) answerVersions(ctx context.Context, from transport.Peer, m wire.Message) (reply wire.VersionReply, err error) {
	pilot := wire.Peer{ID: from.ID, Site: from.Site}
	running := func(id wire.JobID, a wire.Attempt) bool {
		return queryNode(ctx, r.agent, func(n *core.Node) bool { return n.Runs(id, from.ID, a) })
	}
	switch m := m.(type) {
	case *wire.CheckpointWanted:
		if j := r.jobs.get(m.Job); j != nil && running(m.Job, m.Of) && j.checkpoints != nil {
			reply, err = j.checkpoints.Wanted(ctx, pilot, m)
			if !reply.Version.Root.IsZero() {
				j.keepEarlierStart(m.Of)
			}
			return reply, err
		}
	case *wire.DepotsWanted:
		if j := r.jobs.get(m.Job); j != nil && running(m.Job, m.Of) && j.checkpoints != nil {
			return wire.VersionReply{Depots: j.checkpoints.Depots(pilot, m.Of)}, nil
		}
	case *wire.NewVersion:
		j := r.jobs.get(m.Job)
		if j == nil || !running(m.Job, m.Of) {
			break
		}
		if m.Warning != "" {
			j.warnAboutFiles(m.Of.Rank, m.Warning)
		}
		switch {
		case m.Version.Root.IsZero():
		case m.Checkpoint > 0 && j.checkpoints != nil:
			reply.Wait = j.checkpoints.Announced(pilot, m)
		case m.Checkpoint == 0 && j.live != nil && !j.isCheck(ctx, m.Of.Rank): // the guest's result stays until it is compared
			reply.Wait, err = j.live.Receive(ctx, from.ID, m, func() bool { return running(m.Job, m.Of) })
			if results.IsMirrorFault(err) {
				j.warnAboutFiles(m.Of.Rank, "cannot write the --live files on this machine: "+results.DiskReason(err))
			}
		}
		return reply, err
	}
	return reply, replica.ErrUnknownAttempt
}

// endFollowing stops receiving live files and checkpoints. The files already received from programs that
// have no result remain in the output directory.
func (j *jobRun) endFollowing() {
	ctx, cancel := context.WithTimeout(context.Background(), results.SaveTimeout)
	defer cancel()
	j.checkpoints.Close(ctx)
	if !j.session.Closing() { // the session continues, so ask its hubs and pilots to delete their copies of the checkpoints
		j.checkpoints.Release(ctx)
	}
	if dirs := j.live.Close(); len(dirs) > 0 {
		j.events.Emit(record.Warned{Text: "these directories have only --live files, and no final result: " + format.Shortened(strings.Join(dirs, ", "), maxEventText)})
	}
	if j.job.EarlierRun != "" {
		done := func(dir string) bool { return j.sweep != nil && j.sweep.isDoneDir(dir) }
		if err := results.TidyMirrors(j.out.Root, done); err != nil {
			j.log.Warn("cannot remove the live files of an earlier launcher", "error", err)
		}
	}
	if err := j.preview.Close(); err != nil {
		j.log.Warn("cannot close the preview of the live files", "error", err)
	}
}

// tidyFinished removes the checkpoints and temporary directories that a killed launcher has left
// in the output directory of a sweep whose tasks are all done.
func tidyFinished(out *record.Out) {
	disk.Remove(filepath.Join(out.Path, checkpoints.DirName))        //nolint:errcheck // a leftover only wastes disk space
	results.TidyMirrors(out.Root, func(string) bool { return true }) //nolint:errcheck // likewise
}
