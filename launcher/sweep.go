package launcher

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/command"
	"github.com/zorilla-grid/zorilla/launcher/home"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/tasks"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

// A sweepRun is the part of a job that runs a sweep: the tasks' arguments on their way out,
// and their results on their way home.
type sweepRun struct {
	j       *jobRun
	tasks   *tasks.Sweep
	command *tasks.Command
	dir     *results.Dir
	run     []wire.Range // the tasks to run, by index
	before  int          // tasks that an earlier run has done

	files map[string]ownFile // of the values that name one
	set   *staging.Set       // what all tasks have
	kept  atomic.Bool        // a copy of that was begun

	taking     context.Context // ends, with the reason, when results are to stay on their hosts
	stopTaking context.CancelCauseFunc
	stays      *home.TaskStays

	told bool // that the table cannot be written; the teller's own

	mu    sync.Mutex
	parts map[home.BundleKey]string // directories of results that came, until it is known which count
	queue []core.Event              // to be told and put into the table
	wake  chan struct{}             // takes one value
	over  chan struct{}
	wg    sync.WaitGroup // who tells
}

// tableName is the path of the tasks' arguments in the job's files.
const tableName = ".zorilla-tasks"

// maxSweepWorkers is how many tasks of a sweep run at once at most.
const maxSweepWorkers = 65_536

// checkSweep finds what is wrong with the job's sweep before anything is made.
func (j *jobRun) checkSweep() (err error) {
	want := &j.job
	s := &sweepRun{j: j, tasks: want.Sweep, parts: make(map[home.BundleKey]string), wake: make(chan struct{}, 1), over: make(chan struct{})}
	s.taking, s.stopTaking = context.WithCancelCause(context.Background())
	if err := s.tasks.Check(); err != nil {
		return err
	}
	if want.Workers == 0 {
		want.Workers = min(s.tasks.Count(), maxSweepWorkers)
		if s.tasks.Most > 0 {
			want.Workers = min(want.Workers, s.tasks.Most)
		}
	}
	want.Min = 1
	s.command = s.tasks.Command(append([]string{want.App}, want.Args...))
	s.command.Own = func(value string) (word, at string) { return s.files[value].word, s.files[value].at }
	j.sweep = s
	if err := s.findFiles(); err != nil || want.Project == nil {
		return err
	}
	// What the words of the tasks name goes along, before the project is looked at.
	s.command.Path = want.Project.Word
	if s.command.MakesPaths() {
		for i := range s.tasks.Count() {
			s.command.Task(i)
		}
	}
	return nil
}

// open opens the directory of the results, in which an earlier run may have left some.
func (s *sweepRun) open() (err error) {
	if s.dir, err = results.Open(s.j.out.Path, s.tasks, s.j.job.Umask); err != nil {
		return err
	}
	s.before, s.run = s.dir.Count(tasks.Done), s.dir.Missing()
	if len(s.run) == 0 && s.j.job.Resume {
		return fmt.Errorf("the results of all %d tasks are here; \"zorilla gc %s\" cleans the sites", s.tasks.Count(), s.j.session.ID)
	}
	if len(s.run) == 0 {
		return fmt.Errorf("all %d tasks are done; there is nothing to run again", s.tasks.Count())
	}
	return nil
}

// first returns the command of a task as the user would have typed it.
func (s *sweepRun) first(index int) string {
	words := s.tasks.Command(s.j.job.Record.Command).Words(index)
	if len(s.j.job.Record.Command) == 1 { // it may be a line for the shell
		return strings.Join(words, " ")
	}
	return command.Text(words)
}

// started says what the user is told at the beginning.
func (s *sweepRun) started() *runs.SweepStarted {
	return &runs.SweepStarted{Tasks: s.tasks.Count(), First: s.first(int(s.run[0].First)), Done: s.before, Again: s.j.job.Again, Resumed: s.j.job.Resume}
}

// tablePath is where the arguments of the tasks are on this machine while the job runs.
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

// spec is the sweep as the job's primary sees it.
func (s *sweepRun) spec() *sweep.Spec {
	return &sweep.Spec{Tasks: s.tasks.Count(), Inputs: len(s.files) > 0, Run: s.run, MaxFails: s.tasks.MaxFails, Retries: s.j.job.Retries}
}

// effects does what the core of this machine's node wants done for sweeps.
func (s *Session) effects(ctx context.Context, fx core.Effects) {
	for _, p := range fx.Prepares {
		s.Agent.Go(func() {
			var set staging.Name
			err := home.ErrOver
			s.with(ctx, p.Job, func(ctx context.Context, j *jobRun) { set, err = j.sweep.prepare(ctx, p) })
			text := ""
			if err != nil {
				text = err.Error()
			}
			s.Agent.Do(func(now time.Duration, n *core.Node) {
				n.Prepared(now, p.Job, p.Batch.Seq, set.Root, set.Times, wire.Reason(text))
			})
		})
	}
	for _, g := range fx.Gathers {
		s.Agent.Go(func() {
			text, err := "", home.ErrOver
			s.with(ctx, g.Job, func(ctx context.Context, j *jobRun) { err = j.sweep.gather(ctx, g) })
			if err != nil {
				text = err.Error()
			}
			s.Agent.Do(func(now time.Duration, n *core.Node) { n.Gathered(now, g.Job, g.Node, g.Bundle.Seq, wire.Reason(text)) })
		})
	}
}

