package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// gangsCommand returns the command that simulates many parallel jobs (gangs) competing for slots.
func gangsCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "gangs",
		Usage: "measure how long many parallel jobs (gangs) take when they compete for slots",
		Description: "Simulates complete nodes, like the command gang. The launcher submits one gang, and different pilots submit\n" +
			"the others, all within one second. Fields of the JSON output:\n\n" +
			"  stuck       gangs that have not ended successfully after four times the ideal makespan\n" +
			"  makespan    virtual seconds from the first submission to the last end, including all overhead\n" +
			"  ideal       makespan of a scheduler with full knowledge and no overhead. It runs slots/want gangs\n" +
			"              at once (rounded down), in rounds that each last as long as a worker runs.\n" +
			"  idle_share  core time held or offered for incomplete gangs, divided by the core time that workers ran",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Value: 1000, Usage: "number of one-slot pilots, not counting the hubs and the launcher"},
			&cli.IntFlag{Name: "jobs", Value: 40, Usage: "number of gangs"},
			&cli.IntFlag{Name: "want", Value: 100, Usage: "number of workers in each gang"},
			&cli.IntFlag{Name: "sites", Usage: "number of sites; 0 means one per 100 pilots, at most 100"},
			&cli.DurationFlag{Name: "runs", Usage: "how long each worker runs; 0 means one minute"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed of the first run"},
			&cli.Uint64Flag{Name: "seeds", Value: 1, Usage: "number of runs, with consecutive seeds"},
			&cli.BoolFlag{Name: "json", Usage: "print each result as one line of JSON"},
			&cli.BoolFlag{Name: "log", Usage: "log events to standard error"},
			traceFlag(),
		},
		Action: func(_ context.Context, c *cli.Command) error { return runGangs(c, stdout, stderr) },
	}
}

func runGangs(c *cli.Command, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("gangs: unexpected argument %q", c.Args().First())
	}

	trace, err := openTrace(c)
	if err != nil {
		return err
	}
	defer trace.abandon()

	var failed error
	for i := range c.Uint64("seeds") {
		g, err := sim.RunGangs(sim.GangsConfig{Nodes: c.Int("nodes"), Sites: c.Int("sites"), Jobs: c.Int("jobs"), Want: c.Int("want"),
			Runs: c.Duration("runs"), Seed: c.Uint64("seed") + i, Trace: trace.message(), Log: logTo(c, stderr)})
		if err != nil {
			return err
		}

		if c.Bool("json") {
			err = json.NewEncoder(stdout).Encode(g)
		} else {
			_, err = fmt.Fprintf(stdout, "seed %d: %d of %d gangs stuck; all done after %.1f s, ideal %.1f s (%.3f times); %.1f %% of the core time held idle\n",
				g.Seed, g.Stuck, g.Jobs, g.Makespan, g.Ideal, g.Ratio, 100*g.Idle)
		}
		if err != nil {
			return err
		}

		if len(g.Violations) > 0 {
			fmt.Fprintln(stderr, strings.Join(g.Violations, "\n"))
			failed = errViolated
		}
	}
	return errors.Join(failed, trace.close())
}
