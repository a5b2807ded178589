package sweep

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The task table is the only record of which tasks are cancelled. It is written before any node is told, and each
// launcher reads it at its start. A cancelled task becomes done if a success arrives later, because its pilot has
// then not stopped it. No other result changes the state of such a row, and none that of a dropped task.

// A cancellation is a request that has been applied to the task table.
type cancellation struct {
	indices []uint32 // of the tasks whose state has changed, in ascending order
	events  []record.TasksCancelled
	reply   control.CancelReply
}

// cancel applies a request to the table. Running has the numbers of the running tasks. IsCounted reports whether the run's
// events count the failure or stop in the row of a task.
func (t *table) cancel(request control.CancelRequest, running map[int]bool, isCounted func(index int) bool) (cancellation, error) {
	selected, err := t.selectTasks(request.Selector, running)
	if err != nil {
		return cancellation{}, &control.Error{Code: control.CodeBadRequest, Message: err.Error(), Parts: hint.Of(err)}
	}

	newState := tasks.Cancelled
	if request.Drop {
		newState = tasks.Dropped
	}
	var c cancellation
	before := make(map[int]tasks.Row)
	after := make(map[int]tasks.Row)
	for _, index := range selected {
		row := t.dir.Row(index)
		changes := row.State.Unfinished() || (request.Drop && row.State != tasks.Dropped)
		if !changes {
			if row.State == tasks.Done {
				c.reply.Done++
			}
			continue
		}

		c.indices = append(c.indices, uint32(index))
		before[index] = row
		row.State = newState
		row.Outdated = ""
		after[index] = row
	}
	if len(after) == 0 {
		return c, nil
	}

	if err := t.dir.Set(after); err != nil {
		t.dir.Set(before) //nolint:errcheck // this corrects the table in memory, whose final write is checked
		return cancellation{}, fmt.Errorf("cannot record the cancellation: %w", err)
	}

	var numbers []int
	for part := range slices.Chunk(c.indices, maxEventNumbers) {
		e := record.TasksCancelled{Dropped: request.Drop}
		for _, i := range part {
			e.Add(t.number(i), before[int(i)].State, isCounted(int(i)))
		}
		c.events = append(c.events, e)
		numbers = append(numbers, e.Numbers...)
	}
	c.reply.Changed = len(numbers)
	c.reply.Numbers = format.Shortened(tasks.Ranges(numbers), attempt.MaxText)
	return c, nil
}

// selectTasks returns the indices of the tasks that a selector matches.
func (t *table) selectTasks(words []string, running map[int]bool) ([]int, error) {
	s, err := selector.Parse(words)
	if err != nil {
		return nil, err
	}
	return s.Select(t.tasks, func(index int) tasks.State {
		return t.dir.State(index).Shown(running[t.tasks.Number(index)])
	})
}

// cancelled returns the cancelled and the dropped tasks.
func (t *table) cancelled() []wire.Range {
	count := t.dir.Count(tasks.Cancelled) + t.dir.Count(tasks.Dropped)
	var indices []uint32
	for index := 0; len(indices) < count && index < t.tasks.Count(); index++ {
		if t.dir.State(index).IsCancelled() {
			indices = append(indices, uint32(index))
		}
	}
	return coresweep.RangesOf(indices)
}

// cancelTasks implements [control.RunActions].CancelTasks.
func (r *Run) cancelTasks(ctx context.Context, request control.CancelRequest) (control.CancelReply, error) {
	running, err := r.runningNumbers(ctx, request.Selector)
	if err != nil {
		return control.CancelReply{}, err
	}

	var c cancellation
	err = errEnding
	r.queue.do(ctx, func() {
		if !r.env.OnlyCollects && !r.env.Ended() {
			c, err = r.recordCancellation(request, running)
		}
	})
	if errors.Is(err, errEnding) && ctx.Err() != nil {
		err = hint.Errorf(errors.New("no task was cancelled, because the launcher is waiting for the output directory"), "try again later")
	}
	if err != nil || len(c.indices) == 0 {
		return c.reply, err
	}

	c.reply.Unaware = AwaitConfirmation(ctx, r.unawareSites)
	return c.reply, nil
}

