package runner

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/staging"
)

// A sweepRun is the sweep-specific state of a job. It sends the tasks' arguments to the pilots and
// receives the tasks' results.
type sweepRun struct {
	j         *jobRun
	tasks     *tasks.Sweep
	command   *tasks.Command
	dir       *results.Dir
	run       []wire.Range // the tasks to run, by index
	remaining int          // number of tasks that an earlier run left unfinished, at least 1; 0 in a first run
	before    int          // number of tasks that an earlier run completed
	pass      *pass

	saved     *results.SavedTable // the rows of an earlier run, until dir is opened; nil in a first run
	discarded map[int]tasks.Row   // new rows for the tasks of the guests that a rerun distrusts

	files  map[string]ownFile // the files that are sent only to their own tasks, by the --each value that names them
	shared map[string]string  // for --each files that every task gets, the argument that refers to the file, by --each value

	// The fields in this group are set before the job is submitted.
	earlier  *snapshotIndex // inputs of the run that is taken over or reused with --same; otherwise nil
	snapshot *snapshotIndex
	stale    string // why no task can run with the sweep's original inputs; usually empty

	// Only the goroutine that runs [sweepRun.processEvents] uses the fields in this group.
	hosts    sweepHosts
	failed   map[int]bool // by index, the tasks that have failed in this run; the table also has those of earlier runs
	parked   []*parkedTasks
	tableErr error               // error from the final write of the task table
	verified record.Verification // the comparisons of --verify, including those of earlier launchers

	watcher  taskWatcher
	applying []core.Event // the events that processEvents has taken from queue and is applying; guarded by mu

	mu     sync.Mutex
	parts  map[bundleKey]*receivedBundle // downloaded bundles of task results, until the job's primary decides which of their tasks to accept
	queue  []core.Event                  // events waiting to be written to the table and emitted
	wake   chan struct{}                 // signals that queue is not empty; capacity 1
	flush  chan chan struct{}            // see [sweepRun.awaitEvents]
	over   chan struct{}
	closed chan struct{}  // closed when the sweep is over and every task that has ended is in the task table
	wg     sync.WaitGroup // waits for the goroutine that runs processEvents
}

// tableName is the path, within the job's file set, of the table of task arguments.
const tableName = ".zorilla-tasks"

// maxSweepWorkers is the limit on the number of tasks of a sweep that run at once, unless the job sets its
// own number of workers.
const maxSweepWorkers = 65_536

// checkSweep validates the job's sweep before anything is created, and sets j.sweep.
func (j *jobRun) checkSweep() (err error) {
	want := &j.job
	s := &sweepRun{j: j, tasks: want.Sweep, pass: newPass(), parts: make(map[bundleKey]*receivedBundle), wake: make(chan struct{}, 1), flush: make(chan chan struct{}), over: make(chan struct{}), closed: make(chan struct{})}
	if err := s.tasks.Check(); err != nil {
		return err
	}
	if want.Workers == 0 {
		want.Workers = min(s.tasks.Count(), maxSweepWorkers)
		if s.tasks.MaxConcurrent > 0 {
			want.Workers = min(want.Workers, s.tasks.MaxConcurrent)
		}
	}
	want.Min = 1
	s.command = s.tasks.Command(append([]string{want.App}, want.Args...))
	s.command.Own = s.own
	s.failed = make(map[int]bool)
	s.hosts = sweepHosts{j: j, tried: make(map[string][]string), proven: make(map[string]bool)}
	j.sweep = s
	if want.EarlierRun == "" {
		return s.findInputs()
	}
	// Each of these two steps takes about half a second for a million tasks.
	var reading sync.WaitGroup
	var readErr error
	reading.Go(func() { s.saved, readErr = results.ReadTable(want.Out, s.tasks) })
	err = s.findInputs()
	reading.Wait()
	if err := cmp.Or(readErr, err); err != nil {
		return err
	}
	if s.discarded, err = s.distrusted(); err != nil {
		return err
	}
	s.remaining = max(1, s.tasks.Count()-s.saved.Count(tasks.Done)+len(s.discarded))
	// Reduce the workers only in a rerun: in a take-over, running workers may have any of the original ranks.
	if !want.Resume {
		want.Workers = min(want.Workers, s.remaining)
	}
	return nil
}

