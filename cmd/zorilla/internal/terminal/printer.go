package terminal

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// PrinterOptions configures a [Printer].
type PrinterOptions struct {
	Workers      int    // number of workers; the output of several is shown in whole lines
	JSON         bool   // write the events to standard output, instead of the workers' output
	Prefix       bool   // start each line of output with the worker's rank
	Quiet        bool   // report only problems
	Verbose      bool   // report every pilot and worker
	OnBrokenPipe func() // called once when standard output becomes a broken pipe

	// Status supplies the running tasks of a sweep to the live view. If it is nil, the view shows none.
	Status StatusFunc
}

// A Printer shows the events of a run: the output of the workers, and the progress, either as a
// live view or as plain lines.
type Printer struct {
	screen       *Screen
	o            PrinterOptions
	output       *output
	tasks        *taskOutput
	sweep        sweepPrinter
	pilots       pilotLines
	readiness    readinessLines
	runningTasks runningTasks

	created time.Time

	mu     sync.Mutex
	tally  record.Tally
	steps  steps
	errors errorOutput

	lastLine   map[string]string // the last line shown, for each site that is neither up nor queued
	lastReason map[string]string // the last failure shown, by site
	repeats    repeats
	packages   packageSteps
	running    map[int]bool     // ranks whose current attempt has started its program
	end        *record.RunEnded // nil until the end of the run was shown

	session  bool  // the events are those of a session, not of a job
	writeErr error // first error from writing to standard output
}

// NewPrinter returns a Printer that writes to s and draws its live view.
func NewPrinter(s *Screen, o PrinterOptions) *Printer {
	p := &Printer{
		screen:     s,
		o:          o,
		pilots:     pilotLines{screen: s, sites: make(map[string]*sitePilots)},
		readiness:  readinessLines{screen: s},
		created:    time.Now(),
		lastLine:   make(map[string]string),
		lastReason: make(map[string]string),
		running:    make(map[int]bool),
	}
	p.output = newOutput(s, o.Workers, o.Prefix, p.check)
	p.tasks = &taskOutput{screen: s, prefix: o.Prefix, failed: p.check, stdout: bufio.NewWriterSize(s.Stdout(), 64<<10)}
	s.setView(func() []string {
		p.mu.Lock()
		defer p.mu.Unlock()
		w, h := s.size()
		bars := p.steps.lines(w, h/3)
		st := p.tally.Status()
		if st.Sweep != nil {
			p.runningTasks.complete(&st)
		}
		return append(view(st, time.Now(), w, h-len(bars), s.colour), bars...)
	})
	return p
}

// PrintEvent writes the JSON form of an event.
func PrintEvent(w io.Writer, e record.Event) error {
	line, err := record.EncodeEvent(e)
	if err == nil {
		_, err = w.Write(line)
	}
	return err
}

// Event shows one event.
func (p *Printer) Event(e record.Event) {
	if p.o.JSON {
		p.check(PrintEvent(p.screen.Stdout(), e))
	}

	if o, ok := e.Data.(record.OutputWritten); ok {
		p.mu.Lock()
		p.errors.write(o)
		p.mu.Unlock()
		switch {
		case p.o.JSON: // the event has been printed as JSON
		case o.Task:
			if o.Stream == record.Stderr && !p.o.Prefix {
				o.Data = p.sweep.failures.shownStderr(o.Rank, o.Data)
			}
			p.tasks.Write(o)
		default:
			p.output.Write(o)
		}
		return
	}

	p.mu.Lock()
	p.tally.Add(e)
	p.errors.observe(e.Data)
	p.mu.Unlock()
	p.screen.changed()

	started, _ := e.Data.(record.RunStarted)
	if started.Sweep != nil && p.screen.live && p.o.Status != nil {
		p.runningTasks.start(p.o.Status, e.Run, p.screen.changed)
	}
	if end, ok := e.Data.(record.RunEnded); ok {
		p.end = &end
		p.readiness.discard()
		p.pilots.flush(true)
		for _, text := range p.sweep.failures.counts() {
			p.screen.Printf("%s", text)
		}
	}
	if w, ok := e.Data.(record.WorkerChanged); ok {
		switch w.State {
		case record.WorkerRunning:
			p.running[w.Rank] = true
		case record.WorkerGranted:
			delete(p.running, w.Rank)
			if w.Attempt > 1 && !w.Resumes {
				p.output.restarted(w.Rank, w.Attempt)
			}
		case record.WorkerDone, record.WorkerLost, record.WorkerStopped:
			p.output.finish(w.Rank)
		}
	}

	if text := p.line(e); text != "" {
		p.screen.Printf("%s", text)
	}

	// The output of tasks that ended before this Printer existed is not shown.
	stderrShown := p.tasks.shows(record.Stderr) && !p.o.JSON && e.Time.After(p.created)
	for _, text := range p.sweep.lines(e, &p.repeats, p.o.Verbose, stderrShown) {
		p.screen.Printf("%s", text)
	}
}

