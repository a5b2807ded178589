package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/extract"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const extractHelp = `Runs PROGRAM once for each task that is done, and adds the keys of the JSON object that it
prints to tasks.csv, the report and the web page. No task runs again. The sweep may still
be running.

PROGRAM runs on this machine, in the current directory. The path of the task's directory
replaces {} in the arguments, or else is appended. $ZORILLA_TASK is the task's number.

Each call replaces the columns of the previous one, unless it is interrupted or PROGRAM
fails for every task. A task that runs again loses them. For details, run
"zorilla help output".

Examples:
   zorilla extract zorilla-last python3 energy.py
   zorilla extract zorilla-last cat {}/metrics.json

Exit status: 0; 1 if PROGRAM failed for some task; 2 if there is no such sweep or program;
3 if the table cannot be written; 130 if interrupted.`

// exitExtractFailed is the exit status if the user's program has failed for some task.
const exitExtractFailed = 1

func extractCommand(stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:        "extract",
		Usage:       "add values from the tasks' result files to the table",
		UsageText:   "[flags] RUN PROGRAM [ARG...]",
		Description: extractHelp,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "jobs", Aliases: []string{"j"}, HideDefault: true, Usage: "run at most `N` programs at once (default: one for each core)"},
		},
		Action: func(ctx context.Context, c *cli.Command) error { return extractColumns(ctx, c, stderr) },
	}
}

func extractColumns(ctx context.Context, c *cli.Command, stderr io.Writer) error {
	program, err := extractProgram(c)
	if err != nil {
		return err
	}
	state, err := openStateForDisplay(c)
	if err != nil {
		return err
	}
	info, err := findRun(c, state, c.Args().First())
	if err != nil {
		return err
	}
	sweep, err := extract.Find(state, info.Run)
	if err != nil {
		return &usageError{err, ""}
	}

	// A program can load code from its current directory, and a site has written the files there.
	if here, err := os.Getwd(); err != nil || disk.IsInside(project.Real(sweep.Out), project.Real(here)) {
		return hint.Errorf(usage("", "the program cannot run inside the output directory %s", quoted.Path(sweep.Out)),
			"change to your project, and run zorilla extract %s there", sweep.Newest.Run)
	}

	list, total, err := sweep.Done()
	if err != nil {
		return err
	}
	if len(list) == 0 {
		printLine(stderr, "no task of run %s is done", sweep.Newest.Run)
		return nil
	}

	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	failures := program.Run(ctx, sweep.Out, list)
	if ctx.Err() != nil {
		return &failure{errors.New("interrupted; the table is unchanged"), record.ExitInterrupted}
	}
	failed := reportExtractFailures(stderr, failures, program, sweep.Out)
	if len(failed) == len(list) {
		return &failure{errors.New("the program failed for every task, so the table is unchanged"), exitExtractFailed}
	}

	replaced, err := extract.Store(ctx, state, info.Run, list, func(text string) { printLine(stderr, "%s", text) })
	if errors.Is(err, context.Canceled) {
		return &failure{errors.New("interrupted while storing the columns"), record.ExitInterrupted}
	}
	if err != nil {
		return err
	}
	if len(replaced) > 0 {
		printLine(stderr, "left out %s, whose results a new attempt replaces", taskList(replaced))
	}

	added := len(list) - len(slices.Compact(slices.Sorted(slices.Values(slices.Concat(failed, replaced)))))
	table := terminal.ShortPath(filepath.Join(sweep.Out, tasks.TableName))
	printLine(stderr, "added the columns of %d of %d %s to %s", added, total, format.Plural(total, "task"), table)
	warnOmittedKeys(stderr, list)
	if len(failed) > 0 {
		return exitStatus(exitExtractFailed)
	}
	return nil
}

// extractProgram returns the program that the command line names.
func extractProgram(c *cli.Command) (extract.Program, error) {
	if c.NArg() < 2 {
		return extract.Program{}, hint.Errorf(usage("", "expected RUN and PROGRAM"), "for example: zorilla extract zorilla-last python3 energy.py")
	}
	p := extract.Program{Argv: c.Args().Tail(), Jobs: runtime.GOMAXPROCS(0)}
	if c.IsSet("jobs") {
		p.Jobs = c.Int("jobs")
	}
	if p.Jobs < 1 {
		return p, usage(c.FullName(), "--jobs must be at least 1")
	}

	var err error
	p.Path, err = exec.LookPath(p.Argv[0])
	if err != nil {
		return p, hint.Errorf(usage("", "cannot run %s: %w", quoted.Path(p.Argv[0]), errors.Unwrap(err)),
			"give RUN, then a program such as ./energy or python3, and then each argument as its own word")
	}
	return p, nil
}

// reportExtractFailures prints the first reasons for which the program has failed, and returns the numbers of all their tasks.
func reportExtractFailures(stderr io.Writer, failures []extract.Failure, program extract.Program, out string) (failed []int) {
	const maxReasons = 10
	var others []int
	for i, f := range failures {
		failed = append(failed, f.Tasks...)
		if i < maxReasons {
			printLine(stderr, "the program failed for %s: %v", taskList(f.Tasks), f.Err)
		} else {
			others = append(others, f.Tasks...)
		}
	}
	if len(others) > 0 {
		printLine(stderr, "the program failed in other ways for %s", taskList(others))
	}

	if len(failed) > 0 {
		dir := extract.Dir(out, failed[0])
		printLine(stderr, "to see its output for task %d, run %s", failed[0], record.PublicText(usershell.Join(program.Command(dir)...)))
	}
	return failed
}

// warnOmittedKeys warns if the extracted objects have more keys, or longer ones, than the table has room for.
func warnOmittedKeys(stderr io.Writer, list []tasks.Extraction) {
	keys := make(map[string]bool)
	for _, e := range list {
		for _, f := range tasks.Fields(e.Object) {
			keys[f.Key] = true
			if len(keys) > tasks.MaxKeys || len(f.Key) > tasks.MaxKeyLength {
				printLine(stderr, "warning: some keys have no column: the table has at most %d, of up to %d bytes", tasks.MaxKeys, tasks.MaxKeyLength)
				return
			}
		}
	}
}

// taskList names tasks, as in "tasks 3,7-9".
func taskList(numbers []int) string {
	const maxLength = 300
	return fmt.Sprintf("%s %s", format.Plural(len(numbers), "task"), format.Shortened(tasks.Ranges(numbers), maxLength))
}
