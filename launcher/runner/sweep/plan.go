package sweep

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
)

// maxWorkers is the limit on the number of tasks that run at once, unless the job sets its own number of workers.
const maxWorkers = 65_536

// A Plan implements [kind.Plan].
type Plan struct {
	job     *workload.Job
	saved   *inputs.Index // the original inputs, in a take-over or a later pass
	command *tasks.Command
	each    *eachFiles
	shared  sharedRecord // the result of [describeJob]; set by Review

	// These fields are set only if the job continues an earlier run.
	rows      *results.LoadedTable // the rows of that run, until the table is opened
	review    *review              // the changes to those rows
	findings  findings             // of the review
	recalled  map[int]bool         // see [recallable]
	remaining int                  // see [kind.Traits]
}

// NewPlan validates a sweep, sets the job's numbers of workers, and adds the files that the tasks name to the job's
// project. Saved lists the original inputs in a take-over or a later pass, which read none of the user's files. Otherwise
// it is nil.
func NewPlan(job *workload.Job, saved *inputs.Index) (*Plan, error) {
	list := job.Sweep
	if err := list.Check(); err != nil {
		return nil, err
	}
	if job.EarlierRun != "" {
		history, err := project.ReadSweepHistory(job.Out)
		if err != nil {
			return nil, err
		}
		job.History = history
	}

	if job.Workers == 0 {
		job.Workers = Workers(list, list.MaxConcurrent)
	}
	job.Min = 1

	p := &Plan{
		job:     job,
		saved:   saved,
		command: list.Command(append([]string{job.App}, job.Args...)),
		each:    &eachFiles{job: job},
	}
	p.command.Own = p.each.place
	p.command.Lines = job.Lines
	p.command.AtSite = siteFiles{job}.place

	// Each of these two steps takes about half a second for a million tasks.
	var reading sync.WaitGroup
	var readErr error
	if job.EarlierRun != "" {
		reading.Go(func() { p.rows, readErr = results.ReadTable(job.Out, list) })
	}
	if job.Repeat != "" {
		reading.Wait()
		if readErr != nil {
			return nil, readErr
		}
		isNewRun := saved == nil && !job.Resume
		if isSelective(job) && isNewRun {
			if err := applySelector(job, p.rows); err != nil {
				p.rows.Close()
				return nil, err
			}
		}
		p.recalled = recallable(job, p.rows)
	}
	err := p.findInputs()
	reading.Wait()
	if err := cmp.Or(readErr, err); err != nil {
		return nil, err
	}
	if job.EarlierRun == "" {
		return p, nil
	}

	p.review = &review{job: job, saved: p.rows, rows: make(map[int]tasks.Row), reasons: make(map[int]string)}
	p.remaining = max(1, p.review.remaining())
	return p, nil
}

// Workers returns the number of workers that a sweep wants with the given value of -j. Zero means no limit.
func Workers(list *tasks.Sweep, limit int) int {
	return min(list.Count(), maxWorkers, cmp.Or(limit, maxWorkers))
}

// Review implements [kind.Plan]. In a rerun, it decides which tasks to skip and to repeat, and adds the reasons to the
// job's remarks.
func (p *Plan) Review(ctx context.Context, stateDir string, app runtimes.App, list []*sites.Site) error {
	p.each.dropShared()
	job := p.job
	r := p.review
	if p.saved == nil && !job.Unlisted {
		p.shared = describeJob(job, list)
	}
	job.SiteVersions = nil                  // the job is saved for a take-over, which does not need them
	if job.EarlierRun == "" || job.Resume { // in a take-over, running workers may have any of the original ranks
		return nil
	}

	if err := cmp.Or(checkStdin(job), r.checkHistory()); err != nil {
		return err
	}
	if job.Same {
		if err := (siteFiles{job}).checkSame(p.rows); err != nil {
			return err
		}
	} else {
		if err := checkAdded(job, p.rows); err != nil {
			return err
		}
		r.reportAdded()
		r.skipUnnamed()
		r.skipWithdrawn()
		r.resetSelected()
		r.resumeCancelled()
	}

	if err := p.compare(ctx, stateDir, app); err != nil {
		if !job.Same { // which does not need the present files
			return err
		}
		p.findings.doubts = []string{"the inputs have changed: " + err.Error()}
	}
	if job.DryRun {
		defer p.rows.Close()
		return r.dryRun(p.findings)
	}
	job.Remarks = slices.Concat(job.Remarks, r.remarks)
	if !job.Same { // which does not read the flags again
		job.UnnamedTasks = r.countUnnamed()
	}
	if err := cmp.Or(r.checkName(), r.checkVariables(), r.checkOlder()); err != nil {
		p.rows.Close()
		return err
	}

	hasChanges := len(r.rows)+len(r.marks)+len(r.accepted) > 0 || hasUnplaced(job)
	if r.remaining() == 0 && !hasChanges && p.rows.WasClosed() { // leave the output directory untouched
		defer p.rows.Close()
		return &kind.IdleError{
			Err:          nothingToRun(job, p.rows),
			Warnings:     p.findings.warnings(job, job.EarlierRun, p.rows),
			HasCancelled: countCancelled(job, p.rows) > 0,
		}
	}
	p.remaining = max(1, r.remaining())
	job.Workers = min(job.Workers, p.remaining)
	return nil
}

