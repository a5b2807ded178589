package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
)

func downCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "down",
		Usage:     "end a session and release its machines",
		UsageText: "[flags] [NAME]",
		Description: `Ends a session, and waits until its sites are cleaned up. NAME defaults to the session that
"zorilla run" would use. If jobs are running, down asks first, and then stops them as Ctrl-C
does. "zorilla rerun" continues a sweep that was stopped.

Examples:
   zorilla down
   zorilla down --yes big

Exit status: 0, also if no session is up; 1 if something may be left at a site; 2 if there
is no session with that NAME, or you did not agree to stop its jobs.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "stop running jobs without asking"},
			&cli.BoolFlag{Name: "now", Usage: "kill running jobs at once, and discard their files"},
		},
		Action: func(ctx context.Context, c *cli.Command) error { return down(ctx, c, stdout, stderr) },
	}
}

func down(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	if c.NArg() > 1 {
		return usage(c.FullName(), "expected at most one NAME")
	}

	screen := terminal.NewScreen(stdout, stderr, false)
	screen.Start()
	defer screen.Close()

	client, err := daemon.Find("", c.Args().First())
	switch {
	case errors.Is(err, daemon.ErrDead):
		printKilledSession(screen, client.Name)
		return cmp.Or(client.Forget(), statusOf(exitLeftovers))
	case errors.Is(err, daemon.ErrNone) && c.NArg() == 0:
		screen.Printf("%v", err)
		return nil
	case err != nil:
		return &usageError{err, c.FullName()}
	}

	asker := terminal.NewAsker(screen)
	defer asker.Close()
	ctx, stop := interruptible(ctx, screen, asker, hint.Add("exiting without waiting for the session", "check whether it has ended with zorilla ps"))
	defer stop()

	info, err := client.Info(ctx)
	if err != nil {
		return err
	}
	if n := len(info.Jobs); n > 0 && !c.Bool("yes") {
		for _, line := range jobLines(info) {
			screen.Printf("%s", line)
		}
		jobs := fmt.Sprintf("%d running %s", n, format.Plural(n, "job"))
		answer, _ := asker.Ask(ctx, "", fmt.Sprintf("End session %s and stop its %s? [y/N]", info.Name, jobs), false) // an error counts as "no"
		answer = strings.ToLower(strings.TrimSpace(answer))
		if answer != "y" && answer != "yes" {
			return hint.Errorf(usage("", "session %s was not ended, because it has %s", info.Name, jobs), "add --yes to end it anyway")
		}
	}

	end, err := client.Down(ctx, c.Bool("now"))
	if ctx.Err() != nil {
		screen.Printf("session %s continues to clean up in the background", info.Name)
		return exitStatus(record.ExitInterrupted)
	} else if err != nil {
		return err
	}

	jobs := info.Ended + len(info.Jobs)
	screen.Printf("session %s is down after %d %s%s; for details, run zorilla receipt %s", info.Name, jobs, format.Plural(jobs, "job"), costText(sessionUsage(info.Run)), info.Run)
	return listLeftovers(screen, end.Session, end.Report.Leftovers)
}

// listLeftovers prints where and why the resources of a session remain. It returns an [exitStatus] if there are any.
func listLeftovers(screen *terminal.Screen, session string, leftovers []record.Leftover) error {
	last := ""
	for _, l := range leftovers {
		screen.Printf("%s", leftoverText(l, last))
		last = l.Reason
	}

	reportLeftovers(screen, session, leftovers)
	if len(leftovers) > 0 {
		return exitStatus(exitLeftovers)
	}
	return nil
}

// printKilledSession prints what remains of the killed session name, including its jobs that wait for a launcher.
func printKilledSession(screen *terminal.Screen, name string) {
	var runs []record.RunInfo
	if state, err := openState(); err == nil {
		runs, _ = state.Runs() // "zorilla ps" reports this error
	}
	runs = slices.DeleteFunc(runs, func(r record.RunInfo) bool { return r.Name != name })

	text := fmt.Sprintf("the process of session %s was killed; its resources at the sites expire by themselves", name)
	if !slices.ContainsFunc(runs, func(r record.RunInfo) bool { return r.NeededVersion() != "" }) {
		text = hint.Add(text, "remove them now with zorilla gc")
	}
	screen.Printf("%s", text)

	for _, r := range runs {
		for _, text := range waitingJobTexts(r) {
			screen.Printf("session %s: %s", name, text)
		}
	}
}

// sessionUsage returns the resources that a session has used so far, or nil if they are unknown.
func sessionUsage(run string) *receipt.Usage {
	state, err := openState()
	if err != nil {
		return nil
	}
	r, err := receipt.Read(state, run)
	if err != nil {
		return nil
	}
	return &r.Total
}

// costText returns a session's cost as a clause that starts with a comma, or "" if total is nil.
func costText(total *receipt.Usage) string {
	if total == nil {
		return ""
	}
	text := fmt.Sprintf(", %s allocated, %s used", coreTime(total.Allocated), coreTime(total.Used))
	if total.Cost > 0 {
		text += fmt.Sprintf(", at most %v", iaas.Money(total.Cost*float64(iaas.Dollar)))
	}
	return text
}

func coreTime(seconds float64) string {
	if seconds < 360 {
		return fmt.Sprintf("%.0f core-seconds", seconds)
	}
	return fmt.Sprintf("%.1f core hours", seconds/3600)
}

// jobLines returns a line for each running job of a session, up to a limit.
func jobLines(info frontend.Info) (lines []string) {
	const maxLines = 10
	for _, j := range info.Jobs[:min(maxLines, len(info.Jobs))] {
		lines = append(lines, fmt.Sprintf("%s: in session %s, %d %s, %s: %s", j.Run, info.Name, j.Workers, format.Plural(j.Workers, "worker"),
			coreTime(j.CoreSeconds), terminal.CutTo(shellquote.JoinReadable(j.Command), 60)))
	}
	if n := len(info.Jobs) - maxLines; n > 0 {
		lines = append(lines, fmt.Sprintf("%d more jobs in session %s", n, info.Name))
	}
	return lines
}