// event takes what happened to tasks: [core.TasksDone] or [core.TasksAgain].
func (s *sweepRun) event(e core.Event) {
	s.mu.Lock()
	s.queue = append(s.queue, e)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// saveEvery is how often it is looked whether the table is to be written.
const saveEvery = time.Second

// tell puts what happens to tasks into the table, and tells the user.
func (s *sweepRun) tell() {
	tick := time.NewTicker(saveEvery)
	defer tick.Stop()
	for {
		over := false
		select {
		case <-s.wake:
		case <-tick.C:
			s.check(s.dir.SaveDue())
			if time.Since(s.j.began) > keepAfter && !s.j.over() {
				s.j.wg.Go(func() { s.keep(s.j.session.Life) })
			}
		case <-s.over:
			over = true
		}
		s.mu.Lock()
		list := s.queue
		s.queue = nil
		s.mu.Unlock()
		for _, e := range list {
			switch e := e.(type) {
			case core.TasksDone:
				s.ended(e)
				s.recorded(e)
			case core.TasksAgain:
				s.again(e)
			}
		}
		if over {
			return
		}
	}
}

// check tells once that the table cannot be written.
func (s *sweepRun) check(err error) {
	if err != nil && !s.told && !s.j.out.Removed() {
		s.told = true
		s.j.events.Emit(runs.Warned{Text: fmt.Sprintf("%s cannot be written: %s", filepath.Join(s.j.out.Path, tasks.TableName), home.DiskReason(err))})
	}
}

func (s *sweepRun) ended(e core.TasksDone) {
	if s.stays.Done(e) { // in the table they go on waiting
		s.j.events.Emit(runs.TasksEnded{Site: e.Peer.Site, Host: e.Peer.Name, Tasks: []runs.TaskEnded{}, Away: len(e.Bundle.Ended)})
		return
	}
	last, host := s.place(e), e.Peer.Name
	if e.Peer.Role == wire.RoleHub { // it had them, and they did not run there
		host = e.Bundle.Host
	}
	rows := make(map[int]tasks.Row, len(e.Bundle.Ended))
	told := runs.TasksEnded{Site: e.Peer.Site, Host: host}
	for i := range e.Bundle.Ended {
		t := &e.Bundle.Ended[i]
		index, text := int(t.Index), last[t.Index]
		row := tasks.Row{State: tasks.Done, Exit: exitOf(t.Exit), Seconds: t.Took.Seconds(), Site: e.Peer.Site, Host: host, Result: text.result}
		one := runs.TaskEnded{Task: s.tasks.Number(index), Exit: row.Exit, Seconds: row.Seconds, Result: words.Shortened(text.result, maxTold)}
		if !t.Exit.OK() {
			row.State = tasks.Failed
			if script := s.j.job.Script; script != nil && script.Join {
				text.complaint = cmp.Or(text.complaint, text.result)
			}
			one.Reason = words.Shortened(cmp.Or(t.Exit.Text, text.complaint), maxTold)
			if one.Reason == "" && t.Exit.Signal != 0 {
				one.Reason = "killed by " + signalName(int(t.Exit.Signal))
			}
		}
		if text.lost != nil { // it counts as one that has not run
			row = tasks.Row{}
			one.Exit, one.Reason = runs.ExitSites, "its results cannot be written here: "+home.DiskReason(text.lost)
		}
		if row.State == tasks.Done {
			s.j.home.Checkpoints.Done(t.Index)
		}
		rows[index] = row
		told.Tasks = append(told.Tasks, one)
	}
	s.check(s.dir.Set(rows))
	s.j.events.Emit(told)
	if !s.j.opts.Unseen {
		s.print(e.Bundle.Ended, last)
	}
}

// maxTold is how much of what a task said last is in an event.
const maxTold = 200

func (s *sweepRun) again(e core.TasksAgain) {
	told := runs.TasksAgain{Site: e.Peer.Site, Host: e.Peer.Name, Tasks: len(e.Ended), Reason: e.Reason}
	rows := make(map[int]tasks.Row, len(e.Ended))
	for i := range e.Ended {
		index := int(e.Ended[i].Index)
		switch s.dir.Row(index).State {
		case tasks.Done:
			told.Done++
		case tasks.Failed:
			told.Failed++
		}
		rows[index] = tasks.Row{State: tasks.Waiting}
	}
	s.check(s.dir.Set(rows))
	s.j.events.Emit(told)
}

// exitOf returns the status of a task, as a shell has it.
func exitOf(e wire.Exit) int {
	switch {
	case e.Signal != 0:
		return 128 + int(e.Signal)
	case e.Reason == wire.ExitProgram:
		return int(e.Code)
	case e.Reason == wire.ExitLimit:
		return 124 // as timeout(1)
	case e.Reason == wire.ExitStartFailed:
		return 127
	}
	return runs.ExitSites
}

// close ends the sweep's part of the job. No more tasks end.
func (s *sweepRun) close() {
	close(s.over)
	s.wg.Wait()
	if s.dir.Count(tasks.Done) < s.tasks.Count() {
		ctx, cancel := context.WithTimeout(context.Background(), keepTimeout)
		s.keep(ctx)
		cancel()
	} else {
		s.unkeep()
	}
	s.check(s.dir.Close())
	os.Remove(s.tablePath())
}
