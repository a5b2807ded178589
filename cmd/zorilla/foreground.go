package main

import (
	"errors"
	"os"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// A handover is the reply of a background process that holds a run or a session.
type handover struct {
	Run   string // the run that continues in the background; empty if there is none
	Slots int    // the slots of that run, if it is a session

	// Outcome and the fields after it describe a run that did not start.
	Outcome   record.Outcome
	Exit      int
	Failures  hint.Failures
	Session   string
	Leftovers []record.Leftover
}

// handoverOf returns the reply for a run that has ended with result, or that was refused with err.
func handoverOf(result frontend.Result, err error) handover {
	if err != nil {
		result = resultOf(err)
		if message, _ := explain(err); message != "" {
			result.Err = errors.New(message)
		}
	}

	return handover{
		Outcome:   result.Outcome,
		Exit:      result.Exit,
		Failures:  hint.Of(result.Err),
		Session:   result.Session,
		Leftovers: result.Report.Leftovers,
	}
}

// A foreground shows the events and prompts of a run in another process, and passes Ctrl-C on to it.
type foreground struct {
	view    workload.View
	screen  *terminal.Screen
	asker   *terminal.Asker
	stop    *stopper
	printer *terminal.Printer
}

// newForeground starts to handle signals. The caller must call close.
func newForeground(screen *terminal.Screen, view workload.View) *foreground {
	asker := terminal.NewAsker(screen)
	stop := interrupts(screen, asker)
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{
		JSON:         view.JSON,
		Quiet:        view.Quiet,
		Verbose:      view.Verbose,
		OnBrokenPipe: stop.outputClosed,
	})
	screen.Start()
	return &foreground{view: view, screen: screen, asker: asker, stop: stop, printer: printer}
}

func (f *foreground) follower() control.Follower {
	return control.Follower{Event: f.event, Ask: f.asker.Ask, Stop: f.stop.graceful, StopNow: f.stop.now}
}

func (f *foreground) event(e record.Event) {
	f.stop.setRun(e.Run)
	f.printer.Event(e)
	if _, first := e.Data.(record.RunStarted); first && f.view.UI {
		announcePage(e.Run, f.screen)
	}
}

// failed prints why a run did not continue in the background, and returns the command's error.
func (f *foreground) failed(end handover) error {
	if err := end.Failures.Err(); err != nil {
		f.printer.Failed(err)
	}
	reportLeftovers(f.screen, end.Session, end.Leftovers)
	return statusOf(end.Exit)
}

func (f *foreground) close() {
	f.stop.close()
	f.asker.Close()
	f.screen.Close()
}

// logName is the file that receives the standard error of a background process, in the state directory of its run or
// session. That includes the output of --on-end.
const logName = "stderr"

// openLog opens the log of a background process in dir.
func openLog(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}

	// Windows can rename an open file only if a Root has opened it.
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.OpenFile(logName, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}
