package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/runs"
)

// errTaken says that another terminal was quicker to take a run over.
var errTaken = errors.New("another launcher has taken the run over")

// takeOver makes this process the launcher of a sweep whose launcher was killed. It reads the sweep's
// command again, as rerun does.
func takeOver(c *cli.Context, info runs.RunInfo, stdout, stderr *os.File) error {
	record, err := launcher.ReadSweep(info)
	if err != nil {
		return &usageError{err, ""}
	}
	if err := os.Chdir(record.Dir); err != nil {
		return &usageError{fmt.Errorf("the directory that the sweep was started in: %w", err), ""}
	}
	ctx := context.WithValue(c.Context, againKey{}, &again{run: info.Begun.Run, record: record, attach: c})
	return newApp(stdout, stderr).RunContext(ctx, slices.Concat([]string{"zorilla"}, record.Flags, []string{"--new", "--"}, record.Command))
}

// viewOf returns the command whose flags say what is told of a run: attach, if that has taken it over.
func viewOf(c *cli.Context) *cli.Context {
	if a, ok := c.Context.Value(againKey{}).(*again); ok && a.attach != nil {
		return a.attach
	}
	return c
}

// goesOnAlone says what can be done with a sweep that has no launcher.
func goesOnAlone(run string) string {
	return fmt.Sprintf(`its sites go on without a launcher; "zorilla attach %s" brings the results, "zorilla gc %[1]s" discards them`, run)
}

// notFinished tells why a run that was to be taken over is left to its sites.
func notFinished(r launcher.Result, say func(string, ...any)) error {
	if errors.Is(r.Err, runs.ErrRunning) || errors.Is(r.Err, runs.ErrOutInUse) {
		return errTaken
	}
	if r.Err != nil {
		say("%v", r.Err)
	}
	say("run %s: %s", r.Run, goesOnAlone(r.Run))
	return statusOf(r.Exit)
}
