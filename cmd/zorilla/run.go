package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"slices"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const runHelp = `Examples:
   zorilla run python3 sim.py                    # on your sites, or here
   zorilla run --site lab --array 1-300 python3 sim.py --seed {}
   zorilla run --gpus 1 train.slurm              # a job script, on any site

Exit status: the program's; 2 for a mistake; 3 for failed sites or lost results;
4 for a limit or cancelled tasks; 130 if interrupted. See "zorilla help TOPIC".`

func runCommand(stdout, stderr *os.File) *cli.Command {
	var r workload.Request
	flags := slices.Concat(jobFlags(&r), viewFlags(&r))
	return &cli.Command{
		Name:        "run",
		Usage:       "run a command on your machines and collect its results",
		UsageText:   "[flags] COMMAND [ARG...]",
		Description: runHelp,
		Flags:       flags.definitions(detachFlag(), &cli.BoolFlag{Name: "dry-run", Category: groupOther, Usage: "show what would be done, like zorilla plan"}),
		Action: func(ctx context.Context, c *cli.Command) error {
			r.Spec.Command = c.Args().Slice()
			if c.Bool("dry-run") {
				if err := flags.apply(c); err != nil {
					return err
				}
				return showPlan(ctx, c, r, stdout)
			}

			return withDetach(ctx, c, stdout, stderr, func(run runFunc) error {
				if err := flags.apply(c); err != nil {
					return err
				}
				return run(r)
			})
		},
	}
}

// configOf returns the launcher configuration for the request r.
func configOf(r workload.Request) frontend.Config {
	cfg := frontend.Config{
		Machines:    r.Machines,
		Self:        true,
		Version:     version(),
		CommandLine: commandLine(),
	}
	cfg.Verbose = r.Spec.View.Verbose
	return cfg
}

// A display connects a job to the user.
type display interface {
	// ask is a [gat.Asker].
	ask(ctx context.Context, site, question string, secret bool) (string, error)
	// isInteractive reports whether a question that a flag could answer may be put to the user.
	isInteractive() bool
	// refuse returns the command's error for a job that cannot start.
	refuse(err error) error
	// show calls execute, presents the job's events and result, and returns the command's error. The session is
	// nil if the job gets its own machines.
	show(job *workload.Job, session *frontend.Session, execute executeFunc) error
}

// An executeFunc runs a job and then its --on-end command. It returns that command's output.
type executeFunc func(context.Context, frontend.Hooks) (result frontend.Result, onEnd []byte)

// run runs a job and displays its progress. It is used by the commands run and rerun, with or without --detach,
// and by attach when it takes over a job whose launcher was killed.
func run(ctx context.Context, c *cli.Command, r workload.Request, d display) error {
	submission, session, err := prepare(ctx, r, d.ask)
	if errors.Is(err, errTaken) {
		return err
	}
	if err != nil {
		return d.refuse(addHints(c, r, err))
	}

	job := submission.Resolved()
	defer job.LimitHeap()()

	return d.show(job, session, func(ctx context.Context, hooks frontend.Hooks) (frontend.Result, []byte) {
		submission, result := runOrAsk(ctx, submission, r, d, hooks)
		return result, runOnEnd(submission, result)
	})
}

// A terminalDisplay is the [display] of a command that stays in the foreground.
type terminalDisplay struct {
	view           workload.View
	stdout, stderr *os.File
	screen         *terminal.Screen
	asker          *terminal.Asker

	precedesRerun bool // the run only downloads results, and a rerun does its remaining work
}

func newTerminalDisplay(view workload.View, stdout, stderr *os.File) *terminalDisplay {
	screen := terminal.NewScreen(stdout, stderr, !view.Quiet)
	return &terminalDisplay{view: view, stdout: stdout, stderr: stderr, screen: screen, asker: terminal.NewAsker(screen)}
}

func (d *terminalDisplay) ask(ctx context.Context, site, question string, secret bool) (string, error) {
	// A prompt may come before the run handles signals, and must restore the terminal after Ctrl-C.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	return d.asker.Ask(ctx, site, question, secret)
}

