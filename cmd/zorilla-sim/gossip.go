package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/overlay/sim/gossipsim"
)

// gossipCommand returns the command that simulates peer sampling in isolation.
func gossipCommand(stdout io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "gossip",
		Usage: "simulate peer sampling, and report how many views contain each node",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Value: 1000, Usage: "number of nodes, hubs included"},
			&cli.IntFlag{Name: "rounds", Value: 100, Usage: "number of rounds, of 5 virtual seconds each"},
			&cli.Float64Flag{Name: "loss", Usage: "probability that a message is lost"},
			&cli.Float64Flag{Name: "hidden", Usage: "fraction of the nodes that can be reached only through their hubs"},
			&cli.Float64Flag{Name: "kill", Usage: "fraction of the nodes that die after half of the rounds"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed"},
			&cli.BoolFlag{Name: "json", Usage: "print the result as one line of JSON"},
		},
		Action: func(_ context.Context, c *cli.Command) error { return runGossip(c, stdout) },
	}
}

func runGossip(c *cli.Command, stdout io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("gossip: unexpected argument %q", c.Args().First())
	}

	r, err := gossipsim.Run(gossipsim.Plan{
		Config: gossipsim.Config{Nodes: c.Int("nodes"), Loss: c.Float64("loss"), Hidden: c.Float64("hidden"), Seed: c.Uint64("seed")},
		Rounds: c.Int("rounds"),
		Kill:   c.Float64("kill"),
	})
	if err != nil {
		return err
	}

	if c.Bool("json") {
		return json.NewEncoder(stdout).Encode(r)
	}
	fmt.Fprintf(stdout, "seed %d: %d nodes, each in %.1f views on average (standard deviation %.1f, range %d to %d), %d connected component(s), %d nodes strongly connected\n",
		r.Seed, r.Nodes, r.Mean, r.Stddev, r.Min, r.Max, r.Components, r.Strong)
	if c.Float64("kill") > 0 {
		fmt.Fprintf(stdout, "  %d entries of dead nodes remain; all were removed after %d rounds (-1 means never)\n", r.DeadEntries, r.RoundsToClean)
	}
	fmt.Fprintf(stdout, "  %d messages, %d bytes, digest %s\n", r.Messages, r.Bytes, r.Digest)
	return nil
}
