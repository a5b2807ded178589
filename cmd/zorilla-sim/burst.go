package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget/budgetsim"
)

// burstCommand returns the command that simulates renting cloud instances under faults.
func burstCommand(stdout io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "burst",
		Usage: "rent cloud instances under faults, and compare each bill with its spending cap",
		Description: "The faults affect the launcher, the instances and the provider. Fields of the JSON output:\n\n" + "  over_cap     runs whose bill exceeds their cap\n" + "  understated  runs whose bill exceeds the amount in their receipt\n" +
			"  leaked       instances that ran longer than their reserved lifetime\n" + "  seconds      real time that the simulation took",
		Flags: []cli.Flag{
			&cli.Uint64Flag{Name: "faults", Value: 10_000, Usage: "number of runs, each with different random faults"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed of the first run"},
			&cli.BoolFlag{Name: "json", Usage: "print the result as one line of JSON"},
		},
		Action: func(_ context.Context, c *cli.Command) error { return runBurst(c, stdout) },
	}
}

type burstTotal struct {
	Runs        uint64  `json:"runs"`
	Done        int     `json:"jobs_done"`
	Instances   int     `json:"instances"`
	Faults      int     `json:"faults"`
	OverCap     int     `json:"over_cap"`
	Understated int     `json:"understated"`
	Leaked      int     `json:"leaked"`
	Closest     float64 `json:"closest_to_cap"` // highest bill, as a fraction of its cap
	Seconds     float64 `json:"seconds"`
}

func runBurst(c *cli.Command, stdout io.Writer) (err error) {
	t := burstTotal{Runs: c.Uint64("faults")}
	began := time.Now()
	if c.Args().Present() || t.Runs == 0 {
		return errors.New("burst takes no arguments, and --faults must be at least 1")
	}

	count := func(n *int, is bool) {
		if is {
			*n++
		}
	}

	for i := range t.Runs {
		seed := c.Uint64("seed") + i
		r := budgetsim.Run(seed, budgetsim.Options{})
		count(&t.Done, r.Done)
		count(&t.OverCap, r.OverCap)
		count(&t.Understated, r.Understated)
		t.Instances = t.Instances + r.Instances
		t.Faults = t.Faults + r.Faults
		t.Leaked = t.Leaked + r.Leaked
		t.Closest = max(t.Closest, r.Billed.Dollars()/r.Cap.Dollars())
		violated := r.OverCap || r.Understated || r.Leaked > 0
		if err == nil && violated {
			err = hint.Errorf(fmt.Errorf("%w: %+v", errViolated, r), "replay it with zorilla-sim burst --faults 1 --seed %d", seed)
		}
	}

	t.Seconds = time.Since(began).Seconds()
	if c.Bool("json") {
		return errors.Join(err, json.NewEncoder(stdout).Encode(t))
	}
	fmt.Fprintf(stdout, "%d runs, %d instances, %d faults in %.1f s: %d bills over the cap (the highest was %.1f %% of its cap), %d bills above their receipt, %d instances outlived their lifetime\n",
		t.Runs, t.Instances, t.Faults, t.Seconds, t.OverCap, 100*t.Closest, t.Understated, t.Leaked)
	return err
}
