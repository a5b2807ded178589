package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
)

const receiptHelp = `Lists the logins, commands, batch jobs, processes, files, ports, traffic and core-seconds of
a run, and the result of its final check for leftovers. A receipt hides the values of
variables and the logins of URLs, so you can give it to a site's administrator. For details,
run "zorilla help administrators".

receipt only reads local files. It also works for a run that is still running or was
killed. For a run in a session, it prints the receipt of the session.

Examples:
   zorilla receipt zorilla-last
   zorilla receipt k7d2 | mail -s "what I ran on fs0" admin@example.org

Exit status: 0; 1 if something may be left at a site; 2 if there is no such run.`

func receiptCommand(stdout *os.File) *cli.Command {
	return &cli.Command{
		Name:        "receipt",
		Usage:       "list everything that a run did at its sites",
		UsageText:   "[--json] RUN",
		Description: receiptHelp,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "json", Usage: "print the receipt as one line of JSON"},
		},
		Action: func(_ context.Context, c *cli.Command) error { return showReceipt(c, stdout) },
	}
}

// exitLeftovers is the exit status when files or processes may be left behind.
const exitLeftovers = 1

func showReceipt(c *cli.Command, stdout *os.File) error {
	if c.Args().Len() != 1 {
		return withRunsHint(usage("", "expected one RUN"))
	}

	state, err := openStateForDisplay(c)
	if err != nil {
		return err
	}
	info, err := findRun(c, state, c.Args().First())
	if err != nil {
		return err
	}

	r, err := receipt.Of(state, info)
	if err != nil {
		return &usageError{err, ""}
	}

	if c.Bool("json") {
		line, err := json.Marshal(r)
		if err != nil {
			return err
		}
		fmt.Fprintf(stdout, "%s\n", line)
	} else if _, err := fmt.Fprint(stdout, r.Text()); err != nil {
		return err
	}

	for _, s := range r.Sites {
		if s.Check == receipt.Left || s.Check == receipt.Unknown {
			return exitStatus(exitLeftovers)
		}
	}
	return nil
}
