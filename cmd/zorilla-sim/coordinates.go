package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/overlay/sim/vivaldisim"
)

func coordinatesCommand(stdout io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "coordinates",
		Usage: "compute network coordinates and nearest neighbours from a matrix of round-trip times",
		Description: "Prints the prediction errors after rounds 30 and 100, and after the last round. In a round, each node probes\n" +
			"one other node, and both measure the round-trip time. The two directions of a pair are averaged.\n" +
			"Pairs that have no time in either direction are left out.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "rtt", Usage: "read the square matrix of round-trip times from `FILE` (default: a synthetic matrix)"},
			&cli.StringFlag{Name: "unit", Value: "ms", Usage: "unit of the times in the matrix: ms or s"},
			&cli.IntFlag{Name: "nodes", Value: 490, Usage: "number of nodes in the synthetic matrix"},
			&cli.IntFlag{Name: "rounds", Value: 300, Usage: "number of probes that each node sends"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed"},
			&cli.BoolFlag{Name: "asker-only", Usage: "update only the coordinate of the node that sends a probe, for comparison"},
			&cli.BoolFlag{Name: "json", Usage: "print each score as one line of JSON"},
		},
		Action: func(_ context.Context, c *cli.Command) error { return coordinates(c, stdout) },
	}
}

func coordinates(c *cli.Command, stdout io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("coordinates: unexpected argument %q", c.Args().First())
	}
	rounds := c.Int("rounds")
	if rounds < 1 || rounds > 100_000 {
		return fmt.Errorf("invalid --rounds %d: want 1 to 100000", rounds)
	}

	m, err := matrix(c)
	if err != nil {
		return err
	}

	t := vivaldisim.New(m, vivaldisim.Options{Seed: c.Uint64("seed"), AskerOnly: c.Bool("asker-only")})
	for round := 1; round <= rounds; round++ {
		t.Round()
		if round != 30 && round != 100 && round != rounds {
			continue
		}

		s := t.Score()
		if c.Bool("json") {
			err = json.NewEncoder(stdout).Encode(s)
		} else {
			_, err = fmt.Fprintf(stdout, "round %d: relative error %.3f (median), %.3f (90th percentile); %.1f %% of the nodes found a truly near neighbour; %.2f probes and %.2f coordinates sent per node and round\n",
				s.Round, s.Median, s.P90, 100*s.Near, s.Probes, s.Updates)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func matrix(c *cli.Command) (vivaldisim.Matrix, error) {
	unit := time.Millisecond
	switch c.String("unit") {
	case "ms": // the default unit
	case "s":
		unit = time.Second
	default:
		return nil, fmt.Errorf("invalid --unit %q: want ms or s", c.String("unit"))
	}

	if c.String("rtt") == "" {
		n := c.Int("nodes")
		if n < 2 || n > vivaldisim.MaxNodes {
			return nil, fmt.Errorf("invalid --nodes %d: want 2 to %d", n, vivaldisim.MaxNodes)
		}
		return vivaldisim.Synthetic(n, c.Uint64("seed")), nil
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