// Failed prints the error that ended the run. It repeats a cause that was printed earlier, unless the output
// already ends with it.
func (p *Printer) Failed(err error) {
	// The two errors differ if something failed after the last event, such as the connection to a session.
	if p.end != nil && p.end.Reported && err.Error() == p.end.Error {
		return
	}
	p.pilots.flush(true)

	failures := hint.Of(err)
	if len(failures) == 1 && p.repeats.covers(failures[0]) && p.screen.endsWith(failures[0].Text) {
		return
	}
	p.screen.Printf("%s", p.repeats.withNewHints(failures))
}

// Flush prints the lines about sites that are being delayed.
func (p *Printer) Flush() {
	p.pilots.flush(false)
	p.readiness.flush()
}

// check handles the result of a write to standard output. It acts only on the first error.
func (p *Printer) check(err error) {
	if err == nil || p.writeErr != nil {
		return
	}
	p.writeErr = err
	switch {
	case errno.Is(err, syscall.EPIPE):
		p.o.OnBrokenPipe()
	case p.screen.OutTTY:
		// The terminal was closed. The run continues.
	default:
		p.screen.Printf("cannot write to standard output: %v; the run continues, and its output directory gets all output", err)
	}
}

// Close flushes all remaining output. It returns the write error if standard output is incomplete, unless
// standard output is a terminal or a broken pipe.
func (p *Printer) Close() error {
	p.runningTasks.stop()
	p.Flush()
	p.output.Close()
	p.tasks.Close()
	for _, text := range p.Notes() {
		p.screen.Printf("%s", text)
	}
	if p.screen.OutTTY || errno.Is(p.writeErr, syscall.EPIPE) {
		return nil
	}
	return p.writeErr
}

// Notes returns warnings about the contents of standard output.
func (p *Printer) Notes() []string {
	if n := p.output.Mixed(); n > 0 {
		return []string{fmt.Sprintf("standard output has more than one attempt of %d %s; worker-RANK/stdout has only the last attempt", n, format.Plural(n, "worker"))}
	}
	return nil
}

