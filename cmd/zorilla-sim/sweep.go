package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// sweepCommand returns the command that simulates one large sweep.
func sweepCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "sweep",
		Usage: "run a sweep of many tasks, and report slot utilization and message counts",
		Description: "Simulates complete nodes: a launcher, a hub at each site, and otherwise idle pilots.\n\n" +
			"In the JSON output, busy is the fraction of the virtual time from submission to end in which the slots ran tasks.\n" +
			"The message count covers all messages of the job. Tasks per second is the real speed of the simulation\n" +
			"on one core of this machine, including all its overhead.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "tasks", Value: 100_000, Usage: "number of tasks"},
			&cli.IntFlag{Name: "slots", Value: 1000, Usage: "total number of slots"},
			&cli.IntFlag{Name: "cores", Value: 16, Usage: "number of slots per pilot"},
			&cli.IntFlag{Name: "sites", Usage: "number of sites; 0 means 4, or one per pilot if there are fewer"},
			&cli.DurationFlag{Name: "took", Value: time.Second, Usage: "mean duration of a task"},
			&cli.DurationFlag{Name: "rtt", Value: 100 * time.Millisecond, Usage: "round-trip time from the launcher to each site"},
			&cli.Float64Flag{Name: "fails", Usage: "fraction of the tasks that fail"},
			&cli.BoolFlag{Name: "faults", Usage: "kill pilots, break links and drop messages"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed of the first run"},
			&cli.Uint64Flag{Name: "seeds", Value: 1, Usage: "number of runs, with consecutive seeds"},
			&cli.BoolFlag{Name: "json", Usage: "print each result as one line of JSON"},
			&cli.BoolFlag{Name: "log", Usage: "log events to standard error"},
			traceFlag(),
		},
		Action: func(_ context.Context, c *cli.Command) error { return runSweep(c, stdout, stderr) },
	}
}

func runSweep(c *cli.Command, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("sweep: unexpected argument %q", c.Args().First())
	}
	defer debug.SetGCPercent(debug.SetGCPercent(300)) // use more memory so that the garbage collector runs less often

	trace, err := openTrace(c)
	if err != nil {
		return err
	}
	defer trace.abandon()

	began := time.Now()
	var failed error
	for i := range c.Uint64("seeds") {
		s, err := sim.RunSweep(sim.SweepConfig{Tasks: c.Int("tasks"), Slots: c.Int("slots"), Cores: c.Int("cores"), Sites: c.Int("sites"), Took: c.Duration("took"), RTT: c.Duration("rtt"),
			Fails: c.Float64("fails"), Faults: c.Bool("faults"), Seed: c.Uint64("seed") + i, Trace: trace.message(), Log: logTo(c, stderr)},
			func() time.Duration { return time.Since(began) })
		if err != nil {
			return err
		}

		if c.Bool("json") {
			err = json.NewEncoder(stdout).Encode(s)
		} else {
			_, err = fmt.Fprintf(stdout, "seed %d: %d of %d tasks done, %d started, outcome %s after %.1f s; slots busy %.1f %% of the time; %.3f messages per task; %.0f tasks per second\n",
				s.Seed, s.Done, s.Tasks, s.Runs, s.Outcome, s.Seconds, 100*s.Busy, s.Each, s.Rate)
		}
		if err != nil {
			return err
		}

		if len(s.Violations) > 0 {
			fmt.Fprintln(stderr, strings.Join(s.Violations, "\n"))
			failed = errViolated
		}
	}
	return errors.Join(failed, trace.close())
}