// errEnding makes the client try again, with the next pass or without a launcher.
var errEnding = &control.Error{Code: control.CodeEnded, Message: "the job has ended"}

// runningNumbers returns the numbers of the running tasks, if a selector needs them.
func (r *Run) runningNumbers(ctx context.Context, words []string) (map[int]bool, error) {
	s, _ := selector.Parse(words) // the caller finds the same error
	if !s.UsesStates() {
		return nil, nil
	}

	list, err := r.watcher.runningTasks(ctx)
	running := make(map[int]bool)
	for _, task := range list {
		running[task.Task] = true
	}
	return running, err
}

// recordCancellation applies a request to the table, and passes it to the job's primary. It runs on the queue's goroutine.
func (r *Run) recordCancellation(request control.CancelRequest, running map[int]bool) (cancellation, error) {
	_, failedEarlier := r.pass.results()
	c, err := r.table.cancel(request, running, func(index int) bool {
		_, hasFailed := failedEarlier[uint32(index)]
		return hasFailed || r.recorder.failed[index] || !selects(r.job, index)
	})
	if err != nil || len(c.indices) == 0 {
		return c, err
	}

	for _, e := range c.events {
		r.env.Events.Emit(e)
	}
	r.pass.cancel(c.indices)

	ranges := coresweep.RangesOf(c.indices)
	all := r.table.cancelled()
	r.env.Agent.Do(func(now mono.Instant, n *core.Node) {
		r.cancelled = all
		core.CancelTasks(n, now, r.env.ID, ranges)
	})
	return c, nil
}

// unawareSites returns the sites that do not know all cancelled tasks.
func (r *Run) unawareSites(ctx context.Context) []string {
	answer := make(chan []string, 1)
	err := r.env.Agent.Call(context.WithoutCancel(ctx), func(_ mono.Instant, n *core.Node) {
		isTakingOver := r.job.Resume && n.Dispatcher(r.env.ID) == nil && !r.env.Ended()
		if isTakingOver {
			answer <- r.env.Session.EarlierSites()
		} else {
			answer <- core.SitesUnawareOfCancel(n, r.env.ID)
		}
	})
	if err != nil { // the session has ended
		return nil
	}
	return <-answer
}

// CancelEnded applies a request to a sweep that has no launcher. Run must be the newest run of that sweep. Errors are as
// for [control.RunClient.CancelTasks].
func CancelEnded(state *record.State, run record.RunInfo, request control.CancelRequest) (_ control.CancelReply, notes []string, err error) {
	saved, err := workload.ReadSweep(run)
	if err != nil {
		return control.CancelReply{}, nil, err
	}
	t := &table{tasks: saved.Spec.Earlier.Sweep, out: run.Out}

	out, err := record.LockOut(run.Out, disk.ProcessUmask())
	if err != nil {
		return control.CancelReply{}, nil, err
	}
	defer out.Close()
	if t.dir, err = results.Open(out, t.tasks); err != nil {
		return control.CancelReply{}, nil, err
	}

	c, err := t.cancel(request, nil, func(index int) bool { return run.Status.Sweep.Selective || t.dir.Row(index).Run == run.Run })
	if err == nil {
		err = state.RecordCancellation(run, out, c.events)
	}
	if closeErr := t.dir.Close(); closeErr != nil {
		err = errors.Join(err, t.unwritten(closeErr, run.Run))
	}
	return c.reply, t.dir.TakeNotes(), err
}

// countCancelled returns the number of cancelled tasks that make a job's results incomplete.
func countCancelled(job *workload.Job, rows taskRows) (n int) {
	if !isSelective(job) {
		return rows.Count(tasks.Cancelled)
	}
	for _, index := range job.Selected {
		if rows.Row(index).State == tasks.Cancelled {
			n++
		}
	}
	return n
}
