package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
)

// takeOnEnd returns the command of --on-end and takes it out of os.Args, which are written down
// in several places. It is called once, before they are.
func takeOnEnd(c *cli.Context) (string, error) {
	if a, ok := c.Context.Value(againKey{}).(*again); ok {
		return a.onEnd, nil
	}
	if !c.IsSet(runner.OnEndFlag) {
		return "", nil
	}
	command := strings.Clone(c.String(runner.OnEndFlag))
	runner.HideOnEnd(len(os.Args) - c.NArg())
	if strings.TrimSpace(command) == "" {
		return "", &usageError{errors.New("--on-end: the command is empty"), ""}
	}
	return command, nil
}

// runOnEnd runs the command of --on-end for a run that this process has ended. What it returns
// tells how that went: the command does not wait for a terminal that is stopped.
func runOnEnd(r runner.Result) (tell func(io.Writer)) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir, _ := os.Getwd()
	return onEnd(ctx, record.RunInfo{Begun: record.Begun{Run: r.Run, Dir: dir}, Path: r.State, Status: r.Status})
}

// runMissedOnEnd does it for a run of this machine whose launcher was killed.
func runMissedOnEnd(ctx context.Context, run record.RunInfo, stderr io.Writer) {
	if run.Running || run.On == nil || !run.On.MayBe(record.OnThisMachine()) {
		return
	}
	if !run.Ended {
		run.Status.Outcome, run.Status.Exit = record.OutcomeInterrupted, record.ExitInterrupted
	}
	onEnd(ctx, run)(stderr)
}

func onEnd(ctx context.Context, run record.RunInfo) (tell func(io.Writer)) {
	if run.Path == "" { // it was refused before it began
		return func(io.Writer) {}
	}
	st := run.Status
	end := runner.End{Run: run.Begun.Run, Dir: run.Dir, Out: st.Out, Outcome: string(st.Outcome), Exit: st.Exit, Took: max(0, st.Ended.Sub(st.Started)),
		Total: st.Workers, Done: st.Done, Failed: st.Failed}
	if s := st.Sweep; s != nil {
		end.Sweep, end.Total, end.Done, end.Failed = true, s.Tasks, s.Done, s.Failed
	}
	output, err := runner.RunOnEnd(ctx, run.Path, end)
	if err != nil {
		output = fmt.Appendf(output, "zorilla: warning: the command of --on-end of run %s failed: %v\n", end.Run, err)
	}
	return func(w io.Writer) {
		if len(output) > 0 {
			w.Write(output) //nolint:errcheck // nobody may watch any more
		}
	}
}
