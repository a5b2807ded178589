package sweep

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/staging"
)

// A Run implements [kind.Run]. It connects the parts of a sweep to the session, and to each other.
type Run struct {
	job     *workload.Job
	env     kind.Env
	work    context.Context // ends when the job is halted
	outcome *outcome
	table   *table
	pass    *pass

	receiver *receiver
	queue    *queue
	recorder *recorder
	hosts    *hosts
	stalls   *stallNotices
	watcher  *watcher
	saver    *saver

	// Freeze sets these fields. They remain nil for a job from Zorilla's sbatch, whose files are read when it starts,
	// and for one that has ended.
	snapshot *snapshot
	own      *ownInputs

	spec      *coresweep.Spec // set by Specify
	cancelled []wire.Range    // for that specification; only the loop of the launcher's node uses it

	following     sync.WaitGroup // waits for [watcher.follow]
	stopFollowing func()

	closed    chan struct{}  // closed when every task that has ended is in the task table
	saving    sync.WaitGroup // waits until the snapshot is written to disk
	continued bool           // another pass follows, which needs the snapshot
}

func newRun(ctx context.Context, o *outcome, env kind.Env) *Run {
	job := o.plan.job
	r := &Run{job: job, env: env, work: ctx, outcome: o, table: o.table, pass: o.pass, closed: make(chan struct{})}

	r.receiver = &receiver{
		table:    o.table,
		wanted:   job.OnlyOutputs(),
		outputs:  env.Outputs,
		follower: env.Follower,
		log:      env.Log,
		atSites:  siteFiles{job},
		bundles:  make(map[bundleKey]*bundle),
	}
	r.recorder = &recorder{
		run:         o.name,
		job:         job,
		table:       o.table,
		pass:        o.pass,
		undelivered: &o.series.undelivered,
		placer: &placer{
			table:      o.table,
			umask:      job.Umask,
			outputs:    env.Outputs,
			follower:   env.Follower,
			log:        env.Log,
			hasSiteOut: job.HasSiteOut(),
		},
		printer:  printer{table: o.table, output: env.Events.Output},
		follower: env.Follower,
		warnings: env.Warnings,
		diagnose: env.Explainer.ExplainOutputs,
		take:     r.receiver.take,
		origin:   func() time.Time { return clock.Origin(env.Agent.System().Now) },
		sync:     env.Outputs.Sync,
		setRows:  o.plan.findings.marking(rowWriter(ctx, o.table.dir, env.Outputs, env.Log)),
		log:      env.Log,
		release:  r.release,
		emit:     env.Events.Emit,
		failed:   make(map[int]bool),
	}
	r.hosts = &hosts{
		job:      job,
		id:       env.ID,
		demand:   env.Demand,
		requests: env.Session.Requests,
		do:       env.Agent.Do,
		emit:     env.Events.Emit,
		tried:    make(map[string][]string),
		proven:   make(map[string]bool),
	}

	r.stalls = &stallNotices{tasks: o.table.tasks, emit: env.Events.Emit}
	r.saver = &saver{table: o.table, log: env.Log, emit: env.Events.Emit}
	r.queue = newQueue(ctx, r.apply, r.tick)
	r.watcher = newWatcher(env.ID, o.table.tasks, env.Agent, env.Ended, r.queue.unrecorded)
	r.cancelled = o.table.cancelled()
	o.series.newest.Store(r)

	following, stop := context.WithCancel(ctx)
	r.stopFollowing = stop
	r.following.Go(func() { r.watcher.follow(following, r.table.dir.ShowRunning) })
	return r
}

// apply writes a batch of the primary's events to the table, and reports them to the user. It commits consecutive
// bundles together. It runs on the queue's goroutine.
func (r *Run) apply(events []core.Event) {
	var done []core.TasksDone
	commit := func() {
		r.recorder.commit(r.work, done)
		done = nil
	}

	for _, e := range events {
		switch e := e.(type) {
		case core.TasksDone:
			r.hosts.ended(e.Peer, e.Bundle.Ended)
			done = append(done, e)

		case core.TasksRequeued:
			commit()
			for part := range slices.Chunk(e.Ended, maxEventNumbers) {
				e.Ended = part
				r.recorder.requeue(e)
			}

		case core.SweepNotice:
			commit()
			r.hosts.notice(e)
		}
	}
	commit()
}

// release reports recorded bundles to the primary.
func (r *Run) release(list []core.TasksDone, isStored []bool) {
	r.env.Agent.Do(func(now mono.Instant, n *core.Node) {
		for i, e := range list {
			n.Recorded(now, e, isStored[i])
		}
	})
}

