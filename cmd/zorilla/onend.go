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

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

const onEndFlag = "on-end"

// bindOnEnd binds --on-end, whose command cannot be blank.
func bindOnEnd(field *string, f *cli.StringFlag) boundFlag {
	return boundFlag{f, func(c *cli.Command) error {
		*field = c.String(f.Name)
		if strings.TrimSpace(*field) == "" {
			return errors.New("--on-end: the command is empty")
		}
		return nil
	}, func() []string { return valueIf(*field != "", *field) }}
}

// runOnEnd runs the command of --on-end for a run that this process has ended. It returns the command's
// output instead of printing it, so that a blocked terminal cannot delay the command.
func runOnEnd(submission *frontend.Submission, result frontend.Result) []byte {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return onEndText(submission.RunOnEnd(ctx, result))
}

// runMissedOnEnd runs the command of --on-end for a run of this machine whose launcher was killed.
func runMissedOnEnd(ctx context.Context, run record.RunInfo, stderr io.Writer) {
	if run.Running || run.MachineID == nil || !run.MachineID.MayBeHere(run.Path) {
		return
	}
	if !run.Ended {
		run.Status.Outcome = record.OutcomeInterrupted
		run.Status.Exit = record.ExitInterrupted
	}
	showOnEnd(stderr, onEndText(record.RunOnEnd(ctx, run)))
}

func onEndText(output []byte, err error) []byte {
	if err != nil {
		return fmt.Appendf(output, "zorilla: warning: %v\n", err)
	}
	return output
}

func showOnEnd(w io.Writer, text []byte) {
	if len(text) > 0 {
		_, _ = w.Write(text) // the terminal may be closed
	}
}
