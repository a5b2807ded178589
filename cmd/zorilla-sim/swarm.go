package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/staging/swarm/swarmsim"
)

// swarmCommand returns the command that simulates distributing one file to many nodes.
func swarmCommand(stdout io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "swarm",
		Usage: "distribute one file from the launcher to all nodes, and compare the time with the lower bound",
		Description: "Runs the real code that schedules the transfers of chunks. Each node has a 1 Gbit/s network card. Each site and\n" +
			"the launcher have one WAN link in each direction. Times are virtual seconds. In the JSON output,\n" +
			"max_copies_per_wan_link is the most data that enters one site from any source, in copies of the file.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Value: 1000, Usage: "number of nodes"},
			&cli.IntFlag{Name: "sites", Value: 5, Usage: "number of sites"},
			&cli.StringFlag{Name: "size", Value: "512MB", Usage: "size of the file"},
			&cli.Float64Flag{Name: "wan", Value: 0.25, Usage: "bandwidth of a site's WAN link, relative to that of a node's network card"},
			&cli.BoolFlag{Name: "apart", Usage: "connect the sites only through the launcher"},
			&cli.BoolFlag{Name: "faults", Usage: "make nodes join late, die, misbehave and stall"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed"},
			&cli.BoolFlag{Name: "json", Usage: "print the result as one line of JSON"},
		},
		Action: func(_ context.Context, c *cli.Command) error { return runSwarm(c, stdout) },
	}
}

func runSwarm(c *cli.Command, stdout io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("swarm: unexpected argument %q", c.Args().First())
	}
	size, err := bytesize.Parse(c.String("size"))
	if err != nil {
		return fmt.Errorf("--size: %w", err)
	}

	defer debug.SetGCPercent(debug.SetGCPercent(300)) // use more memory so that the garbage collector runs less often
	r, err := swarmsim.Run(swarmsim.Config{Nodes: c.Int("nodes"), Sites: c.Int("sites"), Size: size, WAN: c.Float64("wan"),
		AllIsolated: c.Bool("apart"), Faults: c.Bool("faults"), Seed: c.Uint64("seed")})
	if err != nil {
		return err
	}

	if c.Bool("json") {
		return json.NewEncoder(stdout).Encode(r)
	}
	_, err = fmt.Fprintf(stdout, "seed %d: %.1f s, %.2f times the lower bound; copies: at most %.2f into a site and %.2f out of one, %.2f out of the launcher\n",
		r.Seed, r.Time, r.Time/r.Bound, r.Copies, r.OutCopies, r.OriginCopies)
	return err
}