// tick does the periodic work of the queue's goroutine.
func (r *Run) tick() {
	r.saver.save()
	r.hosts.watchOwnSites()
	r.hosts.update()
	r.hosts.do(func(now mono.Instant, n *core.Node) {
		stalled, until := n.StalledTasks(now, r.env.ID)
		r.stalls.update(now, stalled, until)
		if d := n.Dispatcher(r.env.ID); d != nil {
			r.env.Demand.SetFinishing(d.Finishing())
		}
	})
}

// logTable logs an error from writing the task table. Such an error is not fatal: the next write tries
// again, and only the final write must succeed.
func logTable(log *slog.Logger, err error) {
	if err != nil {
		log.Warn("cannot write the task table", "error", err)
	}
}

// rowWriter returns a function that writes rows to the task table. If the disk cannot be written, that waits and retries
// until ctx ends, in the same way as for result files.
func rowWriter(ctx context.Context, dir *results.Dir, outputs *results.Outputs, log *slog.Logger) func(map[int]tasks.Row) error {
	return func(rows map[int]tasks.Row) error {
		if len(rows) == 0 {
			return nil
		}

		err := outputs.Retry(ctx, func() (int64, error) { return 0, destinationError(dir.Set(rows)) })
		logTable(log, err)
		return err
	}
}

// Freeze implements [kind.Submission].
func (r *Run) Freeze(ctx context.Context, reader *inputs.Reader) (_ *staging.Set, err error) {
	plan := r.outcome.plan
	dir := r.env.Record.Path
	r.snapshot, err = openSnapshot(r.job, dir, plan.saved, r.env.Events.Emit)
	if err != nil {
		return nil, err
	}

	r.snapshot.isLocal = !reader.Remote && !r.job.Untrusted
	if r.job.Same && !r.snapshot.isLocal && plan.saved == nil {
		if err := r.snapshot.earlier.CheckExport(r.snapshot.data, r.job.Secrets); err != nil {
			return nil, err
		}
	}

	var built *staging.Built
	if plan.saved == nil {
		if built, err = reader.Copy(ctx, r.snapshot.data); err != nil {
			return nil, err
		}
	}

	own := &ownInputs{
		tasks:    r.table.tasks,
		reader:   reader,
		snapshot: r.snapshot.data,
		record:   &ownRecord{out: r.env.Out, run: r.outcome.name},
	}
	set, err := r.snapshot.freeze(ctx, built, func() (map[string]*inputs.OwnCopy, error) {
		return own.copy(ctx, plan.each, r.table.run)
	})
	if err != nil {
		return nil, err
	}
	own.copies = r.snapshot.index.Own
	r.own = own
	r.receiver.own.Store(own)
	if plan.saved == nil && !r.job.Unlisted && namesFiles(r.table.tasks) {
		if r.job.Same {
			if err := own.record.inherit(r.job.EarlierRun); err != nil {
				own.warnOfRecord(err)
			}
		}
		siteFiles{r.job}.record(own.record, r.table.run)
		own.recordCopies(ctx, plan.each.sharedOf(r.table.run))
	}

	if plan.shared != nil {
		if err := plan.shared.save(r.job, built, r.env.Out, r.outcome.name); err != nil {
			own.warnOfRecord(err)
		}
	}
	if changed := plan.findings.changed; changed != nil && !r.pass.isLater() {
		r.env.Events.Emit(*changed)
	}
	return set, nil
}

// Specify implements [kind.Submission]. It also completes the snapshot with the inputs that are stored at sites, and
// starts to save it in the background.
func (r *Run) Specify(spec *job.Spec) {
	if r.snapshot != nil {
		r.own.stale = r.snapshot.freezeSiteInputs(spec.Program.SiteInputs)
		if !r.job.Unlisted {
			r.saving.Go(r.saveSnapshot)
		}
	}

	s := &coresweep.Spec{
		Tasks:       r.table.tasks.Count(),
		Inputs:      r.own.any(),
		Run:         r.table.run,
		MaxFails:    r.table.tasks.MaxFails,
		Retries:     r.job.Retries,
		OwnSites:    r.hosts.hasOwnSites(),
		AwaitRecord: true,
		Expected:    initialWait,
	}
	if r.pass.isLater() {
		_, failed := r.pass.counts()
		s.Run = r.pass.repeats
		s.MaxFails = max(0, s.MaxFails-failed)
		s.Proven = true
	} else if r.env.Resumable {
		s.Earlier = r.env.Session.EarlierSites()
	}

	r.spec = s
	spec.Sweep = s
	spec.Program.Table = inputs.TableName
	spec.Retries = 0
	spec.Want += spareWorkers(r.job)

	if r.job.EarlierRun != "" {
		spec.Program.ResumeBelow = checkpoints.ResumeBelow(r.env.Out.Root, r.table.tasks.Index)
	}
}