// line returns the permanent line for an event, or "" if it has none. Hints that were not printed before
// follow it, and count as printed.
func (p *Printer) line(e record.Event) string {
	live := p.screen.live
	switch d := e.Data.(type) {
	case record.RunStarted:
		p.sweep.started = d.Sweep
		p.session = d.Workers == 0
		if p.o.Quiet || p.session {
			return ""
		}
		switch {
		case d.Collects:
			return fmt.Sprintf("run %s has ended; downloading the results that remain at its sites", e.Run)
		case d.Inputs != "" && d.Sweep != nil:
			p.screen.Printf("run %s: %s", e.Run, format.WithHints(d.Inputs, d.Hints))
			return p.sweep.begin(d.Sweep)
		case d.Sweep != nil:
			return fmt.Sprintf("run %s: %s", e.Run, p.sweep.begin(d.Sweep))
		case d.Resumed:
			return fmt.Sprintf("run %s: taking over from a launcher that was killed; earlier output is in %s", e.Run, ShortPath(d.Out))
		case d.Inputs != "":
			return fmt.Sprintf("run %s: %s", e.Run, p.repeats.addNewHints(d.Inputs, d.Hints...))
		}
		return fmt.Sprintf("run %s: %s, %d %s", e.Run, d.App, d.Workers, format.Plural(d.Workers, "worker"))
	case record.RunUpdated:
		if !p.o.Quiet {
			return Updated(d)
		}
	case record.Noted:
		isOrdinary := !p.o.Verbose && !p.o.Quiet
		if live && isOrdinary && d.Code.IsReadiness() {
			p.mu.Lock()
			started := p.tally.Status().Started
			p.mu.Unlock()
			p.readiness.update(d, started)
			return ""
		}
		if !p.o.Quiet && (p.o.Verbose || !d.Code.IsDetail()) {
			return p.repeats.addNewHints(hint.SiteLabel(d.Site)+d.Text, d.Hints...)
		}
	case record.Warned:
		if d.Site != "" {
			if p.lastReason[d.Site] == format.Flat(d.Text) {
				return "" // the site has just failed with this error
			}
			short := p.repeats.brief(d.Text)
			p.repeats.remember(d.Site, d.Text)
			return p.repeats.addNewHints(fmt.Sprintf("warning: site %s: %s", d.Site, short), d.Hints...)
		}
		p.repeats.remember("", d.Text)
		return p.repeats.addNewHints("warning: "+d.Text, d.Hints...)
	case record.SiteChanged:
		return p.siteLine(d, live)
	case record.PilotChanged:
		if p.o.Verbose {
			return fmt.Sprintf("%s %s on %s: %s%s", d.Role, d.Name, d.Site, d.State, p.repeats.because(d.Reason, d.Hints))
		}
		goneEarly := d.State == record.PilotGone && d.Code != wire.ReasonRunOver
		hidden := live || p.o.Quiet
		if wire.IsGuest(d.Site) && goneEarly && !hidden {
			return fmt.Sprintf("site %s: gone%s", d.Site, p.repeats.because(d.Reason, d.Hints))
		}
	case record.WorkerChanged:
		return p.workerLine(d)
	case record.Progressed:
		p.mu.Lock()
		text := p.steps.update(e.Time, progress.Update(d))
		p.mu.Unlock()
		if !live && !p.o.Quiet {
			return text
		}
	case record.PackagesFound:
		if !p.o.Quiet {
			return p.packages.line(d, p.o.Verbose)
		}
	case record.Sandboxed:
		if d.Gaps != 0 {
			text := fmt.Sprintf("warning: site %s: the sandbox on %s is %s", d.Site, d.Host, d)
			return p.repeats.addNewHints(text, "for the limits of this level, run zorilla help sandbox")
		}
		if !p.o.Quiet {
			return fmt.Sprintf("site %s: the sandbox is %s", d.Site, d)
		}
	case record.ImageFound:
		if !p.o.Quiet {
			return d.String()
		}
	case record.PackagesInstalled:
		if !p.o.Quiet {
			return installedLine(d, p.o.Verbose)
		}
	case record.RunEnded:
		onlyCause := d.NotStarted && d.Outcome == record.OutcomeSites // there is nothing to summarize
		if !p.o.Quiet && !p.session && !onlyCause {
			return p.summarize(e.Run, d)
		}
	}
	return ""
}

func (p *Printer) siteLine(d record.SiteChanged, live bool) string {
	if d.Guest != "" {
		if d.State != record.SiteUp || live || p.o.Quiet {
			return ""
		}
		return GuestLine(d)
	}

	if d.State == record.SiteUp || d.State == record.SiteQueued {
		if isBlocked(d) || (!live && !p.o.Quiet) {
			delete(p.lastLine, d.Site)
			p.pilots.update(d, isBlocked(d) || p.o.Verbose)
		}
		return ""
	}
	p.pilots.forget(d.Site)

	switch d.State {
	case record.SiteSkipped:
		if p.o.Quiet {
			return ""
		}
		fallthrough
	case record.SiteFailed, record.SiteUnclean, record.SiteDetached:
		reason := leadingText(d.Failures)
		key := string(d.State) + d.Error
		if p.lastLine[d.Site] == key {
			return ""
		}
		p.lastLine[d.Site] = key
		p.lastReason[d.Site] = format.Flat(reason)
		if p.repeats.remember(d.Site, reason) {
			return fmt.Sprintf("site %s: %s, for the same reason", d.Site, d.State)
		}
		return fmt.Sprintf("site %s: %s%s", d.Site, d.State, format.Because(p.repeats.withNewHints(d.Failures)))
	}

	text := fmt.Sprintf("site %s: %s", d.Site, d.State)
	shown := p.o.Verbose && !live && !p.o.Quiet
	if !shown || p.lastLine[d.Site] == text {
		return ""
	}
	p.lastLine[d.Site] = text
	return text
}

