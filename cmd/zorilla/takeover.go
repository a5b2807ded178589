package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// errTaken means that another process took the run over first.
var errTaken = errors.New("another launcher has taken the run over")

// takeOver makes this process the launcher of a sweep whose launcher was killed. The flags of attach
// say how it is displayed.
func takeOver(c *cli.Context, state *record.State, info record.RunInfo, stdout, stderr *os.File) error {
	r, err := readSweep(info)
	if err != nil {
		return err
	}
	r.Spec.Earlier.Resume = true
	var now workload.Request
	if err := viewFlags(&now).apply(c); err != nil {
		return err
	}
	err = run(c, r, now.Spec.View, stdout, stderr)
	if info.Session != "" && !errors.Is(err, errTaken) {
		afterKilledSession(state, info, stderr)
	}
	return err
}

// takeOverInTurn is takeOver that waits while another sweep of the same session has a launcher.
func takeOverInTurn(c *cli.Context, state *record.State, info record.RunInfo, stdout, stderr *os.File) error {
	held := func() bool {
		of, err := state.Run(info.Session)
		return err == nil && of.Running
	}
	for waits := 0; record.Resumable(info); waits++ {
		if !held() {
			if err := takeOver(c, state, info, stdout, stderr); !errors.Is(err, errTaken) || !held() {
				return err
			}
		}
		if waits == 1 { // at first the other process may be taking over this same sweep
			fmt.Fprintf(stderr, "zorilla: another sweep of the same session is being brought home; run %s goes on, and follows then\n", info.Header.Run)
		}
		time.Sleep(time.Second) //nolint:forbidigo // it polls another launcher
		var err error
		if info, err = state.Run(info.Header.Run); err != nil {
			return err
		}
	}
	return errTaken
}

// afterKilledSession prints the other waiting sweeps of a sweep's session. After the last sweep it frees
// the session's name.
func afterKilledSession(state *record.State, sweep record.RunInfo, stderr *os.File) {
	of, err := state.Run(sweep.Session)
	if err != nil {
		return
	}
	for _, other := range record.WaitingSweeps(of) {
		if other != sweep.Header.Run {
			fmt.Fprintf(stderr, "zorilla: run %s of the same session: %s\n", other, goesOnAlone(other, sweep.Session))
		}
	}
	if client, err := daemon.Find("", of.Name); of.Ended && errors.Is(err, daemon.ErrDead) && client.Forget() == nil {
		fmt.Fprintf(stderr, "zorilla: session %s has ended\n", of.Name)
	}
}

// goesOnAlone returns the hint for a sweep that has no launcher.
func goesOnAlone(run, session string) string {
	return fmt.Sprintf(`its sites go on without a launcher; "zorilla attach %s" brings the results, "zorilla gc %s" discards them`, run, session)
}

// sweepsAlone returns the hint of goesOnAlone for each waiting sweep of run, which may be a session.
func sweepsAlone(run record.RunInfo) (lines []string) {
	for _, sweep := range record.WaitingSweeps(run) {
		lines = append(lines, goesOnAlone(sweep, run.Owner()))
	}
	return lines
}

// finishedMeanwhile reports whether a run that this command set out to take over needs no launcher any more.
func finishedMeanwhile(run string) bool {
	state, err := openState()
	if err != nil {
		return false
	}
	info, err := state.Run(run)
	return err == nil && !record.Resumable(info)
}

// notFinished prints why a takeover ended while the run continues at its sites, and returns the command's
// error.
func notFinished(r launcher.Result, say func(string, ...any)) error {
	if errors.Is(r.Err, record.ErrRunning) || errors.Is(r.Err, record.ErrOutInUse) || r.Err != nil && finishedMeanwhile(r.Run) {
		return errTaken
	}
	if r.Err != nil {
		say("%v", r.Err)
	}
	say("run %s: %s", r.Run, goesOnAlone(r.Run, r.Session))
	return statusOf(r.Exit)
}