// findInputs finds the files that the tasks' arguments name.
func (s *sweepRun) findInputs() error {
	want := &s.j.job
	if s.j.opts.Saved != nil {
		return nil
	}
	if err := s.findFiles(); err != nil || want.Project == nil {
		return err
	}
	// Expand every task's command before the project is scanned, so that the files named in the tasks'
	// arguments are sent too.
	s.command.Path, s.command.Existing = want.Project.Args.Add, want.Project.Args.Existing
	if s.command.Varies() {
		for i := range s.tasks.Count() {
			s.command.Task(i)
		}
	}
	return nil
}

// open opens the results directory, which may hold results of an earlier run, and determines which tasks
// to run.
func (s *sweepRun) open() error {
	if err := s.openTable(); err != nil {
		return err
	}
	if len(s.discarded) > 0 {
		if err := s.dir.Set(s.discarded); err != nil {
			return err
		}
	}
	s.before, s.run = s.dir.Count(tasks.Done), s.dir.Missing()
	if len(s.run) == 0 && s.j.job.EarlierRun != "" {
		tidyFinished(s.j.out)
	}
	if len(s.run) == 0 && s.j.job.Resume {
		// The earlier launcher was killed after the last result. This one cleans the sites and ends the run.
		s.run = []wire.Range{}
		return nil
	}
	if len(s.run) == 0 {
		err := fmt.Errorf("all %d tasks are done, so there is nothing to run again", s.tasks.Count())
		for i := range s.tasks.Count() {
			if site := s.dir.Row(i).Site; wire.IsGuest(site) {
				return hint.Errorf(err, "to repeat the tasks that a guest ran, use zorilla rerun --distrust %s", site)
			}
		}
		return err
	}
	return nil
}

// openTable sets s.dir.
func (s *sweepRun) openTable() (err error) {
	if s.saved != nil {
		s.dir, err = s.saved.Open(s.j.out.Path, s.j.job.Umask)
		s.saved = nil
	} else {
		s.dir, err = results.Open(s.j.out.Path, s.tasks, s.j.job.Umask)
	}
	return err
}

// first returns the command of a task as the user would have typed it.
func (s *sweepRun) first(index int) string {
	typed := s.j.job.TypedCommand()
	args := s.tasks.Command(typed).Args(index)
	if len(typed) == 1 { // a single argument may be a shell command line
		return strings.Join(args, " ")
	}
	return command.Text(args)
}

// started returns the summary of the sweep for the run's first event.
func (s *sweepRun) started() *record.SweepStarted {
	started := &record.SweepStarted{Tasks: s.tasks.Count(), Done: s.before, EarlierRun: s.j.job.EarlierRun, Resumed: s.j.job.Resume}
	if len(s.run) > 0 {
		started.First = s.first(int(s.run[0].First))
	}
	return started
}

// tablePath returns the local path of the table of task arguments. The file exists while the job runs.
func (s *sweepRun) tablePath() string { return filepath.Join(s.j.dir, "tasks") }

