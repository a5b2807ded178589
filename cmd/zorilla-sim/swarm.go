package main

import (
	"encoding/json"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/staging/swarm/swarmsim"
)

// swarmCommand returns the command that simulates distributing one file to many nodes.
func swarmCommand(stdout io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "swarm",
		Usage: "bring one file from home to all nodes, and compare the time with what the links allow",
		Description: "Runs the code that decides who gives which piece to whom, over cards of 1 Gbit/s and one line each way\n" +
			"for every site and for home. Times are virtual seconds. `max_copies_per_wan_link` counts all that enters a\n" +
			"site, from home and from other sites, in copies of the file.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Value: 1000, Usage: "how many"},
			&cli.IntFlag{Name: "sites", Value: 5, Usage: "over which they are spread"},
			&cli.StringFlag{Name: "size", Value: "512MB", Usage: "of the file"},
			&cli.Float64Flag{Name: "wan", Value: 0.25, Usage: "speed of a site's line over that of a node's card"},
			&cli.BoolFlag{Name: "apart", Usage: "sites meet only through home"},
			&cli.BoolFlag{Name: "faults", Usage: "nodes join late, die, lie and stall"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "of everything that is left to chance"},
			&cli.BoolFlag{Name: "json", Usage: "one line of JSON"},
		},
		Action: func(c *cli.Context) error { return runSwarm(c, stdout) },
	}
}

func runSwarm(c *cli.Context, stdout io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("swarm takes no argument, not %q", c.Args().First())
	}
	size, err := bytesize.Parse(c.String("size"))
	if err != nil {
		return fmt.Errorf("--size: %w", err)
	}
	defer debug.SetGCPercent(debug.SetGCPercent(300)) // see run
	r, err := swarmsim.Run(swarmsim.Config{Nodes: c.Int("nodes"), Sites: c.Int("sites"), Size: size, WAN: c.Float64("wan"),
		Apart: c.Bool("apart"), Faults: c.Bool("faults"), Seed: c.Uint64("seed")})
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return json.NewEncoder(stdout).Encode(r)
	}
	_, err = fmt.Fprintf(stdout, "seed %d: %.1f s, %.2f x the bound; copies: at most %.2f into a site and %.2f out of one, %.2f out of home\n",
		r.Seed, r.Time, r.Time/r.Bound, r.Copies, r.OutCopies, r.HomeCopies)
	return err
}