// saveSnapshot writes and syncs the files in the state directory that attach and rerun need. It runs concurrently with
// the start of the tasks.
func (r *Run) saveSnapshot() {
	if !r.env.Resumable {
		select {
		case <-timing.After(r.work, inputs.SaveAfter):
		case <-r.closed:
		}
	}
	if r.table.allDone() {
		return
	}

	if err := r.snapshot.save(); err != nil {
		r.env.Log.Warn("cannot save the state of the sweep", "error", err)
	}

	select {
	case <-timing.After(r.work, loanTime):
	case <-r.closed:
	}
	if r.table.allDone() {
		return
	}
	if err := r.snapshot.data.EndLoans(); err != nil {
		r.env.Log.Warn("cannot save the large inputs of the sweep", "error", err)
	}
}

// loanTime is how long a sweep runs before its snapshot gets its own copy of the files that it has lent to pilots; see
// [staging.Lender]. That copy hardly slows a long sweep, and lets rerun --same use the files after a crash.
const loanTime = time.Minute

// Restore implements [kind.Submission]. It does nothing, because the task table has the state of the earlier launchers.
func (*Run) Restore(*job.Spec) {}

// Save implements [kind.Submission].
func (*Run) Save(_ *job.Spec, register func() error) error { return register() }

// AwaitSaved implements [kind.Handler].
func (*Run) AwaitSaved(context.Context) {}

// Start implements [kind.Submission].
func (r *Run) Start() ([]core.WorkerChanged, error) {
	r.spec.Cancelled = r.cancelled // a later cancellation finds the job at the node

	var earlier *checkpoints.Earlier
	if r.job.EarlierRun != "" {
		earlier = &checkpoints.Earlier{TakenOver: r.job.Resume, Index: r.table.tasks.Index, Done: r.table.isDone}
		if r.job.Resume && len(r.job.Checkpoint) > 0 {
			earlier.Hubs = r.env.Session.EarlierHubs()
			earlier.Expected = r.env.Session.IsActive
			earlier.IsLater = r.env.Record.Precedes
		}
	}
	return nil, r.env.Follower.Start(r.work, earlier)
}

// Event implements [kind.Handler]. It does not block.
func (r *Run) Event(e core.Event) {
	switch event := e.(type) {
	case core.TasksDone, core.TasksRequeued, core.SweepNotice:
		r.queue.add(e)
	case agent.TasksListed:
		r.watcher.update(event.From, event.RunningTasks, time.Now())
	}
}

// Continues implements [kind.Handler]. The checkpoints of a sweep belong to its tasks, and not to its workers.
func (*Run) Continues(e core.WorkerChanged) bool { return !e.From.Root.IsZero() }

// Collect implements [kind.Handler].
func (r *Run) Collect(ctx context.Context, c core.Collect) error { return r.receiver.gather(ctx, c) }

// OutputMissing implements [kind.Handler].
func (*Run) OutputMissing(wire.Attempt, string) {}

// TaskInputs implements [kind.Handler].
func (r *Run) TaskInputs(ctx context.Context, ranges []wire.Range) (staging.Name, error) {
	for _, part := range ranges {
		exists := int64(part.First)+int64(part.Count) <= int64(r.table.tasks.Count())
		if !exists || !r.own.any() {
			return staging.Name{}, fmt.Errorf("task %d has no input files", part.First)
		}
	}

	set, err := r.own.assemble(ctx, ranges)
	if set == nil || err != nil {
		return staging.Name{}, err
	}
	r.env.Agent.Offer(r.env.ID, set)
	return set.Name(), nil
}

// AddActions implements [kind.Run]. The actions refer to the newest pass, because all passes share one socket.
func (r *Run) AddActions(actions *control.RunActions) {
	newest := &r.outcome.series.newest
	actions.RunningTasks = func(ctx context.Context) ([]control.RunningTask, error) {
		return newest.Load().watcher.runningTasks(ctx)
	}
	actions.TaskValues = r.table.describeValues
	actions.Tail = func(ctx context.Context, request control.TailRequest) (control.Tail, error) {
		return newest.Load().watcher.tail(ctx, request)
	}
	actions.CancelTasks = func(ctx context.Context, request control.CancelRequest) (control.CancelReply, error) {
		return newest.Load().cancelTasks(ctx, request)
	}
	actions.SetExtracted = func(batch control.ExtractedBatch) ([]int, error) { return newest.Load().setExtracted(batch) }
}

