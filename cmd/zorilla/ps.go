package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// psWidth is the width of the narrowest terminal on which ps shows all its columns.
const psWidth = 115

func psCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:  "ps",
		Usage: "list your runs and sessions",
		Description: `STATE is one of:
   running            the run has not ended
   up                 a session; DONE and RUNNING count its jobs
   done               all workers or tasks succeeded
   failed             the program failed
   failed to start    the run ended before any worker started
   site failed        a site was lost, or results are missing
   stopped at limit   one of your limits was reached
   interrupted        you stopped the run
   dead               the launcher was killed
   on MACHINE         started on another machine with this home directory,
                      where it may still be running

A rerun has its own row, with the directory of the run that it continues.

LEFTOVERS counts the resources that may still be at the sites; "zorilla gc" removes them. A run
that left nothing is forgotten after 30 days.

Below the table, ps lists the sites that need "zorilla attach", queued pilots with the
scheduler's reason, the newest checkpoints, and the costs of sessions. With --overlay, it
shows a running run's nodes, their network coordinates, and the links between them.
SENT and RECEIVED are the bytes of a link's first node; only the launcher's are known.

Examples:
   zorilla ps
   zorilla ps --overlay --json ab12cd34 | jq .

Exit status: 0; 2 if there is no such run; 3 if its launcher does not answer.`,
		UsageText: "[--overlay [--json] [RUN]]",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "overlay", DisableDefaultText: true, Usage: "show the overlay network of the running run, or of RUN"},
			&cli.BoolFlag{Name: "json", DisableDefaultText: true, Usage: "with --overlay, print one line of JSON"},
		},
		Action: func(c *cli.Context) error {
			if c.Bool("overlay") {
				return psOverlay(c, stdout)
			}
			if c.Bool("json") {
				return usage(c.Command.HelpName, "--json requires --overlay")
			}
			if err := noArguments(c); err != nil {
				return err
			}
			state, err := openState()
			if err != nil {
				return err
			}
			runs, err := state.Runs()
			if err != nil {
				return err
			}
			t := terminal.NewTable(stdout, "RUN", "STATE", "AGE", "DONE", "RUNNING", "LEFTOVERS", "DIRECTORY", "COMMAND")
			var notes []string
			anyLeft := false
			for _, r := range runs {
				st := r.Status
				left := len(r.Leftovers)
				if r.Name == "" && record.Resumable(r) {
					notes = append(notes, r.Header.Run+": "+waitingSweepText(r.Header.Run, r.Owner()))
				}
				if r.Running {
					left = 0 // a running run's resources are in use, so they do not count as left behind
					if now, err := statusNow(c.Context, state, r.Header.Run); err == nil {
						st = now
					}
					for _, c := range st.Checkpoints {
						notes = append(notes, r.Header.Run+": "+c.String())
					}
					if n := st.MoreCheckpoints; n > 0 {
						notes = append(notes, fmt.Sprintf("%s: %d more workers or tasks have checkpoints", r.Header.Run, n))
					}
					for _, site := range st.Sites {
						text := terminal.Waiting(site.SiteChanged)
						if site.State == record.SiteDetached {
							text = fmt.Sprintf("site %s: detached%s", site.Site, format.Because(terminal.FirstLine(site.Error)))
							text = hint.Add(text, "log in again with zorilla attach "+r.Header.Run)
						}
						if text != "" && r.Session == "" {
							notes = append(notes, r.Header.Run+": "+text)
						}
					}
				}
				if r.Err != nil {
					fmt.Fprintf(stderr, "zorilla: run %s: %s\n", r.Header.Run, terminal.Plain(r.Err.Error()))
				}
				done := fmt.Sprintf("%d/%d", st.Done, st.Workers)
				if st.Sweep != nil {
					done = fmt.Sprintf("%d/%d", st.Sweep.Done, st.Sweep.Tasks)
				}
				if r.Name != "" {
					done = "-"
				}
				if info, ok := sessionNow(c.Context, r); ok {
					done, st.Running = fmt.Sprintf("%d/%d", info.Ended, info.Ended+len(info.Jobs)), len(info.Jobs)
					notes = append(notes, fmt.Sprintf("%s: session %s: %s%s", info.Run, info.Name, slotsText(info), costText(info.Run)))
					notes = append(notes, jobLines(info)...)
				}
				anyLeft = anyLeft || left > 0
				t.Row(r.Header.Run, r.StateText(), terminal.Since(r.Header.Time, time.Now()), done,
					fmt.Sprint(runningOf(r, st)), fmt.Sprint(left), directoryOf(r), commandText(r.Header.Command))
			}
			if width := terminal.WidthOf(stdout); width > 0 && width < psWidth {
				t.Drop("RUNNING")
				if !anyLeft {
					t.Drop("LEFTOVERS")
				}
			}
			if err := t.Flush(); err != nil {
				return err
			}
			for _, text := range notes {
				fmt.Fprintln(stdout, terminal.Plain(text))
			}
			return nil
		},
	}
}

// sessionNow returns the current state of r, if r is a running background session.
func sessionNow(ctx context.Context, r record.RunInfo) (info launcher.Info, ok bool) {
	if !r.Running || r.Name == "" {
		return info, false
	}
	client, err := daemon.Find("", r.Name)
	if err == nil {
		info, err = client.Info(ctx)
	}
	return info, err == nil && info.Run == r.Header.Run
}

// statusNow asks a run's launcher for its current status. It has a short timeout, because the launcher may
// be busy.
func statusNow(ctx context.Context, s *record.State, run string) (record.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	launcher, err := control.OpenRun(s, run)
	if err != nil {
		return record.Status{}, err
	}
	return launcher.Status(ctx)
}

// runningOf returns the number of workers of a run that are running.
func runningOf(r record.RunInfo, st record.Status) int {
	if !r.Running {
		return 0
	}
	return st.Running
}

// directoryOf returns the output directory of a run for a table, or "-" if it has none.
func directoryOf(r record.RunInfo) string {
	_, err := os.Stat(r.Header.Out)
	if err != nil || r.Status.Discarded() {
		return "-"
	}
	return filepath.Clean(terminal.ShortPath(r.Header.Out))
}

// commandText returns a command line for a table.
func commandText(command []string) string {
	return terminal.CutTo(shellquote.JoinReadable(command), 60)
}
