package main

import (
	"encoding/json"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/examples/paper"
)

// paperCommand returns the command that repeats an experiment of the Zorilla paper.
func paperCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "paper",
		Usage: "repeat an experiment of the Zorilla paper, and put its figures beside ours",
		Description: "First Capture Go runs on the sites of the paper's Table III. Experiment 1 uses all 83 nodes.\n" +
			"Experiment 2 uses 40; the 11 of the nearest cluster are killed, and the run grows back.\n\n" +
			"A task takes the time that it took in a trace of the real solver, stretched by one factor. Efficiency is\n" +
			"the time of the tasks that count, divided by cores x time from each worker's joining to its own end.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "experiment", Value: 1, Usage: "1 or 2"},
			&cli.IntFlag{Name: "scale", Value: 1, Usage: "so many times the nodes and the tasks, up to 100"},
			&cli.IntFlag{Name: "stretch", Value: paper.DefaultStretch, Usage: "the factor for the times of the trace"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "of everything that is left to chance"},
			&cli.StringFlag{Name: "svg", Value: ".", Usage: "draw the overlay and the nodes over time into `DIR`; with --json only if given"},
			&cli.BoolFlag{Name: "json", Usage: "one line of JSON"},
			&cli.BoolFlag{Name: "log", Usage: "tell what happens, on standard error"},
		},
		Action: func(c *cli.Context) error { return runPaper(c, stdout, stderr) },
	}
}

func runPaper(c *cli.Context, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("paper takes no argument, not %q", c.Args().First())
	}
	x, err := paper.New(c.Int("experiment"), c.Int("stretch"))
	if err != nil {
		return err
	}
	defer debug.SetGCPercent(debug.SetGCPercent(300)) // see run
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
		fmt.Fprintf(stderr, "drawn: %s, %s\n", overlay, nodes)
	}
	if f.Lost+f.Duplicated > 0 {
		return errViolated
	}
	return nil
}
