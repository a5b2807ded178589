package terminal

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// taskOutput shows the output of a sweep's tasks, one whole task after another. By default it writes only
// to outputs that are not terminals, because a terminal shows the sweep's progress instead.
type taskOutput struct {
	screen *Screen
	prefix bool // prefix lines with the task number, and write to terminals too
	failed func(error)

	mu      sync.Mutex
	streams map[record.Stream]*taskStream
	stdout  *bufio.Writer // joins the outputs of tasks that arrive together
}

// taskStream is the standard output or standard error of the task that printed last.
type taskStream struct {
	io.Writer
	task    int
	midLine bool         // the last line lacks its newline
	lines   *spool.Lines // adds the prefix; nil if there is no prefix
}

// hidden reports whether neither stream of the tasks is shown.
func (o *taskOutput) hidden() bool { return !o.shows(record.Stdout) && !o.shows(record.Stderr) }

// shows reports whether one stream of the tasks is shown.
func (o *taskOutput) shows(stream record.Stream) bool {
	if stream == record.Stderr {
		return o.prefix || !o.screen.ErrTTY
	}
	return o.prefix || !o.screen.OutTTY
}

func (o *taskOutput) Write(e record.OutputWritten) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !e.More {
		defer o.flush()
	}
	if !o.shows(e.Stream) || len(e.Data) == 0 {
		return
	}

	var w io.Writer = o.stdout
	if e.Stream == record.Stderr {
		o.flush()
		w = o.screen.Stderr()
	}

	s := o.streams[e.Stream]
	if s == nil || s.task != e.Rank {
		s.end()
		s = &taskStream{Writer: w, task: e.Rank}
		if o.prefix {
			s.lines = spool.NewLines(w, spool.LinesOptions{Terminate: true, Prefix: fmt.Sprintf("[%d] ", e.Rank)})
			s.Writer = s.lines
		}
		if o.streams == nil {
			o.streams = make(map[record.Stream]*taskStream)
		}
		o.streams[e.Stream] = s
	}

	s.midLine = e.Data[len(e.Data)-1] != '\n'
	if _, err := s.Write(e.Data); err != nil && e.Stream == record.Stdout {
		o.failed(err)
	}
}

// flush writes the buffered standard output. The caller must hold o.mu.
func (o *taskOutput) flush() {
	if err := o.stdout.Flush(); err != nil {
		o.stdout.Reset(o.screen.Stdout()) // later writes may succeed
		o.failed(err)
	}
}

// end terminates the last line of a task's output.
func (s *taskStream) end() {
	switch {
	case s == nil: // no task has printed anything yet
	case s.lines != nil:
		s.lines.Close()
	case s.midLine:
		io.WriteString(s.Writer, "\n") //nolint:errcheck // the next write fails as well
	}
}

func (o *taskOutput) Close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.streams {
		s.end()
	}
	clear(o.streams)
	o.flush()
}

// sweepPrinter formats the messages about a sweep.
type sweepPrinter struct {
	started  *record.SweepStarted // nil if the run is not a sweep
	failures taskFailures         // empty in verbose mode
	notices  format.Once
}

// lines returns the permanent lines for an event. If stderrShown is set, they do not repeat the last line
// of a failed task's standard error.
func (s *sweepPrinter) lines(e record.Event, printed *repeats, verbose, stderrShown bool) []string {
	switch d := e.Data.(type) {
	case record.TasksEnded:
		return s.ended(d, printed, verbose, stderrShown)
	case record.TasksCancelled:
		s.failures.forget(d.Numbers...)
		return []string{cancelled(d)}
	case record.FilesChanged:
		return []string{changed(d)}
	case record.TasksRequeued:
		s.failures.forget(d.Numbers...)
		if d.Done+d.Failed == 0 && !verbose {
			return nil // none of these tasks was reported as ended
		}
		return []string{fmt.Sprintf("running %d %s from %s again%s", d.Tasks, format.Plural(d.Tasks, "task"), cmp.Or(d.Host, d.Site), printed.because(d.Reason, d.Hints))}
	}
	return nil
}

// cancelled returns the line about cancelled or dropped tasks.
func cancelled(d record.TasksCancelled) string {
	verb := "cancelled"
	if d.Dropped {
		verb = "dropped"
	}
	return fmt.Sprintf("%s %s %s", verb, format.Plural(len(d.Numbers), "task"), format.Shortened(tasks.Ranges(d.Numbers), maxResultText))
}

// changed returns the line that lists the input files that changed since the run that a sweep continues.
func changed(d record.FilesChanged) string {
	if d.Count == 0 {
		return "no file has changed since run " + d.Since
	}
	shown := d.Files[:min(5, len(d.Files))]
	return fmt.Sprintf("changed since run %s: %s", d.Since, shortlist.Join(shown, d.Count))
}

// begin returns the first line about a sweep.
func (s *sweepPrinter) begin(d *record.SweepStarted) string {
	if d.Resumed {
		return fmt.Sprintf("taking over from a launcher that was killed; %d of %d results are already on this machine", d.Done, d.Tasks)
	}
	left := d.Tasks - d.Done - d.Cancelled - d.Unselected
	if d.EarlierRun != "" && left == 0 {
		return "no task has to run again; updating the output directory"
	}
	if d.EarlierRun != "" {
		return fmt.Sprintf("rerunning %d of %d tasks, starting with: %s", left, d.Tasks, d.First)
	}
	return fmt.Sprintf("%d %s, starting with: %s", d.Tasks, format.Plural(d.Tasks, "task"), d.First)
}

// maxResultText is the length limit for a task's result in a line.
const maxResultText = 200

