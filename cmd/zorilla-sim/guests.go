package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// guestsCommand returns the command that simulates a sweep on guests that come and go.
func guestsCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "guests",
		Usage: "run a sweep on guests that come and go, and report its efficiency",
		Description: "Simulates complete nodes: a launcher, two public hubs, one pilot of the user, and guests that are each a site.\n" +
			"A third of the stays end with Ctrl-C, a third with a machine that vanishes, and a third with a sleep of 5 s to 5 min.\n\n" +
			"Efficiency is the time of the guests' accepted task runs, divided by the time for which their slots were present.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "guests", Value: 1000, Usage: "number of guests at a time"},
			&cli.IntFlag{Name: "cores", Value: 2, Usage: "number of slots per guest"},
			&cli.IntFlag{Name: "tasks", Value: 100_000, Usage: "number of tasks"},
			&cli.DurationFlag{Name: "took", Value: 30 * time.Second, Usage: "mean duration of a task"},
			&cli.DurationFlag{Name: "stay", Value: 10 * time.Minute, Usage: "median stay of a guest"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed"},
			&cli.BoolFlag{Name: "json", Usage: "print the result as one line of JSON"},
			&cli.BoolFlag{Name: "log", Usage: "log events to standard error"},
		},
		Action: func(_ context.Context, c *cli.Command) error { return runGuests(c, stdout, stderr) },
	}
}

func runGuests(c *cli.Command, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("guests: unexpected argument %q", c.Args().First())
	}

	g, err := sim.RunGuests(sim.GuestsConfig{
		Guests: c.Int("guests"),
		Cores:  c.Int("cores"),
		Tasks:  c.Int("tasks"),
		Took:   c.Duration("took"),
		Stay:   c.Duration("stay"),
		Seed:   c.Uint64("seed"),
		Log:    logTo(c, stderr),
	})
	if err != nil {
		return err
	}

	if c.Bool("json") {
		err = json.NewEncoder(stdout).Encode(g)
	} else {
		_, err = fmt.Fprintf(stdout, "seed %d: %d guests joined; %d left, %d vanished, %d slept\n"+
			"%d of %d tasks done, %d started, outcome %s after %.0f s; efficiency %.1f %%\n",
			g.Seed, g.Joined, g.Left, g.Vanished, g.Slept, g.Done, g.Tasks, g.Runs, g.Outcome, g.Seconds, 100*g.Efficiency)
	}

	if err == nil && len(g.Violations) > 0 {
		fmt.Fprintln(stderr, strings.Join(g.Violations, "\n"))
		return errViolated
	}
	return err
}
