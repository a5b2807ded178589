package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/background"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// With --detach, the command starts itself again as a background process, which becomes the launcher of
// the run. The foreground process shows the run's events and prompts until the run no longer needs the
// user.

const detachFlagName = "detach"

func detachFlag() cli.Flag {
	return &cli.BoolFlag{
		Name:     detachFlagName,
		Aliases:  []string{"d"},
		Category: groupOther,
		Usage:    "run in the background, and print the run's name",
	}
}

// A runFunc runs a request whose flags have been applied.
type runFunc func(workload.Request) error

// withDetach calls action, which must turn the command line into a request and pass that to its argument.
// With --detach it does so in a background process.
func withDetach(ctx context.Context, c *cli.Command, stdout, stderr *os.File, action func(runFunc) error) error {
	if !c.Bool(detachFlagName) {
		displayed := false
		err := action(func(r workload.Request) error {
			displayed = true
			return run(ctx, c, r, newTerminalDisplay(r.Spec.View, stdout, stderr))
		})
		return endWith(err, c.Bool("json") && !displayed, stdout)
	}

	parent, err := background.Connect[handover](ctx)
	if err != nil {
		return err
	}
	if parent == nil {
		return startDetached(ctx, c, stdout, stderr)
	}

	d := &detachedDisplay{parent: parent, log: stderr, result: resultOf(nil)}
	err = action(func(r workload.Request) error { return run(ctx, c, r, d) })
	parent.Finish(handoverOf(d.result, err), nil)
	return nil
}

// startDetached runs in the foreground process of --detach. It starts the background process, and shows
// the run's events and prompts until the run no longer needs the user.
func startDetached(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	state, err := openState()
	if err != nil {
		return err
	}
	dir, err := state.TempDir()
	if err != nil {
		return err
	}
	defer disk.Remove(dir) //nolint:errcheck // a leftover log does not affect the run
	log, err := openLog(dir)
	if err != nil {
		return err
	}

	view := workload.View{JSON: c.Bool("json"), Quiet: c.Bool("quiet"), Verbose: c.Bool("verbose"), UI: c.Bool("ui")}
	screen := terminal.NewScreen(stdout, stderr, !view.Quiet)
	f := newForeground(screen, view)
	defer f.close()

	cmd := background.Command{Args: os.Args, Stderr: log, Follower: f.follower()}
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		cmd.Stdin = os.Stdin
	}
	end, err := background.Start[handover](ctx, state, cmd)
	log.Close()
	f.printer.Flush()
	screen.Close()

	if end.Run == "" {
		_ = copyOutput(log.Name(), terminal.PlainFile{File: stderr}) // the run's result is more important than its log
		if err != nil {
			return endWith(fmt.Errorf("start the run in the background: %w", err), view.JSON, stdout)
		}
		if view.JSON && !f.printer.Ended() {
			printEnd(stdout, frontend.Result{Outcome: end.Outcome, Exit: end.Exit, Err: end.Failures.Err()})
		}
		return f.failed(end)
	}

	if runDir, err := state.RunPath(end.Run); err == nil {
		_ = os.Rename(log.Name(), filepath.Join(runDir, logName)) // the run works without its log
	}
	switch {
	case view.Quiet: // only the name is printed
	case f.printer.Ended():
		screen.Printf("%s", hint.Add("run "+end.Run+" has already ended", "see its output with zorilla logs "+end.Run))
	default:
		advice := fmt.Sprintf("follow it with zorilla attach %s, or stop it with zorilla cancel %[1]s", end.Run)
		screen.Printf("%s", hint.Add("run "+end.Run+" continues in the background", advice))
	}
	if view.JSON {
		return nil // do not print the run's name, because each JSON event contains it
	}
	_, err = fmt.Fprintln(stdout, end.Run)
	return err
}

// A detachedDisplay is the [display] in the background process of --detach. It sends the run's events and prompts to
// the foreground process, until the run no longer needs the user.
type detachedDisplay struct {
	parent *background.Parent[handover]
	log    io.Writer
	result frontend.Result // set by show
}

func (d *detachedDisplay) ask(ctx context.Context, site, question string, secret bool) (string, error) {
	return d.parent.Ask(ctx, site, question, secret)
}

// isInteractive is true unless standard input has data, which the job may consume. A terminal arrives as the null device.
func (d *detachedDisplay) isInteractive() bool {
	info, err := os.Stdin.Stat()
	return err == nil && info.Mode()&fs.ModeCharDevice != 0
}

func (d *detachedDisplay) refuse(err error) error { return err }

func (d *detachedDisplay) show(job *workload.Job, session *frontend.Session, execute executeFunc) error {
	graceful, cancel := d.parent.WithStop(context.Background())
	defer cancel()
	if session != nil {
		redialDetachedSites(graceful, session, d.ask, d.warn)
	}
	if dropsPipedInput(job) {
		d.warn("%s", unreadPipe)
	}

	signals, graceful, restoreSignals := listenDetached(graceful)
	defer restoreSignals()

	start := startup{inSession: session != nil}
	detached := false
	events := func(e record.Event) {
		if _, output := e.Data.(record.OutputWritten); output || detached {
			return
		}
		signals.run.Store(e.Run)
		d.parent.Event(e)
		if start.add(e.Data) && graceful.Err() == nil {
			detached = true
			d.parent.Detach(handover{Run: e.Run})
		}
	}

	stop := frontend.Stopper{Graceful: graceful.Done(), Now: d.parent.StopNow()}
	result, onEnd := execute(context.Background(), frontend.Hooks{Events: events, Stop: stop})
	showOnEnd(d.log, onEnd)
	d.result = result
	return nil
}

func (d *detachedDisplay) warn(format string, args ...any) {
	d.parent.Event(record.Event{Time: time.Now(), Data: record.TextWarning(fmt.Sprintf(format, args...))})
}

// A startup follows the first events of a run, to decide when the run can continue without the user.
type startup struct {
	inSession bool // the run uses an existing session, which has already logged in to the sites

	inputsRead bool
	sites      map[string]record.SiteState
}

// add records an event, and reports whether the run can continue in the background. That requires that
// its inputs have been read, that no site is still logging in, and that some site has a pilot or
// will get one.
func (s *startup) add(event record.EventData) bool {
	if s.sites == nil {
		s.sites = make(map[string]record.SiteState)
	}

	s.inputsRead = s.inputsRead || endsInputs(event)
	switch e := event.(type) {
	case record.RunStarted:
		for _, name := range e.Sites {
			s.sites[name] = ""
		}
	case record.SiteChanged:
		s.sites[e.Site] = e.State
	case record.JobSubmitted:
		for _, name := range e.Standby {
			if s.sites[name] == "" {
				s.sites[name] = record.SiteStandby
			}
		}
	case record.RunEnded:
		return !e.NotStarted
	}

	if !s.inputsRead || s.inSession {
		return s.inputsRead
	}

	usable := false
	for _, state := range s.sites {
		if state.LoggingIn() {
			return false
		}
		if state == record.SiteUp || state == record.SiteQueued || state == record.SiteStandby {
			usable = true
		}
	}
	return usable
}

// endsInputs reports whether an event shows that the launcher has read all inputs, including the end of a pipe.
func endsInputs(event record.EventData) bool {
	switch e := event.(type) {
	case record.JobSubmitted:
		return !e.Piped
	case record.Noted:
		return e.Code == record.NotePipeEnded
	}
	return false
}
