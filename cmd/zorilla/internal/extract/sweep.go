package extract

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Sweep is a sweep as it is now.
type Sweep struct {
	Newest record.RunInfo // the last run that has used the output directory
	Out    string
	Tasks  *tasks.Sweep
}

// Find returns the sweep to which the named run belongs.
func Find(state *record.State, run string) (Sweep, error) {
	all, err := state.Runs()
	if err != nil {
		return Sweep{}, err
	}
	isNamed := func(r record.RunInfo) bool { return r.Run == run }
	sweeps := record.Sweeps(all)
	at := slices.IndexFunc(sweeps, func(s record.Sweep) bool { return slices.ContainsFunc(s.Runs, isNamed) })
	if at < 0 {
		return Sweep{}, fmt.Errorf("run %s: %w", run, record.ErrNoRun)
	}

	for _, r := range slices.Backward(sweeps[at].Runs) {
		if r.Status.Sweep == nil {
			continue
		}
		if !sweeps[at].HasOut() {
			return Sweep{}, fmt.Errorf("the output of run %s is gone: %s was removed, or has the results of another run", run, quoted.Path(r.Out))
		}
		list, err := workload.ReadTasks(r)
		return Sweep{Newest: sweeps[at].Newest(), Out: r.Out, Tasks: list}, err
	}
	return Sweep{}, hint.Errorf(fmt.Errorf("run %s has no table of tasks", run), "give a run that has --array, --each, --grid or --table")
}

// Done returns an extraction without an object for each task that is done, and the number of tasks in tasks.csv.
func (s Sweep) Done() (list []tasks.Extraction, total int, err error) {
	table, err := results.ReadTable(s.Out, s.Tasks)
	if err != nil {
		return nil, 0, err
	}
	defer table.Close()

	for index := range s.Tasks.Count() {
		if row := table.Row(index); row.State == tasks.Done {
			list = append(list, tasks.Extraction{Task: s.Tasks.Number(index), Run: row.Run, Seconds: row.Seconds})
		}
	}
	return list, s.Tasks.Count() - table.Count(tasks.Dropped), nil
}

// A launcher accepts no objects while it starts and cleans up, but it has the output directory then.
const (
	retryInterval = 250 * time.Millisecond
	quietRetries  = 8 // before the user is told of the wait
)

// Store adds the objects to the table of the sweep to which the named run belongs, and returns the numbers of the tasks
// that have run again since. Only one process may write the table, so Store passes the objects to the launcher if
// there is one. It calls note with messages for the user.
func Store(ctx context.Context, state *record.State, run string, list []tasks.Extraction, note func(string)) (replaced []int, err error) {
	for retries := 0; ; retries++ {
		s, err := Find(state, run) // a rerun may have started or ended
		if err != nil {
			return nil, err
		}
		if s.Newest.Running {
			replaced, err = s.send(ctx, state, list)
		} else {
			replaced, err = s.write(list, note)
		}
		if !errors.Is(err, record.ErrNotRunning) && !errors.Is(err, record.ErrOutInUse) {
			return replaced, err
		}

		if retries == quietRetries {
			note("waiting for the table, which a run that is starting or ending has in use; press Ctrl-C to give up")
		}
		if !backoff.Sleep(ctx, retryInterval) {
			return nil, ctx.Err()
		}
	}
}

// send is [Store] for a sweep that is running.
func (s Sweep) send(ctx context.Context, state *record.State, list []tasks.Extraction) ([]int, error) {
	const later = "repeat the command when the run has ended"
	run := s.Newest
	if run.Elsewhere() || run.Archived {
		return nil, hint.Errorf(fmt.Errorf("run %s is running on another machine, or for another user", run.Run), later)
	}
	launcher, err := control.OpenRun(state, run.Run)
	if err != nil {
		return nil, err
	}

	replaced, err := launcher.SetExtracted(ctx, list)
	if control.HasCode(err, control.CodeUnknownRoute) {
		return nil, hint.Errorf(fmt.Errorf("an earlier version of zorilla has started run %s", run.Run), later)
	}
	return replaced, err
}

// write is [Store] for a sweep without a launcher.
func (s Sweep) write(list []tasks.Extraction, note func(string)) ([]int, error) {
	out, err := record.LockOut(s.Out, disk.ProcessUmask())
	if err != nil {
		return nil, err
	}
	defer out.Close()
	dir, err := results.Open(out, s.Tasks)
	if err != nil {
		return nil, err
	}

	replaced, err := dir.SetExtracted(list, false)
	closeErr := dir.Close() // it writes tasks.csv
	for _, text := range dir.TakeNotes() {
		note(text)
	}
	if err = errors.Join(err, closeErr); err != nil {
		return nil, hint.Errorf(fmt.Errorf("update the table: %w", err), "%s, and repeat the command", record.DiskAdvice(err))
	}
	return replaced, nil
}