// setExtracted implements [control.RunActions].SetExtracted.
func (r *Run) setExtracted(batch control.ExtractedBatch) ([]int, error) {
	isLast := batch.Total > 0
	replaced, err := r.table.dir.SetExtracted(batch.List, isLast)
	if errors.Is(err, results.ErrClosed) {
		return nil, &control.Error{Code: control.CodeEnded, Message: err.Error()}
	}
	if err != nil && !results.IsStale(err) { // the saver tries again to write tasks.csv, and warns
		return nil, err
	}
	if isLast {
		r.env.Events.Emit(record.TasksExtracted{Tasks: batch.Total})
	}
	return replaced, nil
}

// ReportDemand implements [kind.Run]. The session uses the number of remaining tasks to decide how many pilots to
// request.
func (r *Run) ReportDemand() {
	deferred, _ := r.pass.counts()
	if isSelective(r.job) { // the review has set all selected tasks to waiting
		r.env.Demand.Tasks(max(0, r.table.countInRun(tasks.Waiting)-deferred))
		return
	}
	left := max(0, r.table.dir.Count(tasks.Waiting)-deferred)

	// In a rerun, also count the tasks that the task table still lists as failed or stopped, because they will run again.
	if r.job.EarlierRun != "" && !r.pass.isLater() {
		left += r.table.dir.Count(tasks.Failed) + r.table.dir.Count(tasks.Stopped)
	}
	r.env.Demand.Tasks(left)
}

// Flush implements [kind.Run].
func (r *Run) Flush(ctx context.Context) error {
	r.queue.flush(ctx)
	return r.table.dir.Save()
}

// Close implements [kind.Run]. It first records the remaining events. No further events may arrive.
func (r *Run) Close() {
	r.stopFollowing()
	r.following.Wait()
	r.queue.close()
	close(r.closed)
	r.outcome.Close(r.env.Events.Emit)
	os.Remove(filepath.Join(r.env.Record.Path, argumentsFile))

	r.saving.Wait()
	if r.snapshot == nil {
		return
	}
	err := r.snapshot.data.Close()
	if !r.continued {
		err = errors.Join(err, r.snapshot.removeUnneeded(r.table.allDone()))
	}
	if err != nil {
		r.env.Log.Warn("cannot remove the input snapshot", "error", err)
	}
}

// HasUnstarted implements [kind.Run]. A sweep leaves tasks after too many failures.
func (r *Run) HasUnstarted() bool { return r.table.countInRun(tasks.Waiting) > 0 }

// HasStored implements [kind.Run]. The rows of an earlier run do not count, since a rerun may repeat their tasks.
func (r *Run) HasStored(b *wire.HeldBundle) bool {
	hasFinished := r.haveRows(b.Tasks, tasks.Done, tasks.Failed, tasks.Cancelled, tasks.Dropped)
	return hasFinished && r.haveRows(b.Stopped, tasks.Done, tasks.Failed, tasks.Stopped, tasks.Cancelled, tasks.Dropped)
}

// haveRows reports whether this run has recorded an attempt of each of the tasks, and each is in one of the states.
func (r *Run) haveRows(indices []uint32, states ...tasks.State) bool {
	for _, index := range indices {
		if int(index) >= r.table.tasks.Count() {
			return false
		}
		row := r.table.dir.Row(int(index))
		if row.Run != r.recorder.run || !slices.Contains(states, row.State) {
			return false
		}
	}
	return true
}

// Placement implements [kind.Run]. The results are moved only after all tasks have ended.
func (r *Run) Placement(localSites []string) (kind.Placement, bool) {
	t := r.table
	if !t.allEnded() {
		return kind.Placement{}, false
	}

	local := make(map[string]bool)
	for _, part := range t.run {
		for i := part.First; i < part.First+part.Count; i++ {
			local[t.dirName(i)] = slices.Contains(localSites, t.dir.Row(int(i)).Site)
		}
	}
	p := kind.Placement{Local: local}
	if !r.job.Submitted() { // as under Slurm, a failed job leaves its files
		p.Unsuccessful = t.dir.Unsuccessful()
	}
	return p, true
}
