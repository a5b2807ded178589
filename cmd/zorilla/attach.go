package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func attachCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "attach",
		Usage:     "follow a run until it ends, and log in again to sites it lost",
		UsageText: "[flags] [RUN]",
		Description: `It shows what has happened and what happens, with what the workers write from now
on, and ends with the run's exit status. Sites whose login broke are logged in
to again; questions, such as for a code, are asked here. Ctrl-C ends only
the following: the run goes on. Without RUN it is the newest.

When the launcher of a sweep was killed, its sites have gone on. Then attach becomes the
launcher: it logs in, brings home what was done, runs what is missing or had failed, and
cleans up. It rents nothing at clouds. The sweeps of a session that was killed are taken
over one at a time, and the session ends with the last one.

Examples:
   zorilla attach ab12cd34
   zorilla attach --json ab12cd34 | jq .

Exit status: that of the run; 2 when there is no such run, 3 when its launcher is
dead and none can take over, 130 for Ctrl-C.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "json", DisableDefaultText: true, Usage: "write events to standard output, one JSON object per line"},
			&cli.BoolFlag{Name: "prefix", DisableDefaultText: true, Usage: "write [RANK] before the workers' lines even if nobody watches"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, DisableDefaultText: true, Usage: "tell about problems only"},
			&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, DisableDefaultText: true, Usage: "tell about every worker and pilot"},
		},
		Action: func(c *cli.Context) error { return attach(c, stdout, stderr) },
	}
}

// launcherStart is how long a launcher may take from locking its run to answering.
const launcherStart = 10 * time.Second

func attach(c *cli.Context, stdout, stderr *os.File) error {
	if c.NArg() > 1 {
		return usage(c.Command.HelpName, "want at most one RUN; zorilla ps lists them")
	}
	state, err := openState()
	if err != nil {
		return err
	}
	info, err := chosenRun(c, state, anyRun)
	if err == nil && !c.Args().Present() && !info.Running && !record.Resumable(info) {
		if of, err := state.Run(info.Session); err == nil && record.Resumable(of) { // the newest run had ended before its session was killed
			info = of
		}
	}
	if err != nil {
		return err
	}
	if sweeps := record.WaitingSweeps(info); info.Name != "" && len(sweeps) > 0 { // a session that was killed
		if info, err = state.Run(sweeps[0]); err != nil {
			return err
		}
	}
	taken := record.Resumable(info)
	if taken {
		if err := takeOverInTurn(c, state, info, stdout, stderr); !errors.Is(err, errTaken) {
			return err
		}
	}
	launcher, err := control.OpenRun(state, info.Header.Run)
	if err != nil {
		return err
	}
	screen := terminal.NewScreen(stdout, stderr, !c.Bool("quiet"))
	asker := terminal.NewAsker(screen)
	ctx, stop := interruptible(c.Context, screen, asker, fmt.Sprintf("run %s goes on", info.Header.Run))
	defer stop()
	st, err := launcher.Status(ctx)
	// A launcher that has just taken the run over may not answer yet.
	for end := time.Now().Add(launcherStart); errors.Is(err, record.ErrNotRunning) && (info.Running || taken && !info.Ended) && !info.Elsewhere() && time.Now().Before(end); {
		time.Sleep(50 * time.Millisecond) //nolint:forbidigo // it polls another process for at most launcherStart
		if info, err = state.Run(info.Header.Run); err == nil {
			st, err = launcher.Status(ctx)
		}
	}
	if errors.Is(err, record.ErrNotRunning) {
		return tellEnded(stderr, info, true)
	}
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{
		Workers: st.Workers,
		JSON:    c.Bool("json"),
		Prefix:  c.Bool("prefix"),
		Quiet:   c.Bool("quiet"),
		Verbose: c.Bool("verbose"),
		Gone:    cancel,
	})
	screen.Start()
	redialled := make(chan struct{})
	go func() {
		defer close(redialled)
		lost := st.Detached()
		if len(lost) == 0 {
			return
		}
		if !c.Bool("quiet") {
			screen.Printf("logging in again to %s", strings.Join(lost, ", "))
		}
		if err := launcher.Redial(ctx, asker.Ask); err != nil && ctx.Err() == nil {
			screen.Printf("%v", err)
			screen.Printf("the run goes on; \"zorilla attach %s\" tries again", info.Header.Run)
		}
	}()
	var end *record.RunEnded
	err = launcher.Events(ctx, func(e record.Event) {
		if d, ok := e.Data.(record.RunEnded); ok {
			end = &d
		}
		printer.Event(e)
	}, func(pieces int64) {
		screen.Printf("%d pieces of output were not shown: too slow; they are in %s", pieces, terminal.ShortPath(info.Header.Out))
	})
	interrupted := ctx.Err() != nil
	cancel()
	asker.Close()
	<-redialled
	printer.Close()
	screen.Close()
	switch {
	case end != nil:
		if end.Error != "" {
			printer.Failed(errors.New(end.Error))
		}
		return statusOf(end.Exit)
	case interrupted:
		screen.Printf("run %s goes on", info.Header.Run)
		return exitStatus(record.ExitInterrupted)
	case errors.Is(err, record.ErrNotRunning):
		// The launcher died, or the run ended just now.
		if state, serr := openState(); serr == nil {
			if now, rerr := state.Run(info.Header.Run); rerr == nil {
				info = now
			}
		}
		return tellEnded(stderr, info, true)
	}
	return err
}
