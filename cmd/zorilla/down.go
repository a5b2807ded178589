package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
)

func downCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "down",
		Usage:     "end a session and give its machines back",
		UsageText: "[flags] [NAME]",
		Description: `It returns when all sites are clean. When jobs are running it asks first; they then end
as by Ctrl-C, and "zorilla rerun" does the rest of a sweep. Without NAME it is the
session that "zorilla run" would use.

Examples:
   zorilla down
   zorilla down --yes big

Exit status: 0, also when none is up; 1 when something may be left at a site; 2 when
there is no session of that NAME, or its jobs were not to be ended.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, DisableDefaultText: true, Usage: "end running jobs without asking"},
			&cli.BoolFlag{Name: "now", DisableDefaultText: true, Usage: "only clean up: do not collect what running jobs have made"},
		},
		Action: func(c *cli.Context) error { return down(c, stdout, stderr) },
	}
}

func down(c *cli.Context, stdout, stderr *os.File) error {
	if c.NArg() > 1 {
		return usage(c.Command.HelpName, "want at most one NAME; zorilla ps lists them")
	}
	screen := terminal.NewScreen(stdout, stderr, false)
	screen.Start()
	defer screen.Close()
	client, err := daemon.Find("", c.Args().First())
	switch {
	case errors.Is(err, daemon.ErrDead):
		screen.Printf("the process of session %s was killed; what it left ends by itself, or now with: zorilla gc", client.Name)
		tellSweepsAlone(screen, client.Name)
		return cmp.Or(client.Forget(), statusOf(exitLeft))
	case errors.Is(err, daemon.ErrNone) && c.NArg() == 0:
		screen.Printf("%v", err)
		return nil
	case err != nil:
		return &usageError{err, c.Command.HelpName}
	}
	asker := terminal.NewAsker(screen)
	defer asker.Close()
	ctx, stop := interruptible(c.Context, screen, asker, "zorilla ps tells whether the session has ended")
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
		answer, _ := asker.Ask(ctx, "", fmt.Sprintf("End session %s with its %s? [y/N]", info.Name, jobs), false) // an error counts as "no"
		answer = strings.ToLower(strings.TrimSpace(answer))
		if answer != "y" && answer != "yes" {
			return usage("", "session %s stays up for its %s; --yes ends it all the same", info.Name, jobs)
		}
	}
	end, err := client.Down(ctx, c.Bool("now"))
	if ctx.Err() != nil {
		screen.Printf("session %s goes on cleaning up", info.Name)
		return exitStatus(record.ExitInterrupted)
	} else if err != nil {
		return err
	}
	jobs := info.Ended + len(info.Jobs)
	screen.Printf("session %s is down after %d %s%s; zorilla receipt %s tells what it did", info.Name, jobs, format.Plural(jobs, "job"), costText(info.Run), info.Run)
	tellLeftovers(screen, end.Session, end.Report.Leftovers)
	if len(end.Report.Leftovers) > 0 {
		return exitStatus(exitLeft)
	}
	return nil
}

// tellSweepsAlone prints the sweeps that have outlived a session with the given name.
func tellSweepsAlone(screen *terminal.Screen, name string) {
	state, err := openState()
	if err != nil {
		return
	}
	all, _ := state.Runs() // "zorilla ps" reports this error
	for _, r := range all {
		if r.Name == name {
			for _, text := range sweepsAlone(r) {
				screen.Printf("it had a sweep: %s", text)
			}
		}
	}
}

// costText returns a session's cost so far as a clause that starts with a comma, or "" if the cost is
// unknown.
func costText(run string) string {
	state, err := openState()
	if err != nil {
		return ""
	}
	r, err := receipt.Read(state, run)
	if err != nil {
		return ""
	}
	text := fmt.Sprintf(", %s taken, %s used", coreTime(r.Total.Allocated), coreTime(r.Total.Used))
	if r.Total.Cost > 0 {
		text += fmt.Sprintf(", at most $%.2f", r.Total.Cost)
	}
	return text
}

func coreTime(seconds float64) string {
	if seconds < 360 {
		return fmt.Sprintf("%.0f core-seconds", seconds)
	}
	return fmt.Sprintf("%.1f core hours", seconds/3600)
}

// jobLines describes the first running jobs of a session.
func jobLines(info launcher.Info) (lines []string) {
	const most = 10
	for _, j := range info.Jobs[:min(most, len(info.Jobs))] {
		lines = append(lines, fmt.Sprintf("%s: in session %s, %d %s, %s: %s", j.Run, info.Name, j.Workers, format.Plural(j.Workers, "worker"),
			coreTime(j.CoreSeconds), terminal.CutTo(shellquote.JoinReadable(j.Command), 60)))
	}
	if n := len(info.Jobs) - most; n > 0 {
		lines = append(lines, fmt.Sprintf("and %d more in session %s", n, info.Name))
	}
	return lines
}
