// Command zorilla-sim runs the whole distributed system in memory, in virtual time and with injected
// faults, and reports whether any invariant was violated.
package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/urfave/cli/v3"
)

func main() {
	if err := app(os.Stdout, os.Stderr).Run(context.Background(), os.Args); err != nil {
		fmt.Fprintln(os.Stderr, "zorilla-sim:", err)
		os.Exit(1)
	}
}

func app(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:            "zorilla-sim",
		Usage:           "simulate Zorilla in memory, in virtual time and with injected faults",
		Writer:          stdout,
		ErrWriter:       stderr,
		Commands:        []*cli.Command{runCommand(stdout, stderr), gossipCommand(stdout), coordinatesCommand(stdout), gangCommand(stdout, stderr), gangsCommand(stdout, stderr), sweepCommand(stdout, stderr), guestsCommand(stdout, stderr), nightCommand(stdout, stderr), swarmCommand(stdout), burstCommand(stdout), paperCommand(stdout, stderr)},
		HideHelpCommand: true,
		ExitErrHandler:  func(context.Context, *cli.Command, error) {},
	}
}