// checkStdin returns an error if the earlier run had standard input, as with "< FILE", and its rerun has none.
func checkStdin(job *workload.Job) error {
	if job.Stdin != "" || job.Request.Spec.Stdin != "" {
		return nil
	}
	if _, hadStdin := readSharedRecord(job.Out, job.EarlierRun)[stdinKey]; !hadStdin {
		return nil
	}
	err := fmt.Errorf("run %s had standard input that was not saved", job.EarlierRun)
	return hint.Errorf(err, "add --stdin FILE, or --stdin /dev/null if the tasks do not read it")
}

// compare adds the comparison of the earlier work with the present to the review.
func (p *Plan) compare(ctx context.Context, stateDir string, app runtimes.App) error {
	state, err := record.OpenState(stateDir)
	if err != nil {
		return err
	}
	c, err := newComparison(ctx, p.each, app, p.shared, state)
	if err != nil {
		return err
	}
	defer c.close()

	p.findings, err = p.review.compare(ctx, c, p.recalled)
	if p.shared != nil {
		maps.Copy(p.shared, p.findings.resumed)
	}
	if err != nil || p.job.Same {
		return err
	}

	p.review.noteAccepted(c.accepted)
	return cmp.Or(p.review.checkResults(c), p.review.checkRemoved(ctx, c))
}

// findInputs finds the files that the tasks' arguments name.
func (p *Plan) findInputs() error {
	if p.saved != nil {
		return nil
	}
	if err := p.each.find(p.command, p.mayRun); err != nil || p.job.Project == nil {
		return err
	}

	// Expand every task's command before the project is scanned, so that the files named in the tasks'
	// arguments are sent too.
	p.command.Path = p.job.Project.Args.AddExpanded
	p.command.Existing = p.job.Project.Args.Existing
	if !p.command.Varies() {
		return nil
	}

	for i := range p.job.Sweep.Count() {
		if err := p.job.Project.Files.Strictly(func() { p.task(i) }); err != nil {
			return fmt.Errorf("the command of task %d: %w", p.job.Sweep.Number(i), err)
		}
	}
	return nil
}

// mayRun reports whether the flags name the task with the given index, or it is [recallable].
func (p *Plan) mayRun(index int) bool {
	_, isUnnamed := slices.BinarySearch(p.job.Unnamed, index)
	return !isUnnamed || p.recalled[index]
}

// task returns the task with the given index. The values of a task that the flags no longer name may have come from a
// site, so they are not looked up. Such a task does not run, unless it is [recallable].
func (p *Plan) task(index int) *coresweep.Task {
	if !p.mayRun(index) {
		plain := *p.command
		plain.Path = nil
		plain.Existing = nil
		return plain.Task(index)
	}
	return p.command.Task(index)
}

// Traits implements [kind.Plan].
func (p *Plan) Traits() kind.Traits {
	return kind.Traits{Remaining: p.remaining, Rerunnable: true, OwnOutside: p.each.outside}
}

// plannedCommands is the number of tasks whose commands a plan shows.
const plannedCommands = 5

// Describe implements [kind.Plan].
func (p *Plan) Describe(plan *provision.Plan) {
	plan.Tasks = p.job.Sweep.Count()
	for index := range min(plan.Tasks, plannedCommands) {
		text := record.PublicText(typedCommand(p.job, index))
		plan.Commands = append(plan.Commands, provision.TaskCommand{Task: p.job.Sweep.Number(index), Command: text})
	}
	plan.First = plan.Commands[0].Command
}

// typedCommand returns the command of a task as the user would have typed it, with the quotes that its values get.
func typedCommand(job *workload.Job, index int) string {
	typed := job.TypedCommand()
	sweep := job.Sweep
	if job.Lines != nil { // the value is a shell command line
		args := sweep.Command(typed).Args(index)
		if len(args) == 1 {
			return args[0]
		}
		return command.Text(args)
	}

	if job.ShellLine && !sweep.Command(typed).Varies() {
		return typed[0]
	}

	separated := command.Separated(typed, job.ShellLine, sweep.IsPlaceholder, sweep.Each() >= 0)
	return command.Text(sweep.Command(separated).Args(index))
}

