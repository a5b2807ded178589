package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func attachCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "attach",
		Usage:     "follow a run, or take over one that was killed",
		UsageText: "[flags] [RUN]",
		Description: `Shows the progress of a run and its new output, until the run ends. RUN defaults to the
newest run here. Ctrl-C stops only the display. If a site's connection broke, attach logs in
again, and asks for a password or code if necessary.

If the run's launcher was killed, attach replaces it. It downloads the finished results,
completes the job, and cleans up. It starts no cloud instances. After an upgrade, it
executes the version that has started the run. For details, run "zorilla help laptop".

If a run has ended and left results at a site, for example because it was stopped while
you were offline, attach downloads them. It then starts no task or worker.

Examples:
   zorilla attach
   zorilla attach --json ab12cd34 | jq .

Exit status: that of the run; 2 if there is no such run, or it needs another version; 3 if
its launcher was killed and it cannot be taken over, or if a download fails; 130 if interrupted.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "json", Usage: "print events as JSON lines on standard output"},
			&cli.BoolFlag{Name: "ui", Usage: "print the address of a web page that shows the run"},
			&cli.BoolFlag{Name: "prefix", Usage: "start each line of output with [RANK]"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "report only problems"},
			&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "report every pilot and worker"},
		},
		Action: func(ctx context.Context, c *cli.Command) error { return attach(ctx, c, stdout, stderr) },
	}
}

// launcherStart is the maximum time from when a launcher locks its run until it answers requests.
const launcherStart = 10 * time.Second

func attach(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	if c.NArg() > 1 {
		return usage(c.FullName(), "expected at most one RUN")
	}

	state, err := openState()
	if err != nil {
		return err
	}
	info, err := chosenRun(c, state)
	if err == nil && !c.Args().Present() && hasEnded(info) {
		// The newest run has ended, but its session was killed and has unfinished jobs to take over.
		if session, err := state.Run(info.Session); err == nil && record.Resumable(session) {
			info = session
		}
	}
	if err != nil {
		// The run may have a format that only its own program can read.
		if named, _ := state.Run(c.Args().First()); named.HasOtherFormat() && named.KeptProgram() != "" {
			return attachWithKept(c, named)
		}
		return err
	}

	if info.KeptProgram() != "" {
		return attachWithKept(c, info)
	}
	if err := checkNeededVersion(info); err != nil {
		return endWith(err, c.Bool("json"), stdout)
	}

	// Info is a session that was killed, so attach to its first unfinished job.
	if jobs := record.WaitingJobs(info); info.Name != "" && len(jobs) > 0 {
		if info, err = state.Run(jobs[0]); err != nil {
			return err
		}
	}

	taken := record.Resumable(info)
	if taken {
		err := takeOverInTurn(ctx, c, state, info, stdout, stderr)
		if errors.Is(err, frontend.ErrNoSavedJob) {
			return hint.Errorf(err, "to stop the run and discard its results, run zorilla gc %s", info.Owner())
		}
		if !errors.Is(err, errTaken) {
			return err
		}
	}

	launcher, err := control.OpenRun(state, info.Header.Run)
	if err != nil {
		return err
	}

	screen := terminal.NewScreen(stdout, stderr, !c.Bool("quiet"))
	asker := terminal.NewAsker(screen)
	ctx, stop := interruptible(ctx, screen, asker, fmt.Sprintf("run %s continues", info.Header.Run))
	defer stop()
	if c.Bool("ui") {
		announcePage(info.Header.Run, screen)
	}

	st, err := launcher.Status(ctx)
	// Retry for a while, because a launcher that has just taken the run over may not answer yet.
	starting := func() bool {
		hasLauncher := info.Running || (taken && !info.Ended)
		return hasLauncher && !info.Elsewhere()
	}
	deadline := time.Now().Add(launcherStart)
	for errors.Is(err, record.ErrNotRunning) && starting() && time.Now().Before(deadline) {
		time.Sleep(50 * time.Millisecond) //nolint:forbidigo // it polls another process for at most launcherStart
		if info, err = state.Run(info.Header.Run); err == nil {
			st, err = launcher.Status(ctx)
		}
	}

	showRecorded := func(onlyEnd bool) error {
		if c.Bool("json") {
			printRecorded(stdout, state, info.Header.Run, onlyEnd)
		}
		wasKilled := !info.Ended && hasEnded(info)
		return endWith(reportEnded(stderr, info, true), c.Bool("json") && wasKilled, stdout)
	}
	if errors.Is(err, record.ErrNotRunning) {
		return showRecorded(false)
	}
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{
		Workers:      st.Workers,
		JSON:         c.Bool("json"),
		Prefix:       c.Bool("prefix"),
		Quiet:        c.Bool("quiet"),
		Verbose:      c.Bool("verbose"),
		OnBrokenPipe: cancel,
		Status:       statusOfRun,
	})
	if st.Sweep != nil && !c.Bool("quiet") && !c.Bool("json") {
		screen.Printf("%s", hint.Add("following run "+info.Header.Run, "see the output of finished tasks with zorilla logs "+info.Header.Run))
	}

	screen.Start()
	redialled := make(chan struct{})
	go func() {
		defer close(redialled)
		lost := st.Detached()
		if len(lost) == 0 {
			return
		}
		if !c.Bool("quiet") {
			screen.Printf("logging in again to %s", strings.Join(lost, ", "))
		}
		if err := launcher.Redial(ctx, asker.Ask); err != nil && ctx.Err() == nil {
			screen.Printf("%v", hint.Errorf(err, "the run continues; try again with zorilla attach %s", info.Header.Run))
		}
	}()

	var end *record.RunEnded
	received := false
	err = launcher.Events(ctx, func(e record.Event) {
		received = true
		if d, ok := e.Data.(record.RunEnded); ok {
			end = &d
		}
		printer.Event(e)
	}, func(pieces int64) {
		screen.Printf("skipped %d pieces of output because the display was too slow; the full output is in %s", pieces, terminal.ShortPath(info.Header.Out))
	})

	interrupted := ctx.Err() != nil
	cancel()
	asker.Close()
	<-redialled
	printer.Close()
	screen.Close()

	switch {
	case end != nil:
		if err := end.Failures.Err(); err != nil {
			printer.Failed(err)
		}
		return statusOf(end.Exit)
	case interrupted:
		screen.Printf("run %s continues", info.Header.Run)
		return exitStatus(record.ExitInterrupted)
	case errors.Is(err, record.ErrNotRunning):
		// The launcher died, or the run ended just now.
		if now, err := state.Run(info.Header.Run); err == nil {
			info = now
		}
		return showRecorded(received)
	}
	return err
}

// hasEnded reports whether a run has no launcher, and cannot be taken over.
func hasEnded(info record.RunInfo) bool { return !info.Running && !record.Resumable(info) }

// printRecorded prints the recorded events of a run that has no launcher, or only its end event. A script
// thus gets the outcome whether it attaches before or after the end.
func printRecorded(stdout *os.File, state *record.State, run string, onlyEnd bool) {
	// Ignore errors: the caller reports the state of the run, and sets the exit status.
	_, _ = state.History(run, func(e record.Event) {
		if _, isEnd := e.Data.(record.RunEnded); isEnd || !onlyEnd {
			_ = terminal.PrintEvent(stdout, e)
		}
	})
}
