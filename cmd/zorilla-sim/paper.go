package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/examples/paper"
)

// paperCommand returns the command that repeats an experiment of the Zorilla paper.
func paperCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "paper",
		Usage: "repeat an experiment of the Zorilla paper, and compare the results",
		Description: "Simulates the First Capture Go solver on the sites of the paper's Table III. Experiment 1 uses all 83 nodes.\n" +
			"Experiment 2 uses 40 nodes. The 11 nodes of the nearest cluster are killed, and others replace them.\n\n" +
			"Task durations come from a trace of the real solver, multiplied by --stretch. Efficiency is the total duration\n" +
			"of the tasks whose results count, divided by the workers' core time from joining to exiting.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "experiment", Value: 1, Usage: "number of the experiment: 1 or 2"},
			&cli.IntFlag{Name: "scale", Value: 1, Usage: "multiply the numbers of nodes and tasks by this factor, at most 100"},
			&cli.IntFlag{Name: "stretch", Value: paper.DefaultStretch, Usage: "multiply the task durations of the trace by this factor"},
			&cli.BoolFlag{Name: "asleep", Usage: "suspend the launcher during the failure of experiment 2"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed"},
			&cli.StringFlag{Name: "svg", Value: ".", Usage: "write pictures of the overlay and of the nodes over time to `DIR`; --json disables the default"},
			&cli.BoolFlag{Name: "json", Usage: "print the result as one line of JSON"},
			&cli.BoolFlag{Name: "log", Usage: "log events to standard error"},
		},
		Action: func(_ context.Context, c *cli.Command) error { return runPaper(c, stdout, stderr) },
	}
}

func runPaper(c *cli.Command, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("paper: unexpected argument %q", c.Args().First())
	}

	x, err := paper.New(c.Int("experiment"), c.Int("stretch"))
	if err == nil && c.Bool("asleep") {
		err = x.SuspendLauncher()
	}
	if err != nil {
		return err
	}

	defer debug.SetGCPercent(debug.SetGCPercent(300)) // use more memory so that the garbage collector runs less often
	f, err := x.Simulate(c.Int("scale"), c.Uint64("seed"), logTo(c, stderr))
	if err != nil {
		return err
	}

	if c.Bool("json") {
		err = json.NewEncoder(stdout).Encode(f)
	} else {
		_, err = fmt.Fprint(stdout, f)
	}
	if err != nil {
		return err
	}

	if !c.Bool("json") || c.IsSet("svg") {
		overlay, nodes, err := f.Draw(c.String("svg"))
		if err != nil {
			return err
		}
		fmt.Fprintf(stderr, "wrote %s and %s\n", overlay, nodes)
	}

	if f.Lost+f.Duplicated > 0 {
		return errViolated
	}
	return nil
}