// argumentsFile is the file in the job's state directory that has the arguments of all tasks, while the job runs.
const argumentsFile = "tasks"

// Generate implements [kind.Plan]. It writes the arguments of all tasks for the pilots.
func (p *Plan) Generate(dir string) (_ []staging.Input, err error) {
	f, err := os.OpenFile(filepath.Join(dir, argumentsFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	b := bufio.NewWriterSize(f, 256<<10)
	w := coresweep.NewTable(b)
	for i := range p.job.Sweep.Count() {
		task := p.task(i)
		task.SiteFiles = siteFiles{p.job}.of(i)
		if err := w.Add(task); err != nil {
			return nil, &inputs.UsageError{Err: err}
		}
	}
	return []staging.Input{{Src: f.Name(), Dst: inputs.TableName}}, errors.Join(w.Close(), b.Flush())
}

// ReopenOut implements [kind.Plan]. It creates the directory again if the sweep never started.
func (p *Plan) ReopenOut(stateDir string) (*record.Out, error) {
	out, err := record.OpenOut(p.job.Out, p.job.Umask)
	dir, run := record.SplitOut(p.job.Out)
	if !errors.Is(err, os.ErrNotExist) || run == "" {
		return out, err
	}

	state, stateErr := record.OpenState(stateDir)
	if stateErr != nil {
		return nil, stateErr
	}
	earlier, stateErr := state.Run(p.job.EarlierRun)
	wasDiscarded := stateErr == nil && earlier.Status.Discarded()
	switch {
	case wasDiscarded: // it had no results
	case p.job.Resume: // its sites may have results
		return nil, err
	default:
		return nil, hint.Errorf(err, "start the sweep again with zorilla run")
	}
	return record.CreateOut(dir, "", run, p.job.Umask)
}

// Open implements [kind.Plan]. It determines which tasks to run, and returns an error if a rerun has none.
func (p *Plan) Open(name string, out *record.Out) (_ kind.Results, err error) {
	hadWaiting := p.rows != nil && p.rows.Count(tasks.Waiting) > 0
	t, err := p.openTable(out)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err == nil {
			return
		}
		closeErr := t.dir.Close()
		idle, isIdle := errors.AsType[*kind.IdleError](err)
		if !isIdle {
			return
		}
		idle.Notes = append(idle.Notes, t.dir.TakeNotes()...)
		if closeErr != nil {
			idle.Warnings = append(idle.Warnings, record.ErrorWarning("", t.unwritten(closeErr, p.job.EarlierRun)))
		}
	}()

	// Another rerun may have extended the sweep before this one locked the directory.
	if err := checkAdded(p.job, t.dir); err != nil {
		return nil, err
	}

	var notes []string
	hasWork := p.job.Resume || p.job.Withdraws() || hasUnplaced(p.job) // even if no task is to run
	if p.review != nil {
		hasWork = hasWork || (p.job.HasSiteOut() && len(p.review.marks) > 0)
		if err := p.review.apply(t, out); err != nil {
			return nil, err
		}
		notes = p.review.remarks
		t.dir.KeepEarlier()
	}
	p.review = nil

	t.before = t.dir.Count(tasks.Done)
	t.run = tasksToRun(p.job, t.dir)
	if len(t.run) == 0 {
		if p.job.EarlierRun != "" && t.before == t.tasks.Count() {
			follow.TidyFinished(out)
		}
		if !hasWork {
			err := nothingToRun(p.job, t.dir)
			if p.job.InPlace && hadWaiting {
				err = hint.Errorf(err, "to put the results of the other tasks in place, run zorilla rerun %s", p.job.EarlierRun)
			}
			return nil, &kind.IdleError{
				Err:          err,
				Notes:        notes,
				Warnings:     p.findings.warnings(p.job, p.job.EarlierRun, t.dir),
				HasCancelled: countCancelled(p.job, t.dir) > 0,
			}
		}
		// The earlier launcher was killed after the last result, rows were only removed or marked, or results wait
		// to be put in place. The run still has to complete its records and its work at the sites.
		t.run = []wire.Range{}
	}
	return newOutcome(p, name, t, newPass(), &series{}), nil
}

// openTable opens the task table. The caller selects the tasks of the run.
func (p *Plan) openTable(out *record.Out) (t *table, err error) {
	t = &table{tasks: p.job.Sweep, out: out.Path}
	if p.rows != nil {
		t.dir, err = p.rows.Open(out)
		p.rows = nil
	} else {
		t.dir, err = results.Open(out, p.job.Sweep)
	}
	return t, err
}

var _ kind.Plan = (*Plan)(nil)
