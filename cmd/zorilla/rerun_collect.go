package main

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// collectWaiting downloads the results that a run has left at its sites, so that a rerun does not compute them again. It
// reports whether it has done so. It returns an error if results may remain.
func collectWaiting(ctx context.Context, c *cli.Command, state *record.State, info record.RunInfo, stdout, stderr *os.File) (bool, error) {
	if !record.Resumable(info) {
		return false, nil
	}

	run := info.Header.Run
	waiting := strings.Join(waitingJobTexts(info), "\n")
	inUse := isSessionInUse(state, info)
	switch {
	case inUse && record.HasMissedResults(info):
		return false, errSessionHoldsResults(run)
	case inUse && record.AwaitsDownload(info): // the session has downloaded the results
		return false, nil
	case inUse, !record.HasStopped(info):
		return false, usage("", "run %s: %s", run, waiting)
	case c.Bool("dry-run"):
		printLine(stderr, "warning: the list may include finished work of run %s: %s", run, waiting)
		return false, nil
	case info.KeptProgram() != "": // attach executes the version that has started the run
		return false, usage("", "run %s: %s", run, waiting)
	}

	if !c.Bool("quiet") {
		printLine(stderr, "downloading the results that run %s may have left at its sites", run)
	}
	if c.Bool("json") { // standard output has only the events of the rerun
		stdout = stderr
	}
	collectErr := collect(ctx, c, state, info, stdout, stderr)
	if !isAttachable(run) {
		return true, nil
	}

	if _, wasShown := errors.AsType[exitStatus](collectErr); collectErr != nil && !wasShown {
		return false, collectErr
	}
	advice := "repeat the command when the sites can be reached, or first discard their results with zorilla gc " + info.Owner()
	printLine(stderr, "%s", hint.Add("nothing was started, because it might repeat finished work of run "+run, advice))
	if errors.Is(collectErr, exitStatus(record.ExitInterrupted)) {
		return false, collectErr
	}
	return false, exitStatus(record.ExitSites)
}

// collect does what attach does for a job that has ended.
func collect(ctx context.Context, c *cli.Command, state *record.State, info record.RunInfo, stdout, stderr *os.File) error {
	if err := state.EndJob(info); err != nil {
		return err
	}
	r, err := readTakeOver(info)
	if err != nil {
		return err
	}

	d := newTerminalDisplay(workload.View{Quiet: true}, stdout, stderr)
	d.precedesRerun = true
	err = run(ctx, c, r, d)
	if info.Session != "" {
		afterKilledSession(state, info, stderr)
	}
	return err
}

// isSessionInUse reports whether a run is a job of a session that has a launcher, or jobs that continue without one.
func isSessionInUse(state *record.State, info record.RunInfo) bool {
	session, err := state.Run(info.Session)
	if err != nil {
		return false
	}
	return session.Running || (record.Resumable(session) && !record.HasStopped(session))
}

// collectBeforeDetach calls [collectWaiting] for the run that the command line selects. The background process reports
// a mistake in that selection.
func collectBeforeDetach(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	state, scope, err := openRecords(c)
	if err != nil {
		return nil
	}
	_, info, err := scope.chooseRerun(c, state)
	if err != nil || c.Bool("dry-run") || info.NeededVersion() != "" {
		return nil
	}
	_, err = collectWaiting(ctx, c, state, info, stdout, stderr)
	return err
}
