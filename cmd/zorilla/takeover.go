package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// errTaken means that another process took the run over first.
var errTaken = errors.New("another launcher has taken over the run")

// takeOver makes this process the launcher of a job whose launcher was killed. The flags of attach
// control how the job is displayed.
func takeOver(ctx context.Context, c *cli.Command, state *record.State, info record.RunInfo, stdout, stderr *os.File) error {
	r, err := readTakeOver(info)
	if err != nil {
		return err
	}

	var now workload.Request
	if err := viewFlags(&now).apply(c); err != nil {
		return err
	}

	err = run(ctx, c, r, newTerminalDisplay(now.Spec.View, stdout, stderr))
	if info.Session != "" && !errors.Is(err, errTaken) {
		afterKilledSession(state, info, stderr)
	}
	return err
}

// readTakeOver returns the request that takes a run over.
func readTakeOver(info record.RunInfo) (workload.Request, error) {
	r, err := frontend.ReadTakeOver(info)
	if record.HasWaitingSweep(info) {
		err = checkSweep(r, err)
	}
	return r, err
}

// errSessionHoldsResults returns the error for an ended job whose results wait at the sites of a session that is in use.
func errSessionHoldsResults(run string) error {
	err := usage("", "the results of run %s can be downloaded only when its session has ended; they wait at its sites", run)
	return hint.Errorf(err, "run zorilla down, and then zorilla attach %s", run)
}

// takeOverInTurn makes this process the launcher of a job whose launcher was killed. It first waits
// while another job of the same session has a launcher.
func takeOverInTurn(ctx context.Context, c *cli.Command, state *record.State, info record.RunInfo, stdout, stderr *os.File) error {
	held := func() bool {
		session, err := state.Run(info.Session)
		return err == nil && session.Running
	}
	if held() && record.AwaitsDownload(info) {
		return errSessionHoldsResults(info.Header.Run)
	}

	for waits := 0; record.Resumable(info); waits++ {
		if !held() {
			if err := takeOver(ctx, c, state, info, stdout, stderr); !errors.Is(err, errTaken) || !held() {
				return err
			}
		}
		// Wait once before reporting that another job is running. The launcher that has locked the
		// session may be taking over this same job, and then the loop ends.
		if waits == 1 {
			fmt.Fprintf(stderr, "zorilla: waiting for another job of the same session to finish; run %s continues at its sites\n", info.Header.Run)
		}

		time.Sleep(time.Second) //nolint:forbidigo // it polls another launcher
		var err error
		if info, err = state.Run(info.Header.Run); err != nil {
			return err
		}
	}
	return errTaken
}

// afterKilledSession is called after this process took over a job of a killed session. It prints the
// session's other jobs that still have no launcher. After the last job it frees the session's name.
func afterKilledSession(state *record.State, job record.RunInfo, stderr *os.File) {
	session, err := state.Run(job.Session)
	if err != nil {
		return
	}
	for _, other := range record.WaitingJobs(session) {
		if other != job.Header.Run {
			if info, err := state.Run(other); err == nil {
				printLine(stderr, "run %s of the same session: %s", other, waitingJobText(other, job.Session, !record.HasStopped(info)))
			}
		}
	}
	if client, err := daemon.Find("", session.Name); session.Ended && errors.Is(err, daemon.ErrDead) && client.Forget() == nil {
		fmt.Fprintf(stderr, "zorilla: session %s has ended\n", session.Name)
	}
}

// waitingJobText returns the message and hint for a job that has no launcher. The job either continues at its sites, or
// has ended.
func waitingJobText(run, session string, continues bool) string {
	if !continues {
		return hint.Add(
			"its sites may have results that were not downloaded",
			fmt.Sprintf("download them with zorilla attach %s, or discard them with zorilla gc %s", run, session))
	}
	return hint.Add(
		"the job continues at its sites without a launcher",
		fmt.Sprintf("download its results with zorilla attach %s, or stop it and discard them with zorilla gc %s", run, session))
}

// waitingJobTexts returns a message with a hint for each job of run that waits for a launcher. The run may be a session.
func waitingJobTexts(run record.RunInfo) (lines []string) {
	if text := neededVersionText(run); text != "" {
		return []string{text}
	}
	for _, job := range record.WaitingJobs(run) {
		lines = append(lines, waitingJobText(job, run.Owner(), !record.HasStopped(run)))
	}
	return lines
}

// finishedMeanwhile reports whether a run that this command tried to take over no longer needs a launcher.
func finishedMeanwhile(run string) bool {
	state, err := openState()
	if err != nil {
		return false
	}
	info, err := state.Run(run)
	return err == nil && !record.Resumable(info)
}

// isAttachable reports whether "zorilla attach" would take a run or session over.
func isAttachable(run string) bool {
	info := recordedRun(run)
	return info.Path != "" && record.Resumable(info)
}

// recordedRun returns a run from the user's state directory, or the zero value if it cannot be read.
func recordedRun(run string) record.RunInfo {
	state, err := openState()
	if err != nil {
		return record.RunInfo{}
	}
	info, err := state.Run(run)
	if err != nil {
		return record.RunInfo{}
	}
	return info
}

// notFinished handles a takeover by "zorilla attach" that ended before the job did. It prints the reason
// and how to continue, and returns the command's error.
func notFinished(r frontend.Result, printf func(string, ...any)) error {
	hasLauncher := errors.Is(r.Err, record.ErrRunning) || errors.Is(r.Err, record.ErrOutInUse)
	if hasLauncher || (r.Err != nil && finishedMeanwhile(r.Run)) {
		return errTaken
	}

	if r.Err != nil {
		printf("%v", r.Err)
	}
	if errors.Is(r.Err, record.ErrOutGone) {
		printf("run %s: %s", r.Run, outGoneText(r.Run, r.Session))
	} else {
		printf("run %s: %s", r.Run, waitingJobText(r.Run, r.Session, r.Continues))
	}
	return statusOf(r.Exit)
}

// outGoneText returns the message and hint for a job that cannot be taken over, because its output directory is missing.
func outGoneText(run, session string) string {
	text := cmp.Or(resultDirsText(recordedRun(session)), "its sites may have results that were not downloaded")
	out := quoted.Path(recordedRun(run).Header.Out)
	return hint.Add(text, fmt.Sprintf("restore %s and run zorilla attach %s, or discard the results with zorilla gc %s", out, run, session))
}

// resultDirsText says where the undelivered results of a run are. It returns "" if none are known.
func resultDirsText(run record.RunInfo) string {
	var places []string
	for _, dir := range run.ResultDirs() {
		place := "site " + dir.Site
		if dir.Host != "" {
			place = dir.Host + " at " + place
		}
		places = append(places, place+", below "+dir.Path)
	}
	if len(places) == 0 {
		return ""
	}
	return "files that were not downloaded remain on " + terminal.Plain(strings.Join(places, ", and on "))
}

// keptFilesText returns the message and hint for the results of a run that no launcher can download, or "" if none are
// known.
func keptFilesText(run record.RunInfo) string {
	text := resultDirsText(run)
	if text == "" || record.Resumable(run) {
		return ""
	}
	return hint.Add(text, "copy those that you need, and then discard them with zorilla gc "+run.Header.Run)
}
