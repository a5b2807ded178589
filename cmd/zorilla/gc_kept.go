package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Each run is cleaned up by the build that has started it, if the state directory has a copy. The command that the user
// has typed executes that copy once, for all its runs:
//
//	zorilla gc --delegated=RUN... [--yes] [--json] [--sites FILE] [RUN...]
//
// The copy touches only the runs of --delegated. As usual, it may discard results only if a run is also an argument. It
// prints its messages unless --json is given, and always writes a [gcJSON] to standard output, which includes its
// errors. All releases call each other in this way, so these rules must never change.
const delegatedFlag = "delegated"

// keptRuns returns the runs that other builds must clean up, by the paths of those programs. It considers the named
// runs, or all if there are none.
func keptRuns(state *record.State, named []string) (map[string][]string, error) {
	all, err := state.Runs()
	if err != nil {
		return nil, err
	}

	runs := make(map[string][]string)
	for _, r := range all {
		isChosen := slices.Contains(named, r.Header.Run) || (len(named) == 0 && r.Session == "")
		if !isChosen || r.Running || !r.HasOtherBuild() {
			continue
		}
		if program := r.KeptProgram(); program != "" {
			runs[program] = append(runs[program], r.Header.Run)
		}
	}
	return runs, nil
}

// delegateGC executes the programs of [keptRuns] one after the other, because each may ask the user. It returns their
// reports. A program that has given none has an error for each of its runs.
func delegateGC(ctx context.Context, c *cli.Command, kept map[string][]string, stderr *os.File) (reports []gcJSON) {
	for _, program := range slices.Sorted(maps.Keys(kept)) {
		var output bytes.Buffer
		cmd := exec.CommandContext(ctx, program, delegatedArguments(c, kept[program])...)
		cmd.Stdin = os.Stdin
		cmd.Stdout = &output
		cmd.Stderr = stderr
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // on Windows only the console can send it
		err := cmd.Run()

		var report gcJSON
		decodeErr := json.Unmarshal(output.Bytes(), &report)
		if decodeErr != nil && ctx.Err() == nil {
			report = failedGC(kept[program], keptFailed(program, kept[program], cmp.Or(err, decodeErr)))
		}
		reports = append(reports, report)
	}
	return reports
}

func delegatedArguments(c *cli.Command, runs []string) []string {
	args := []string{"gc"}
	for _, run := range runs {
		args = append(args, fmt.Sprintf("--%s=%s", delegatedFlag, run))
	}
	for _, name := range []string{"yes", "json"} {
		if c.Bool(name) {
			args = append(args, "--"+name)
		}
	}
	if c.IsSet("sites") {
		args = append(args, "--sites="+c.String("sites"))
	}

	if c.Args().Present() {
		args = append(args, runs...)
	}
	return args
}

// failedGC returns the report for runs that could not be examined.
func failedGC(runs []string, err error) gcJSON {
	result := gcResult{err: err}
	for _, run := range runs {
		result.Failed = append(result.Failed, cleanup.FailedRun{Run: run, Err: err})
	}
	return result.json()
}

// delegatedGC is the gc command of a kept program; see [delegatedFlag].
func delegatedGC(ctx context.Context, c *cli.Command, opts cleanup.Options, screen *terminal.Screen, stdout *os.File) error {
	delegated := c.StringSlice(delegatedFlag)
	opts.Runs = c.Args().Slice()
	opts.Skip = func(run string) bool { return !slices.Contains(delegated, run) }

	var result gcResult
	result.Report, result.err = cleanup.Run(ctx, opts)
	result.Kept = nil // the caller lists the caches of all runs
	if !c.Bool("json") {
		result.print(screen)
	}
	return printJSONLine(stdout, result.json())
}
