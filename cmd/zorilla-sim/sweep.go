package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// sweepCommand returns the command that simulates one large sweep.
func sweepCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "sweep",
		Usage: "run a sweep of many tasks, and say how busy its slots were and what it took",
		Description: "Runs whole nodes: a launcher, a hub at each site, and pilots with nothing else to do.\n\n" +
			"`busy` is the part of the time from the submission to the end, in virtual seconds, in which slots ran tasks.\n" +
			"Messages are all those of the job, from the submission on. Tasks a second are those of this computer, on one\n" +
			"core, everything included that the simulation does.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "tasks", Value: 100_000, Usage: "how many"},
			&cli.IntFlag{Name: "slots", Value: 1000, Usage: "of all pilots together"},
			&cli.IntFlag{Name: "cores", Value: 16, Usage: "slots of each pilot"},
			&cli.IntFlag{Name: "sites", Usage: "over which the pilots are spread; without it 4 at most"},
			&cli.DurationFlag{Name: "took", Value: time.Second, Usage: "how long a task runs, on average"},
			&cli.DurationFlag{Name: "rtt", Value: 100 * time.Millisecond, Usage: "round trip from home to the sites"},
			&cli.Float64Flag{Name: "fails", Usage: "part of the tasks that fail"},
			&cli.BoolFlag{Name: "faults", Usage: "pilots die, links break, messages are lost"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "of everything that is left to chance"},
			&cli.Uint64Flag{Name: "seeds", Value: 1, Usage: "run this many seeds, from `seed` on"},
			&cli.BoolFlag{Name: "json", Usage: "one line of JSON for each run"},
			&cli.BoolFlag{Name: "log", Usage: "tell what happens, on standard error"},
			traceFlag(),
		},
		Action: func(c *cli.Context) error { return runSweep(c, stdout, stderr) },
	}
}

func runSweep(c *cli.Context, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("sweep takes no argument, not %q", c.Args().First())
	}
	defer debug.SetGCPercent(debug.SetGCPercent(300)) // see run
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
			_, err = fmt.Fprintf(stdout, "seed %d: %d of %d tasks done, %d ran, %s after %.1f s; slots busy %.1f %% of it; %.3f messages a task; %.0f tasks a second\n",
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
