package sweep

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/access"
)

// Reach implements [kind.Tasks].
func (r *Run) Reach(ctx context.Context, number int, request access.Request) (net.Conn, error) {
	index := r.table.tasks.Index(number)
	if index < 0 {
		return nil, fmt.Errorf("the sweep has no task %d", number)
	}
	pilot, attempt, err := r.watcher.assignment(ctx, uint32(index))
	if err != nil {
		return nil, err
	}
	if pilot.ID.IsZero() {
		return nil, r.notRunning(ctx, index)
	}

	c, err := r.env.Agent.OpenAccess(ctx, pilot.ID)
	if err != nil {
		return nil, hint.Errorf(fmt.Errorf("cannot reach task %d at site %s: %w", number, pilot.Site, err),
			"if the site is detached, run zorilla attach %s to log in again", r.outcome.name)
	}
	request.Worker.Job = r.env.ID
	request.Task = &access.Task{Index: uint32(index), Attempt: attempt}
	err = access.Ask(ctx, c, request)
	if errors.Is(err, access.ErrNoTask) {
		return nil, r.notRunning(ctx, index)
	}
	return c, err
}

// notRunning returns the error for the task with the given index, whose program is not running.
func (r *Run) notRunning(ctx context.Context, index int) error {
	r.queue.flush(ctx)
	number := r.table.tasks.Number(index)
	run := r.outcome.name
	row := r.table.dir.Row(index)

	runsAgain := row.State.Ended() && row.State != tasks.Done && row.Run != run
	if row.State == tasks.Waiting || runsAgain {
		return hint.Errorf(fmt.Errorf("task %d is not running: it is waiting to start, or for its results to arrive", number),
			"try again later, or give a task that %s lists as running", tasks.TableName)
	}

	err := fmt.Errorf("task %d is not running: its state is %s", number, row.State)
	if !row.State.Ended() {
		return hint.Errorf(err, "give a task that %s lists as running", tasks.TableName)
	}
	return hint.Errorf(err, "see its output with zorilla logs %s %d; its files are in %s of the output directory", run, number, tasks.Name(number))
}

var _ kind.Tasks = (*Run)(nil)