func (d *terminalDisplay) isInteractive() bool {
	return !d.view.JSON && term.IsTerminal(int(os.Stdin.Fd()))
}

func (d *terminalDisplay) refuse(err error) error { return endWith(err, d.view.JSON, d.stdout) }

func (d *terminalDisplay) show(job *workload.Job, session *frontend.Session, execute executeFunc) error {
	view := d.view
	screen := d.screen
	asker := d.asker
	stop := interrupts(screen, asker)
	defer stop.close()
	if job.ReadsPipe() {
		stop.expectPipe()
	}
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{
		Workers:      job.Workers,
		JSON:         view.JSON,
		Prefix:       view.Prefix,
		Quiet:        view.Quiet,
		Verbose:      view.Verbose,
		OnBrokenPipe: stop.outputClosed,
		Status:       statusOfRun,
	})

	warned := false
	warnOfPipe := func() {
		if !warned && dropsPipedInput(job) {
			warned = true
			screen.Printf("warning: %s", unreadPipe)
		}
	}
	hooks := frontend.Hooks{
		Events: func(e record.Event) {
			_, first := e.Data.(record.RunStarted)
			if first {
				stop.setRun(e.Run)
				warnOfPipe()
			}
			if endsInputs(e.Data) {
				stop.endPipe(time.Now())
			}
			printer.Event(e)
			if first && view.UI {
				announcePage(e.Run, screen)
			}
		},
		HideTaskOutput: printer.HidesTasks(),
		Notes:          printer.Notes,
		Stop:           stop.stopper(),
	}
	screen.Start()

	if session != nil {
		defer redial(session, asker.Ask, screen.Printf)()
	}
	ctx := context.Background()
	if job.Resume {
		ctx = stop.detachOnSignal(ctx)
	}

	result, onEnd := execute(ctx, hooks)
	defer showOnEnd(d.stderr, onEnd)
	asker.Close()

	if job.Resume && result.State == "" {
		printer.Close()
		screen.Close()
		return notFinished(result, screen.Printf)
	}

	if view.JSON && !printer.Ended() { // the job was refused before it began
		printEnd(d.stdout, result)
	}
	warnOfPipe() // check for piped input again, because the pipe's writer may have been slow
	writeErr := printer.Close()
	screen.Close()

	if d.precedesRerun && !result.Resumable {
		return nil
	}
	if result.Err != nil {
		printer.Failed(result.Err)
	}
	if result.Outcome == record.OutcomeApp {
		if advice := job.InputAdvice(printer.ErrorOutput()); advice != "" {
			screen.Printf("%s", advice)
		}
	}
	if result.Resumable {
		screen.Printf("run %s: %s", result.Run, waitingJobText(result.Run, result.Session, result.Continues))
	} else {
		reportLeftovers(screen, result.Session, result.Report.Leftovers)
	}

	if writeErr != nil && result.Exit == 0 {
		screen.Printf("standard output is incomplete: %v; the full output is in %s", writeErr, terminal.ShortPath(result.Out))
		return statusOf(record.ExitSites)
	}
	return statusOf(result.Exit)
}

