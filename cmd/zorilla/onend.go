package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"unsafe"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

const (
	onEndFlag = "on-end"
	// onEndHidden replaces the value of --on-end wherever a command line is shown or saved, because the
	// value may contain a secret.
	onEndHidden = "..."
)

// bindOnEnd binds --on-end, and hides its value in os.Args. The flag must be applied only once, and
// before os.Args is copied.
func bindOnEnd(field *string, f *cli.StringFlag) boundFlag {
	return boundFlag{f, func(c *cli.Context) error {
		*field = strings.Clone(c.String(f.Name)) // copy the value, because hideOnEnd overwrites the original's memory
		hideOnEnd(os.Args[:len(os.Args)-c.NArg()])
		if strings.TrimSpace(*field) == "" {
			return errors.New("--on-end: the command is empty")
		}
		return nil
	}}
}

// hideOnEnd replaces the value of --on-end in the arguments of this process, also where ps reads them.
func hideOnEnd(args []string) {
	for i := 1; i < len(args); i++ {
		name, value, joined := strings.Cut(args[i], "=")
		switch {
		case name != "-"+onEndFlag && name != "--"+onEndFlag: // another argument
		case joined:
			args[i] = name + "=" + onEndHidden
			wipe(value)
		case i+1 < len(args) && args[i+1] != onEndHidden:
			i++
			wipe(args[i])
			args[i] = onEndHidden
		}
	}
}

// wipe overwrites an argument of this process. On Unix, the strings of os.Args are the memory that ps
// reads. On Windows, other users cannot see the arguments.
func wipe(arg string) {
	if runtime.GOOS == "windows" {
		return
	}
	b := unsafe.Slice(unsafe.StringData(arg), len(arg))
	for i := range b {
		b[i] = '.'
	}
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