// writeTable writes the arguments of all tasks for the pilots.
func (s *sweepRun) writeTable() (err error) {
	f, err := os.OpenFile(s.tablePath(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b := bufio.NewWriterSize(f, 256<<10)
	w := sweep.NewTable(b)
	for i := range s.tasks.Count() {
		if err := w.Add(s.command.Task(i)); err != nil {
			return &usageError{err}
		}
	}
	return errors.Join(w.Close(), b.Flush())
}

// spec returns the specification of the sweep for the node that schedules its tasks.
func (s *sweepRun) spec() *sweep.Spec {
	spec := &sweep.Spec{
		Tasks:       s.tasks.Count(),
		Inputs:      s.hasOwnInputs(),
		Run:         s.run,
		MaxFails:    s.tasks.MaxFails,
		Retries:     s.j.job.Retries,
		Verify:      s.verifySpec(),
		OwnSites:    s.hasOwnSites(),
		AwaitRecord: true,
		Expected:    initialWait,
	}
	if isLaterPass(s.j) {
		_, failed := s.pass.counts()
		spec.Run, spec.MaxFails = s.pass.repeats, max(0, spec.MaxFails-failed)
		spec.Proven = true
	}
	return spec
}

// Effects implements [session.Jobs]. It prepares the inputs of tasks.
func (t *jobTable) Effects(ctx context.Context, a *agent.Agent, fx core.Effects) {
	for _, p := range fx.InputRequests {
		a.Go(func() {
			var set staging.Name
			err := results.ErrRunEnded
			t.with(ctx, p.Job, func(ctx context.Context, j *jobRun) { set, err = j.sweep.prepare(ctx, p) })
			text := ""
			if err != nil {
				text = err.Error()
			}
			a.Do(func(now time.Duration, n *core.Node) {
				n.Prepared(now, p.Job, p.Batch.Seq, set.Root, set.Times, wire.Text(text))
			})
		})
	}
}

// event queues a [core.TasksDone], [core.TasksAgain] or [core.SweepNotice] event for [sweepRun.processEvents]. It
// does not block.
func (s *sweepRun) event(e core.Event) {
	s.mu.Lock()
	s.queue = append(s.queue, e)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// saveEvery is the interval between checks of whether the task table is due to be written.
const saveEvery = time.Second

// A commit syncs the disk, which costs much more than a task's result. While bundles keep arriving, the commits are
// therefore commitInterval apart. A burst of commits is not delayed, so that a short sweep ends no later.
const (
	commitInterval = 100 * time.Millisecond
	commitBurst    = 40
)

// A commitPace limits the rate of commits. The zero value allows a whole burst.
type commitPace struct {
	rested time.Time // when a whole burst is allowed again
}

// next counts a commit that begins now, and returns the time until the next one is allowed.
func (p *commitPace) next(now time.Time) time.Duration {
	debt := min(max(p.rested.Sub(now), 0)+commitInterval, (commitBurst+1)*commitInterval)
	p.rested = now.Add(debt)
	return debt - commitBurst*commitInterval
}

// processEvents applies the queued task events to the task table and emits them to the user. It runs until s.over
// is closed.
func (s *sweepRun) processEvents() {
	tick := time.NewTicker(saveEvery)
	defer tick.Stop()
	var pace commitPace
	var resume <-chan time.Time // not nil during a pause
	for {
		over := false
		var applied chan struct{}
		wake := s.wake
		if resume != nil {
			wake = nil
		}
		select {
		case <-wake:
		case <-resume:
			resume = nil
		case applied = <-s.flush:
		case <-tick.C:
			s.logTable(s.dir.SaveDue())
			s.requireOwnSites()
			s.watchOwnSites()
			s.hosts.update()
		case <-s.over:
			over = true
		}
		s.mu.Lock()
		list := s.queue
		s.queue = nil
		s.applying = list
		s.mu.Unlock()
		if len(list) > 0 {
			if pause := pace.next(time.Now()); pause > 0 {
				resume = time.After(pause)
			}
		}
		for len(list) > 0 {
			var done []core.TasksDone
			for ; len(list) > 0; list = list[1:] {
				e, ok := list[0].(core.TasksDone)
				if !ok {
					break
				}
				if len(e.Checks) > 0 { // the results that the checks are compared with must be in place
					s.commit(done)
					done = nil
				}
				s.hosts.ended(e.Peer, e.Bundle.Ended)
				done = append(done, e)
			}
			s.commit(done)
			if len(list) == 0 {
				break
			}

			switch e := list[0].(type) {
			case core.TasksAgain:
				for part := range slices.Chunk(e.Ended, maxEventNumbers) {
					e.Ended = part
					s.requeue(e)
				}
			case core.SweepNotice:
				s.hosts.notice(e)
			}
			list = list[1:]
		}
		s.mu.Lock()
		s.applying = nil
		s.mu.Unlock()
		if applied != nil {
			close(applied)
		}
		if over {
			return
		}
	}
}

// awaitEvents waits until [sweepRun.processEvents] has applied the queued events, or the job is halted.
func (s *sweepRun) awaitEvents() {
	applied := make(chan struct{})
	select {
	case s.flush <- applied:
		<-applied
	case <-s.j.work.Done():
	}
}

// logTable logs an error from writing the task table. Such an error is not fatal: the next write tries
// again, and only the final write must succeed.
func (s *sweepRun) logTable(err error) {
	if err != nil {
		s.j.log.Warn("cannot write the task table", "error", err)
	}
}

// commit stores several bundles of task results with one disk sync. The order of the steps protects the
// results against a power failure. First the files are synced to disk, then the rows that mark the tasks
// as done are written, and only then may pilots and hubs delete their copies.
func (s *sweepRun) commit(list []core.TasksDone) {
	if len(list) == 0 {
		return
	}
	bundles := make([]*receivedBundle, len(list))
	var names []string
	mayExist := !s.packs() || s.dir.MayHaveTaskDirs()
	for i, e := range list {
		bundles[i] = s.place(e, mayExist)
		names = append(names, bundles[i].placed...)
		mayExist = mayExist || bundles[i].hasPart
	}
	syncErr := s.j.sink.Sync(names...)
	rows := make(map[int]tasks.Row, len(list[0].Bundle.Ended))
	events := make([]record.TasksEnded, len(list))
	for i, b := range bundles {
		if syncErr != nil {
			s.park(b, results.NotWritten(syncErr))
		}
		s.deferTasks(&list[i], rows)
		events[i] = s.ended(list[i], b, rows)
	}
	s.setRows(rows)

	s.j.agent.Do(func(now time.Duration, n *core.Node) {
		for _, e := range list {
			n.Recorded(now, e)
		}
	})
	for i, e := range list {
		for _, t := range e.Bundle.Ended {
			if rows[int(t.Index)].State == tasks.Done {
				s.j.checkpoints.Done(t.Index)
			}
		}
		for _, part := range splitEnded(events[i]) {
			if len(e.Bundle.Ended) > 0 {
				s.j.events.Emit(part)
			}
		}
		if !s.j.job.HideTaskOutput && bundles[i].undelivered == nil {
			s.print(e, bundles[i])
		}
	}
}

// setRows writes rows to the task table. If the disk cannot be written, it waits and retries, in the same
// way as for result files.
func (s *sweepRun) setRows(rows map[int]tasks.Row) {
	if len(rows) == 0 {
		return
	}
	s.logTable(s.j.sink.Retry(s.j.work, func() (int64, error) { return 0, destinationError(s.dir.Set(rows)) }))
}

// attempt describes the end of one attempt of a task, without its output. Origin is [clock.Origin].
func (s *sweepRun) attempt(t *wire.TaskEnd, origin time.Time) record.TaskEnded {
	one := record.TaskEnded{
		Task:    s.tasks.Number(int(t.Index)),
		Exit:    exitOf(t.Exit),
		Seconds: roundedSeconds(t.Took),
		CPU:     roundedSeconds(t.CPU),
		Memory:  t.Memory,
		Code:    t.Exit.Why.Code,
	}
	if t.Start != 0 {
		one.Started = roundedSeconds(time.Duration(origin.Add(t.Start).UnixNano()))
	}
	return one
}

// ended adds the task table rows for a bundle of results to rows, and returns the event that reports those
// tasks. If the results could not be downloaded and remain on another host, it adds no rows.
func (s *sweepRun) ended(e core.TasksDone, b *receivedBundle, rows map[int]tasks.Row) record.TasksEnded {
	event := record.TasksEnded{Site: e.Peer.Site, Host: e.Peer.Name, Tasks: make([]record.TaskEnded, 0, len(e.Bundle.Ended))}
	if e.Peer.Role == wire.RoleHub { // the hub only held the results; the tasks ran elsewhere
		event.Host = e.Bundle.Host
	}
	if b.undelivered != nil {
		s.noteParked(e.Peer.Site, *b.undelivered, s.numbers(e.Bundle.Ended))
		event.Undelivered = len(e.Bundle.Ended)
		return event
	}
	origin := clock.Origin()
	for i := range e.Bundle.Ended {
		t := &e.Bundle.Ended[i]
		index, text := int(t.Index), b.outputs[t.Index]
		one := s.attempt(t, origin)
		one.Result = text.result
		row := tasks.Row{
			State:   tasks.Done,
			Exit:    one.Exit,
			Seconds: one.Seconds,
			Site:    event.Site,
			Host:    event.Host,
			Result:  one.Result,
			CPU:     one.CPU,
			Memory:  one.Memory,
		}
		if len(row.Result) > maxEventText && tasks.Fields(row.Result) == nil {
			one.Result = format.Shortened(row.Result, maxEventText)
		}
		if tasks.IsCutObject(row.Result) {
			s.j.warnings.add(s.j.events, warning{aboutTask, cutObjectWarning()}, one.Task, e.Peer.Site)
		}
		for _, text := range t.Warnings {
			s.j.warnings.add(s.j.events, warning{aboutTask, text}, one.Task, e.Peer.Site)
		}
		switch {
		case one.Exit != 0:
			row.State = tasks.Failed
			if script := s.j.job.Script; script != nil && script.Join && text.lastError == "" {
				text.lastError, text.errorEnd = text.result, []byte(text.result)
			}
			if text := s.j.explainer.Explain(t.Exit, text.errorEnd); text != "" {
				s.j.warnings.add(s.j.events, warning{aboutTask, text}, one.Task, e.Peer.Site)
			}
			one.Reason = format.Shortened(cmp.Or(format.Reason(t.Exit.Why), text.lastError), maxEventText)
			one.FromStderr = t.Exit.Why.IsZero() && text.lastError != "" && s.j.job.Script == nil
			if one.Reason == "" && t.Exit.Signal != 0 {
				one.Reason = "killed by " + signalName(int(t.Exit.Signal))
			}
		case t.Missing > 0:
			row.State, row.Exit = tasks.Failed, record.ExitSites
			one.Exit, one.Reason = record.ExitSites, results.NotSent(t.Missing).Error()
			one.FromStderr = false
		}
		if t.Missing > 0 && b.incomplete != nil {
			s.noteParked(e.Peer.Site, *b.incomplete, s.numbers(e.Bundle.Ended[i:i+1]))
		}
		if row.State == tasks.Failed {
			s.failed[index] = true
		}
		rows[index] = row
		event.Tasks = append(event.Tasks, one)
	}
	return event
}

// maxEventText is the length limit for a task's last line of output, and similar text, in an event.
// A result that is a JSON object is never shortened.
const maxEventText = 200

func cutObjectWarning() string {
	text := fmt.Sprintf("the last line is invalid JSON or longer than %d bytes, so its keys are not in %s", tasks.MaxObject, tasks.TableName)
	return hint.Add(text, "print a shorter line, and write the other results to a file")
}

// roundedSeconds converts d to seconds with four decimals, which keeps events short. Only zero becomes 0,
// because that means unknown.
func roundedSeconds(d time.Duration) float64 {
	const step = 100 * time.Microsecond
	if d <= 0 {
		return 0
	}
	return float64(max(d.Round(step)/step, 1)) / float64(time.Second/step)
}

// maxEventBytes limits the text of all tasks in one event. JSON can make the text six times as long, and
// readers accept events of 4 MiB.
const maxEventBytes = 512 << 10

// splitEnded splits an event into parts that have at most maxEventBytes of text.
func splitEnded(e record.TasksEnded) (parts []record.TasksEnded) {
	first, size := 0, 0
	for i, t := range e.Tasks {
		n := len(t.Result) + len(t.Reason)
		if size+n > maxEventBytes {
			parts = append(parts, record.TasksEnded{Site: e.Site, Host: e.Host, Tasks: e.Tasks[first:i]})
			first, size = i, 0
		}
		size += n
	}
	e.Tasks = e.Tasks[first:]
	return append(parts, e)
}

// maxEventNumbers limits the task numbers in one event, for the same reason as maxEventBytes.
const maxEventNumbers = 100_000

func (s *sweepRun) requeue(e core.TasksAgain) {
	if e.Reason.Code == wire.ReasonFailedAtGuest {
		s.warnFailedAtGuest(e)
	}
	s.pass.forget(e.Ended)
	event := record.TasksRequeued{Site: e.Peer.Site, Host: e.Peer.Name, Tasks: len(e.Ended), Reason: format.Reason(e.Reason)}
	rows := make(map[int]tasks.Row, len(e.Ended))
	for i := range e.Ended {
		index := int(e.Ended[i].Index)
		event.Numbers = append(event.Numbers, s.tasks.Number(index))
		switch s.dir.Row(index).State {
		case tasks.Done:
			event.Done++
		case tasks.Failed:
			if s.failed[index] {
				event.Failed++
			}
		}
		if e.Reason.Code == wire.ReasonRetry {
			event.Attempts = append(event.Attempts, s.attempt(&e.Ended[i], clock.Origin()))
		}
		rows[index] = tasks.Row{State: tasks.Waiting}
	}
	s.setRows(rows)
	s.j.events.Emit(event)
}

// exitKilled is the exit status of a program that got SIGKILL.
const exitKilled = 128 + 9

// exitOf returns the exit status of a task, following the conventions of a shell.
func exitOf(e wire.Exit) int {
	switch {
	case e.Signal != 0:
		return 128 + int(e.Signal)
	case e.OK() && e.Why.Code == wire.ReasonOverMemory: // see [wire.WorkerOptions.Defers]
		return exitKilled
	case e.Reason == wire.ExitProgram:
		return int(e.Code)
	case e.Reason == wire.ExitLimit:
		return 124 // like timeout(1)
	case e.Reason == wire.ExitStartFailed:
		return exitNotFound
	}
	return record.ExitSites
}

// close processes the remaining task events and closes the task table. No task events may arrive
// afterwards.
func (s *sweepRun) close() {
	close(s.over)
	s.wg.Wait()
	close(s.closed)
	if s.dir.OmitsKeys() {
		text := fmt.Sprintf("%s has columns for only %d keys of the tasks' JSON results, with names of up to %d bytes", tasks.TableName, tasks.MaxKeys, tasks.MaxKeyLength)
		s.j.events.Emit(record.Warned{Text: hint.Add(text, `read the other keys from the column "result"`)})
	}
	s.tableErr = s.dir.Close()
	os.Remove(s.tablePath())
}