// prepare returns the job of a request, and the background session that it runs in. The session is nil if
// the job gets its own machines.
func prepare(ctx context.Context, r workload.Request, ask gat.Asker) (*frontend.Submission, *frontend.Session, error) {
	cfg := configOf(r)
	cfg.Ask = ask
	cfg.Stdin = os.Stdin
	if view := r.Spec.View; !view.Quiet && !view.JSON {
		cfg.Updating = func(description string) { fmt.Fprintln(os.Stderr, "zorilla: "+description) }
	}

	spec := r.Spec
	spec.CommandLine = cfg.CommandLine

	if spec.Earlier != nil && spec.Earlier.Resume {
		submission, err := frontend.Prepare(cfg, spec)
		if err != nil && finishedMeanwhile(spec.Earlier.Run) {
			err = errTaken
		}
		return submission, nil, err
	}

	session, err := frontend.Connect(ctx, cfg.ForData(&spec.Spec))
	if errors.Is(err, frontend.ErrNoSession) {
		submission, prepareErr := frontend.Prepare(cfg, spec)
		if prepareErr != nil {
			return nil, nil, prepareErr
		}
		submission.NoteSkippedSession(err)
		return submission, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	submission, err := session.Prepare(spec)
	return submission, session, err
}

// addHints extends err, the reason why request r was refused, with advice that depends on the command
// line: a pointer to --help, or the full corrected command.
func addHints(c *cli.Command, r workload.Request, err error) error {
	if errors.Is(err, workload.ErrNoCommand) {
		return &usageError{err, c.FullName()}
	}
	rewrite, ok := errors.AsType[*workload.RewriteError](err)
	if !ok {
		return err
	}

	before := append([]string{"zorilla"}, os.Args[1:len(os.Args)-c.NArg()]...)
	if rewrite.Sbatch {
		before = []string{"zorilla", "slurm"}
		if r.Machines.SitesFile != "" {
			before = append(before, "--sites", r.Machines.SitesFile)
		}
		for _, site := range r.Machines.Sites {
			before = append(before, "--site", site)
		}
		for _, setting := range r.Machines.Set {
			before = append(before, "--set", setting)
		}
	}

	corrected := append(before, rewrite.Args...)
	public := publicArguments(c.Root(), corrected)
	err = &workload.RewriteError{Problem: rewrite.Problem, Args: public}
	if !slices.Equal(public, corrected) {
		err = hint.Errorf(err, "type the hidden values again in place of each ...")
	}
	return &usageError{err: err}
}

// endWith returns err, the outcome of a command for which no launcher reports an end. With asJSON it also prints an
// end event with the command's exit status.
func endWith(err error, asJSON bool, stdout *os.File) error {
	if asJSON {
		printEnd(stdout, resultOf(err))
	}
	return err
}

// resultOf converts the error of a command that has run no job. The error may be nil.
func resultOf(err error) frontend.Result {
	message, status := explain(err)
	result := frontend.Result{Outcome: record.OutcomeSites, Exit: status}
	if message != "" {
		result.Err = err
	}

	switch status {
	case 0:
		result.Outcome = record.OutcomeOK
	case record.ExitUsage:
		result.Outcome = record.OutcomeUsage
	case record.ExitInterrupted:
		result.Outcome = record.OutcomeInterrupted
	}
	return result
}

// printEnd prints the end event of a run that had no events.
func printEnd(stdout *os.File, result frontend.Result) {
	end := record.RunEnded{Outcome: result.Outcome, Exit: result.Exit}
	end.SetError(result.Err)
	_ = terminal.PrintEvent(stdout, record.Event{Time: time.Now(), Run: result.Run, Data: end})
}

// unreadPipe is the warning about piped input that no worker gets.
var unreadPipe = hint.Add("piped input is not sent to the workers", "add --stdin - to send it")

// dropsPipedInput reports whether standard input is a pipe or a socket that the job does not send, and that has unread
// data or may get some for the program.
func dropsPipedInput(job *workload.Job) bool {
	if job.Stdin != "" || job.StdinFrom != nil {
		return false
	}
	info, err := os.Stdin.Stat()
	isStream := err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0
	return job.MayMissPipe || (isStream && terminal.Unread(os.Stdin))
}

// reportLeftovers prints how to remove the resources that a session may have left at its sites.
func reportLeftovers(screen *terminal.Screen, session string, leftovers []record.Leftover) {
	switch {
	case len(leftovers) == 0: // the sites are clean
	case isAttachable(session):
		screen.Printf("%s", hint.Add("some results may still be at a site", "to fetch them, run zorilla attach "+session))
	default:
		general := &frontend.LeftoverError{Session: session, Leftovers: leftovers}
		screen.Printf("%s", cmp.Or(keptFilesText(recordedRun(session)), general.Error()))
	}
}