// ended returns a line for each task that has failed in a new way. If verbose is set, it returns one for every task.
func (s *sweepPrinter) ended(d record.TasksEnded, printed *repeats, verbose, stderrShown bool) (lines []string) {
	for _, t := range d.Tasks {
		if t.Exit == 0 {
			s.failures.forget(t.Task)
			if t.WasCancelled && s.notices.First("finished") {
				lines = append(lines, fmt.Sprintf("task %d had finished before its site learned of the cancellation; such tasks count as done", t.Task))
			}
			if verbose {
				lines = append(lines, fmt.Sprintf("task %d done at %s in %s%s", t.Task, d.Site, Seconds(t.Seconds), format.Because(format.Shortened(t.Result, maxResultText))))
			}
			continue
		}
		if t.Stopped() {
			if verbose {
				lines = append(lines, fmt.Sprintf("task %d stopped at %s after %s", t.Task, d.Site, Seconds(t.Seconds)))
			}
			continue
		}

		kind := newFailure
		if !verbose {
			kind = s.failures.add(d.Site, t)
		}
		if t.FromStderr && stderrShown {
			t.Reason = ""
		}

		switch {
		case kind == newFailure:
			lines = append(lines, fmt.Sprintf("task %d failed at %s, exit %d%s", t.Task, d.Site, t.Exit, printed.because(t.Reason, t.Hints)))
		case kind == repeatedFailure && s.notices.First("repeated"):
			lines = append(lines, "more tasks fail in the same way; they are counted at the end")
		case kind == excessFailure && s.notices.First("excess"):
			lines = append(lines, "further failures are listed only in tasks.csv")
		}
	}
	return lines
}

// end returns the last lines about a sweep.
func (s *sweepPrinter) end(st *record.TasksStatus, d record.RunEnded, run string) (lines []string) {
	if d.Stopped.Text != "" {
		lines = append(lines, format.WithHints(d.Stopped.Text, d.Stopped.Hints))
	}

	text := fmt.Sprintf("%d of %d %s done", st.Done, st.Tasks, format.Plural(st.Tasks, "task"))
	if st.Failed > 0 {
		text += fmt.Sprintf(", %d failed", st.Failed)
	}
	if st.Stopped > 0 {
		text += fmt.Sprintf(", %d stopped", st.Stopped)
	}
	if st.Cancelled > 0 {
		text += fmt.Sprintf(", %d cancelled", st.Cancelled)
	}
	if st.Undelivered > 0 {
		text += fmt.Sprintf(", %d not downloaded", st.Undelivered)
	}
	missing := st.Left() - st.Undelivered
	switch {
	case missing <= 0: // all tasks are counted
	case d.Attachable:
		text += fmt.Sprintf(", %d without a result here", missing)
	case d.CutShort:
		text += fmt.Sprintf(", %d without a result", missing)
	default:
		text += fmt.Sprintf(", %d not run", missing)
	}
	text += ", in " + Seconds(d.Wall)
	if d.SiteOut != "" {
		text += "; results in " + d.SiteOut
	}
	if d.Out != "" {
		text += "; table in " + ShortPath(filepath.Join(d.Out, tasks.TableName))
	}

	switch {
	case d.Outcome == record.OutcomeUsage && d.Out == "": // the run was refused, so there is nothing to rerun
	case d.Attachable: // the command's last line recommends attach
	case st.Failed > 0:
		text = hint.Add(text, "run the failed tasks again with zorilla rerun "+run)
	case missing+st.Stopped > 0:
		text = hint.Add(text, "run the remaining tasks with zorilla rerun "+run)
	case st.Cancelled > 0:
		text = hint.Add(text, record.CancelledAdvice(run))
	}
	return append(lines, text)
}

// tasksLine returns the line of the live view that shows a sweep's progress, for a terminal of the given width.
func tasksLine(st record.Status, now time.Time, width int) string {
	const textWidth, widestBar = 68, 30 // the length of the bar must not change with the text
	t := st.Sweep
	text := clock(now.Sub(st.Started)) + "  "
	if cells := min(widestBar, width-textWidth); cells >= 5 {
		text += bar(float64(t.Done+t.Failed+t.Cancelled)/float64(max(t.Tasks, 1)), cells) + " "
	}

	text += fmt.Sprintf("%d of %d %s done", t.Done, t.Tasks, format.Plural(t.Tasks, "task"))
	if t.Failed > 0 {
		text += fmt.Sprintf(", %d failed", t.Failed)
	}
	if t.Cancelled > 0 {
		text += fmt.Sprintf(", %d cancelled", t.Cancelled)
	}
	text += fmt.Sprintf(", %d running", st.Running)
	if t.Remaining >= 1 {
		text += fmt.Sprintf(", %s left", clock(time.Duration(t.Remaining*float64(time.Second))))
	}
	return text
}

// oldestLines returns the lines of the live view about the oldest running tasks, in columns.
func oldestLines(oldest []record.RunningTask, now time.Time) (lines []string) {
	const maxHost = 20
	var names, ages, hosts []string
	for _, t := range oldest {
		names = append(names, fmt.Sprint("task ", t.Task))
		ages = append(ages, clock(now.Sub(t.Started)))
		hosts = append(hosts, CutTo(cmp.Or(t.Host, t.Site), maxHost))
	}

	for i, t := range oldest {
		line := fmt.Sprintf("  %-*s  %*s on %-*s  %s", widest(names), names[i], widest(ages), ages[i], widest(hosts), hosts[i], t.Values)
		lines = append(lines, strings.TrimRight(line, " "))
	}
	return lines
}

// widest returns the number of characters in the longest text.
func widest(texts []string) (width int) {
	for _, text := range texts {
		width = max(width, utf8.RuneCountInString(text))
	}
	return width
}
