package main

import (
	"context"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/pilot/sim"
)

func nightCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "night",
		Usage: "run sweeps whose launchers and managers fail and are replaced",
		Description: "Simulates complete nodes. Launchers sleep and are killed, managers and pilots die, wall times end, sites split\n" +
			"and reconnect, and messages are lost. After the faults end, the launcher must get each task's result exactly once.",
		Flags: []cli.Flag{
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed of the first run"},
			&cli.Uint64Flag{Name: "seeds", Value: 10_000, Usage: "number of runs, with consecutive seeds"},
			&cli.BoolFlag{Name: "log", Usage: "log events to standard error"},
		},
		Action: func(_ context.Context, c *cli.Command) error { return runNights(c, stdout, stderr) },
	}
}

func runNights(c *cli.Command, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("night: unexpected argument %q", c.Args().First())
	}
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // collect garbage rarely; these simulations need little memory

	var sum sim.Night
	rivals := 0
	failed := 0
	for i := range c.Uint64("seeds") {
		seed := c.Uint64("seed") + i
		r := sim.RunNight(seed, logTo(c, stderr))
		sum.Tasks = sum.Tasks + r.Tasks
		sum.Runs = sum.Runs + r.Runs
		sum.Faults = sum.Faults + r.Faults
		sum.Launchers = sum.Launchers + r.Launchers
		sum.Managers = sum.Managers + r.Managers
		sum.Successors = sum.Successors + r.Successors
		if r.Rivals {
			rivals++
		}
		if len(r.Violations) > 0 {
			failed++
			fmt.Fprintf(stderr, "seed %d: %s\n", seed, r.Violations[0])
		}
	}

	_, err := fmt.Fprintf(stdout, "%d runs with %d faults: %d launchers killed, %d managers (%d of them pilots), %d runs with two managers at one site\n"+
		"%d tasks were started %d times; %d runs lost a task, counted one twice or violated another invariant\n",
		c.Uint64("seeds"), sum.Faults, sum.Launchers, sum.Managers, sum.Successors, rivals, sum.Tasks, sum.Runs, failed)
	if failed > 0 {
		return errViolated
	}
	return err
}
