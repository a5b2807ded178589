package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/background"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web"
)

// planRerun returns what "zorilla rerun --dry-run" reports for a sweep.
func planRerun(ctx context.Context, sweep record.RunInfo, request web.RerunRequest) (plan web.RerunReply, err error) {
	stdout, printed, err := execRerun(ctx, sweep, request, "--dry-run", "--json")
	for line := range bytes.Lines(stdout) {
		event, decodeErr := record.DecodeEvent(bytes.TrimSpace(line))
		if decodeErr != nil {
			return plan, decodeErr
		}

		switch d := event.Data.(type) {
		case record.Noted:
			if d.Code == record.NoteWouldRun {
				plan.Tasks = append(plan.Tasks, d.Text)
			} else {
				plan.Messages = append(plan.Messages, hint.Failure{Text: d.Text, Hints: d.Hints})
			}
		case record.Warned:
			plan.NeedsChoice = plan.NeedsChoice || d.Code == record.WarnOutdated
			plan.Messages = append(plan.Messages, hint.Failure{Text: d.Text, Hints: d.Hints})
		case record.RunEnded:
			if len(d.Failures) > 0 {
				return plan, d.Failures.Err()
			}
		}
	}
	return plan, rerunError(sweep, request, printed, err)
}

// rerunDetached runs "zorilla rerun --detach" for a sweep. It sets no flag for the display, because later reruns would
// inherit it.
func rerunDetached(ctx context.Context, sweep record.RunInfo, request web.RerunRequest) (web.RerunReply, error) {
	stdout, printed, err := execRerun(ctx, sweep, request, "--detach")
	reply := web.RerunReply{Run: string(bytes.TrimSpace(stdout))}
	if reply.Run == "" {
		reply.Messages = printed
	}
	return reply, rerunError(sweep, request, printed, err)
}

// execRerun executes "zorilla rerun" in the directory of a sweep. It returns the command's output, and its messages.
func execRerun(ctx context.Context, sweep record.RunInfo, request web.RerunRequest, flags ...string) (stdout []byte, printed hint.Failures, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, nil, err
	}

	switch request.Outdated {
	case web.RepeatOutdated:
		flags = append(flags, "--outdated")
	case web.KeepOutdated:
		flags = append(flags, "--keep-outdated")
	}

	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, self, slices.Concat([]string{"rerun"}, flags, []string{sweep.Run}, request.Selector)...)
	cmd.Args[0] = os.Args[0]
	cmd.Dir = sweep.Dir
	cmd.Stderr = &stderr
	cmd.SysProcAttr = background.Attributes() // the command must not prompt on the server's terminal
	stdout, err = cmd.Output()

	for message := range strings.SplitSeq("\n"+stderr.String(), "\nzorilla: ") {
		text, hints := hint.Split(strings.ReplaceAll(strings.TrimSpace(message), "\n  ", "\n")) // undo the indentation of terminal.Plain
		if text != "" {
			printed = append(printed, hint.Failure{Text: text, Hints: hints})
		}
	}
	return stdout, printed, err
}

// rerunError returns the error for the page, given the results of [execRerun]. It names the command, because other hints
// may ask for a flag or for consent, which the page cannot give.
func rerunError(sweep record.RunInfo, request web.RerunRequest, printed hint.Failures, err error) error {
	if err == nil {
		return nil
	}
	if _, hasExited := errors.AsType[*exec.ExitError](err); hasExited && len(printed) > 0 {
		err = printed.Err()
	}
	command := slices.Concat([]string{"zorilla", "rerun", sweep.Run}, request.Selector)
	return hint.Errorf(err, "in a terminal, the command is %s", usershell.Join(command...))
}