func (p *Printer) workerLine(d record.WorkerChanged) string {
	if p.sweep.started != nil && !p.o.Verbose {
		return "" // a sweep reports its tasks instead
	}

	where := cmp.Or(d.Host, d.Site)
	if where != "" {
		where = " on " + where
	}

	switch {
	case d.State == record.WorkerDone && (d.Code == wire.ReasonOverMemory || d.Code == wire.ReasonWriterKilled):
		return p.repeats.addNewHints(fmt.Sprintf("worker %d %s", d.Rank, d.Reason), d.Hints...)
	case d.State == record.WorkerDone && d.Signal != "":
		return fmt.Sprintf("worker %d%s: killed by %s", d.Rank, where, d.Signal)
	case d.State == record.WorkerDone && d.Exit != nil && *d.Exit != 0:
		return fmt.Sprintf("worker %d%s: exit status %d%s", d.Rank, where, *d.Exit, format.Because(p.unseenCause(d.Rank)))
	case d.State == record.WorkerStopped && d.Reason == "" && d.Signal != "": // with --retries
		return fmt.Sprintf("worker %d%s: killed by %s in attempt %d", d.Rank, where, d.Signal, d.Attempt)
	case d.State == record.WorkerStopped && d.Reason == "" && d.Exit != nil && *d.Exit != 0:
		return fmt.Sprintf("worker %d%s: exit status %d in attempt %d", d.Rank, where, *d.Exit, d.Attempt)
	case d.State == record.WorkerLost && !p.running[d.Rank] && d.Reason != "":
		// A start is tried several times, and fails in the same way for each worker. An idle pilot may leave at any time.
		isRoutine := p.repeats.known(d.Site, d.Reason) || d.Code == wire.ReasonNoWork
		if isRoutine && !p.o.Verbose {
			return ""
		}
		p.repeats.remember(d.Site, d.Reason)
		return fmt.Sprintf("worker %d%s: could not start%s", d.Rank, where, p.repeats.because(d.Reason, d.Hints))
	case d.State == record.WorkerLost:
		if p.repeats.remember(d.Site, d.Reason) {
			return fmt.Sprintf("worker %d%s: lost, for the same reason", d.Rank, where)
		}
		return fmt.Sprintf("worker %d%s: lost%s", d.Rank, where, p.repeats.because(d.Reason, d.Hints))
	case p.o.Verbose:
		return fmt.Sprintf("worker %d%s: %s%s", d.Rank, where, d.State, p.repeats.because(d.Reason, d.Hints))
	}
	return ""
}

// unseenCause returns the cause of a worker's failure if that went to a file or pipe with its standard output.
func (p *Printer) unseenCause(rank int) string {
	if p.screen.OutTTY && !p.o.JSON {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return format.Shortened(p.errors.causeInStdout(rank), maxResultText)
}

// summarize prints the advice about wasted resources, and then the summary of a sweep. For other runs it
// returns the summary.
func (p *Printer) summarize(run string, d record.RunEnded) string {
	p.mu.Lock()
	st := p.tally.Status()
	p.mu.Unlock()
	for _, advice := range st.Advice() {
		if advice.Wasteful {
			p.screen.Printf("%s", advice.Text)
		}
	}
	if p.sweep.started == nil {
		return endLine(st, d)
	}
	for _, text := range p.sweep.end(st.Sweep, d, run) {
		p.screen.Printf("%s", text)
	}
	return ""
}

func endLine(st record.Status, d record.RunEnded) string {
	text := fmt.Sprintf("%d of %d %s done in %s", st.Done, st.Workers, format.Plural(st.Workers, "worker"), Seconds(d.Wall))
	if d.Outcome != record.OutcomeOK {
		outcome := st.OutcomeText()
		if d.Outcome == record.OutcomeSites && st.Done > 0 && st.Done == st.Workers {
			outcome = "results incomplete"
		}
		text += fmt.Sprintf(" (%s, exit %d)", outcome, d.Exit)
	}
	hours := 0.0
	about := ""
	for _, site := range st.Sites {
		hours += site.CoreHours
		if site.Estimated {
			about = "an estimated "
		}
	}
	if hours > 0 {
		text += fmt.Sprintf(", %s%.3g core hours at clusters", about, hours)
	}
	if d.SiteOut != "" {
		text += "; results in " + d.SiteOut + ", logs in " + ShortPath(d.Out)
	} else if d.Out != "" {
		text += "; results in " + ShortPath(d.Out)
	}
	return text
}

// ErrorOutput returns the last 4 KiB that the workers wrote to standard error, followed by the causes of failure that
// they wrote to standard output instead.
func (p *Printer) ErrorOutput() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Concat(p.errors.stderr, p.errors.causes)
}

// Ended reports whether the Printer has received the end of the run.
func (p *Printer) Ended() bool { return p.end != nil }

// HidesTasks reports whether the output of a sweep's tasks is hidden.
func (p *Printer) HidesTasks() bool { return p.tasks.hidden() && !p.o.JSON }
