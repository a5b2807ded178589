package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/sim/vivaldisim"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// gangCommand returns the command that simulates one parallel job (a gang) searching for slots when few
// are free.
func gangCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "gang",
		Usage: "measure how well one parallel job (a gang) finds nearby slots when few are free",
		Description: "Simulates complete nodes: one-slot pilots spread evenly over sites, a hub at each site, and a launcher\n" +
			"that submits the gang. Other users occupy the slots that are not free. The hubs start in the session's first\n" +
			"second, and the pilots in the next two, or else 15 s before the submission. Fields of the JSON output:\n\n" +
			"  messages        adverts, claims, holds, grants, refusals, releases, and the primary's queries for free slots\n" +
			"                  with their answers, until 5 s after the last grant. A forwarded message counts once.\n" +
			"                  Routine reports of free slots do not belong to the job and are not counted.\n" + "  fanout          copies of adverts that hubs forward\n" +
			"  seconds         virtual time from the submission to the last grant\n" +
			"  mean_rtt_ratio  true mean round-trip time over all pairs of workers, divided by that of the best set\n" +
			"                  of free slots that simulated annealing finds",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Value: 10_000, Usage: "number of pilots, not counting the hubs and the launcher"},
			&cli.StringFlag{Name: "free", Value: "0.02", Usage: "pilots with a free slot: a fraction (0.02 or 2%) or a count (1 or more)"},
			&cli.IntFlag{Name: "want", Value: 64, Usage: "number of workers in the gang"},
			&cli.IntFlag{Name: "sites", Usage: "number of sites; 0 means one per 100 pilots, at most 100"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed"},
			&cli.IntFlag{Name: "seeds", Value: 1, Usage: "run this many consecutive seeds, and print their mean and worst ratio"},
			&cli.DurationFlag{Name: "age", Value: sim.MinGangAge, Usage: "age of the session when the gang is submitted"},
			&cli.BoolFlag{Name: "away", Usage: "suspend the launcher before the pilots start, so that a hub searches for the slots"},
			&cli.BoolFlag{Name: "no-coordinates", Usage: "erase the hubs' coordinates from the messages to the primary"},
			&cli.StringFlag{Name: "rtt", Usage: "place the sites on the square matrix of round-trip times in `FILE` (default: a synthetic matrix)"},
			&cli.StringFlag{Name: "unit", Value: "ms", Usage: "unit of the times in the matrix: ms or s"},
			&cli.BoolFlag{Name: "json", Usage: "print the result as one line of JSON"},
			&cli.BoolFlag{Name: "log", Usage: "log events to standard error"},
			traceFlag(),
		},
		Action: func(_ context.Context, c *cli.Command) error { return runGang(c, stdout, stderr) },
	}
}

func runGang(c *cli.Command, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("gang: unexpected argument %q", c.Args().First())
	}

	free, err := parseFree(c.String("free"), c.Int("nodes"))
	if err != nil {
		return err
	}
	rtt, err := realMatrix(c)
	if err != nil {
		return err
	}

	seeds := c.Int("seeds")
	if seeds < 1 {
		return fmt.Errorf("invalid --seeds %d: want at least 1", seeds)
	}

	trace, err := openTrace(c)
	if err != nil {
		return err
	}
	defer trace.abandon()

	cfg := sim.GangConfig{
		Nodes:         c.Int("nodes"),
		Sites:         c.Int("sites"),
		Free:          free,
		Want:          c.Int("want"),
		Age:           c.Duration("age"),
		Away:          c.Bool("away"),
		NoCoordinates: c.Bool("no-coordinates"),
		RTT:           rtt,
		Trace:         trace.message(),
		Log:           logTo(c, stderr),
	}

	var sum, worst float64
	complete := 0
	for i := range seeds {
		cfg.Seed = c.Uint64("seed") + uint64(i)
		g, err := sim.RunGang(cfg)
		if err != nil {
			return err
		}
		if err := printGang(c, &g, stdout, stderr); err != nil {
			return errors.Join(err, trace.close())
		}
		if g.Granted == g.Want {
			complete++
			sum = sum + g.Ratio
			worst = max(worst, g.Ratio)
		}
	}

	if complete > 1 && !c.Bool("json") {
		fmt.Fprintf(stdout, "%d complete gangs: %.2f times the best on average, %.2f at worst\n", complete, sum/float64(complete), worst)
	}
	return trace.close()
}

// printGang prints the result of one seed. It returns errViolated if an invariant was violated.
func printGang(c *cli.Command, g *sim.Gang, stdout, stderr io.Writer) error {
	var err error
	if c.Bool("json") {
		err = json.NewEncoder(stdout).Encode(g)
	} else {
		fmt.Fprintf(stdout, "seed %d: %d of %d workers granted in %.2f s with %d messages (%v), %d more forwarded by hubs; mean round-trip time %.2f ms, %.3f times the best\n",
			g.Seed, g.Granted, g.Want, g.Seconds, g.Messages, counted(g.Kinds), g.Fanout, g.MeanRTT, g.Ratio)
	}
	if err == nil && len(g.Violations) > 0 {
		fmt.Fprintln(stderr, strings.Join(g.Violations, "\n"))
		return errViolated
	}
	return err
}

// counted formats message counts as a list that is sorted by kind.
func counted(kinds map[string]int) string {
	var list []string
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		list = append(list, fmt.Sprintf("%s %d", kind, kinds[kind]))
	}
	return strings.Join(list, ", ")
}

// parseFree returns the number of free nodes that s specifies: a fraction of nodes, a percentage or a
// count.
func parseFree(s string, nodes int) (int, error) {
	digits, percent := strings.CutSuffix(s, "%")
	f, err := strconv.ParseFloat(digits, 64)
	switch {
	case err != nil || !(f >= 0):
		return 0, fmt.Errorf("invalid --free %q: want a fraction such as 0.02 or 2%%, or a number of nodes", s)
	case percent:
		f *= float64(nodes) / 100
	case f < 1:
		f *= float64(nodes)
	case f != float64(int(f)):
		return 0, fmt.Errorf("invalid --free %q: a number of nodes must be an integer", s)
	}
	if f > float64(nodes) {
		return 0, fmt.Errorf("invalid --free %q: there are only %d nodes", s, nodes)
	}
	return int(f + 0.5), nil
}

// realMatrix reads the round-trip time matrix that --rtt names. It returns nil without that flag.
func realMatrix(c *cli.Command) ([][]time.Duration, error) {
	if c.String("rtt") == "" {
		return nil, nil
	}

	unit := time.Millisecond
	switch c.String("unit") {
	case "ms": // the default unit
	case "s":
		unit = time.Second
	default:
		return nil, fmt.Errorf("invalid --unit %q: want ms or s", c.String("unit"))
	}

	f, err := os.Open(c.String("rtt"))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	m, err := vivaldisim.Read(f, unit)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.String("rtt"), err)
	}
	return m, nil
}

// logTo returns the log function for a simulation, or nil without --log.
func logTo(c *cli.Command, stderr io.Writer) func(mono.Instant, string) {
	if !c.Bool("log") {
		return nil
	}
	return func(now mono.Instant, text string) { fmt.Fprintf(stderr, "%9.3f %s\n", now.Elapsed().Seconds(), text) }
}
