package gang

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging"
)

// A run implements [kind.Run].
type run struct {
	job   *workload.Job
	saved *inputs.Index
	env   kind.Env
	work  context.Context // ends when the job is halted

	// Only the event loop of the launcher's node uses these fields.
	restarts *restarts
	sites    map[string]bool // the sites that have had workers

	collections *collections
	saver       *saver         // nil if the job cannot be taken over while it runs
	earlier     earlierWorkers // nil unless the job is taken over; never changes

	// Freeze sets these fields.
	snapshot *staging.InputSnapshot
	built    *staging.Built // nil if the job is taken over
}

func (r *run) Freeze(ctx context.Context, reader *inputs.Reader) (_ *staging.Set, err error) {
	if r.env.Resumable {
		r.snapshot, err = staging.OpenInputSnapshot(r.snapshotFiles().Data)
	} else {
		r.snapshot, err = staging.NewInputSnapshot(r.env.Record.Path)
	}
	if err != nil {
		return nil, err
	}

	if r.saved != nil {
		return staging.Assemble(ctx, r.snapshot, r.saved.Common)
	}

	built, err := reader.Copy(ctx, r.snapshot)
	if err != nil {
		return nil, err
	}
	if r.env.Resumable {
		r.built = built
	}
	return built.Set, nil
}

func (r *run) snapshotFiles() inputs.SnapshotFiles {
	return inputs.SnapshotIn(r.env.Record.Path, false)
}

func (*run) Specify(*job.Spec) {}

func (r *run) Restore(spec *job.Spec) {
	spec.Earlier = &job.Earlier{Sites: r.env.Session.EarlierSites(), Workers: r.earlier.byRank()}

	for _, in := range spec.Program.SiteInputs {
		changed := func(was wire.SiteInput) bool { return was.Path == in.Path && was.Stamp.Digest != in.Stamp.Digest }
		if slices.ContainsFunc(r.saved.SiteInputs, changed) {
			r.env.Events.Emit(record.Warned{Site: in.Site, Text: fmt.Sprintf("input %s has changed since the run began, and new workers get the current version", in.Path)})
		}
	}
}

// Save saves the job and its inputs in the background, unless the job ends very soon.
func (r *run) Save(spec *job.Spec, register func() error) error {
	atSites := spec.Program.SiteInputs
	r.saver.start(r.work, func() {
		if r.env.Ended() {
			return
		}

		err := r.collections.create()
		entries, entriesErr := r.built.Entries()
		err = errors.Join(entriesErr, err)
		if err == nil {
			err = r.snapshotFiles().Save(r.snapshot, &inputs.Index{Common: entries, SiteInputs: atSites})
		}
		if err == nil {
			err = register()
		}
		if err != nil {
			r.env.Events.Emit(record.ErrorWarning("", fmt.Errorf("cannot save the job for zorilla attach: %w", err)))
		}
	})
	return nil
}

func (r *run) AwaitSaved(ctx context.Context) {
	if r.saver != nil {
		r.saver.hurry(ctx)
	}
}

func (r *run) Start() ([]core.WorkerChanged, error) {
	var earlier *checkpoints.Earlier
	if r.job.EarlierRun != "" {
		index := func(rank int) int {
			if rank >= r.job.Workers {
				return -1
			}
			return rank
		}
		earlier = &checkpoints.Earlier{TakenOver: true, Index: index, Done: r.earlier.hadSucceeded}
	}
	err := r.env.Follower.Start(r.work, earlier)

	var collected []core.WorkerChanged
	for _, w := range r.earlier.byRank() {
		if w.Change == job.Done {
			collected = append(collected, r.lastChange(w))
		} else if w.Change.Final() {
			r.restarts.lost[w.Attempt.Rank] = wire.ExitLost
		}
	}
	return collected, err
}

// lastChange returns the last change of a worker that an earlier launcher has collected. It also restores the place of
// the worker's undelivered results.
func (r *run) lastChange(w job.EarlierWorker) core.WorkerChanged {
	var e core.WorkerChanged
	e.Key = wire.Key{Job: r.env.ID, Rank: w.Attempt.Rank, Attempt: w.Attempt.Attempt}
	e.Change = job.Done
	e.Peer.Site = w.Site
	e.Result.Exit = w.Exit
	if w.Exit.Reason == wire.ExitLimit {
		e.Change = job.Stopped
	}

	if undelivered := r.collections.get(w.Attempt).Undelivered; undelivered != nil {
		r.env.Outputs.SetUndelivered(e.Key, undelivered)
	}
	return e
}

func (r *run) Continues(e core.WorkerChanged) bool {
	hasFiles := !e.From.Root.IsZero()
	hasCheckpoint := e.Key.Attempt > 1 && r.env.Follower.Checkpoints.Has(e.Key.Rank)
	return (hasFiles || hasCheckpoint) && !r.earlier.wasGranted(e.Key)
}

func (r *run) Event(event core.Event) {
	e, ok := event.(core.WorkerChanged)
	if !ok {
		return
	}
	if e.Peer.Site != "" {
		r.sites[e.Peer.Site] = true
	}

	switch e.Change {
	case job.Granted:
		if e.Key.Attempt > 1 && !r.earlier.wasGranted(e.Key) {
			r.restarts.restarted(e)
		}
	case job.Lost:
		if code := e.Reason.Code; code != wire.ReasonClaimExpired && code != wire.ReasonClaimReleased { // otherwise it never ran
			r.restarts.lost[e.Key.Rank] = e.Result.Exit.Reason
		}
	case job.Done:
		if e.Result.Exit.OK() {
			r.env.Follower.Checkpoints.Done(e.Key.Rank)
		}
	}
}

func (r *run) Collect(ctx context.Context, c core.Collect) error {
	err := r.env.Outputs.Collect(ctx, c)
	return r.collections.collected(c, r.env.Outputs.Undelivered(c.ID().Key()), err)
}

func (r *run) OutputMissing(a wire.Attempt, text string) {
	r.env.Events.Emit(record.WorkerWarning("", int(a.Rank), text))
	r.collections.put(collection{Attempt: a, Missing: text})
}

func (*run) TaskInputs(context.Context, []wire.Range) (staging.Name, error) {
	return staging.Name{}, errors.New("the job has no tasks")
}

func (*run) AddActions(*control.RunActions) {}

func (*run) ReportDemand() {}

func (*run) Flush(context.Context) error { return nil }

func (r *run) Close() {
	if r.saver != nil {
		r.saver.wait()
	}
	if r.snapshot == nil {
		return
	}
	if err := r.snapshot.Close(); err != nil {
		r.env.Log.Warn("cannot remove the input snapshot", "error", err)
	}
}

func (*run) HasUnstarted() bool { return false }

// HasStored implements [kind.Run].
func (r *run) HasStored(b *wire.HeldBundle) bool {
	return b.Worker != nil && r.collections.hasStored(*b.Worker)
}

// Placement counts the workers as local only if all of them ran here, because they can send each other files.
func (r *run) Placement(localSites []string) (kind.Placement, bool) {
	p := kind.Placement{Failed: r.env.Outputs.UndeliveredDirs()} // "zorilla attach" may add their results later
	if r.job.Resume {                                            // the pilots of the earlier launcher are unknown
		return p, true
	}
	for site := range r.sites {
		if !slices.Contains(localSites, site) {
			return p, true
		}
	}

	p.Local = make(map[string]bool)
	for rank := range r.job.Workers {
		p.Local[record.WorkerName(rank)] = true
	}
	return p, true
}
