package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

func logsCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "logs",
		Usage:     "show the output of a run's workers or tasks",
		UsageText: "[flags] [RUN] [RANK | TASK]",
		Description: `Prints the standard output and standard error that the run has saved so far, one worker or
task after another. RUN defaults to the newest run. To follow new output, use "zorilla
attach".

Examples:
   zorilla logs
   zorilla logs 7                        # task or worker 7 of the newest run
   zorilla logs ab12cd34 7 2>/dev/null   # only its standard output

Exit status: 0; 2 if there is no such run, worker or task.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "prefix", DisableDefaultText: true, Usage: "start each line with [RANK], also in a file or pipe"},
		},
		Action: func(c *cli.Context) error {
			if c.NArg() > 2 {
				return usage(c.Command.HelpName, "expected at most one RUN and one RANK or TASK")
			}
			state, err := openState()
			if err != nil {
				return err
			}
			info, number, err := logsTarget(c, state)
			if err != nil {
				return err
			}
			if _, err := os.Stat(info.Header.Out); errors.Is(err, os.ErrNotExist) {
				return fmt.Errorf("run %s has no output directory: it was removed, or the run never started", info.Header.Run)
			}
			if isSweep(info) {
				return taskLogs(c, info, number, terminal.NewScreen(stdout, stderr, false))
			}
			ranks, err := ranksOf(info, number)
			if err != nil {
				return err
			}
			s := terminal.NewScreen(stdout, stderr, false)
			for _, rank := range ranks {
				for _, out := range []struct {
					name string
					w    io.Writer
					tty  bool
				}{{"stdout", s.Stdout(), s.OutTTY}, {"stderr", s.Stderr(), s.ErrTTY}} {
					w := out.w // a single worker's output is copied unchanged, as "zorilla run" does
					if c.Bool("prefix") || len(ranks) > 1 {
						opts := spool.LinesOptions{Terminate: true}
						if c.Bool("prefix") || out.tty {
							opts.Prefix = fmt.Sprintf("[%d] ", rank)
						}
						w = spool.NewLines(out.w, opts)
					}
					if err := copyOutput(filepath.Join(info.Header.Out, record.WorkerName(rank), out.name), w); err != nil {
						return err
					}
				}
			}
			return nil
		},
	}
}

// logsTarget returns the run that the arguments name, and the number of a task or worker, which may be
// empty. A single argument that is a number names a run only if it is that run's full name.
func logsTarget(c *cli.Context, state *record.State) (info record.RunInfo, number string, err error) {
	name, number := c.Args().Get(0), c.Args().Get(1)
	if c.NArg() == 1 && name != "" && strings.Trim(name, "0123456789") == "" {
		_, err := state.RunPath(name)
		if err != nil {
			name, number = record.LastOut, name
		}
	}
	if c.NArg() == 0 || filepath.Clean(name) == record.LastOut {
		info, err = newestRun(state, func(r record.RunInfo) bool { return r.Name == "" && !r.Status.Discarded() })
	} else {
		info, err = findRun(c, state, name)
	}
	if err == nil && info.Status.Discarded() {
		err = usage("", "%s", hint.Add("run "+info.Header.Run+" never started, so it has no output", "see why with zorilla attach "+info.Header.Run))
	}
	return info, number, err
}

// ranksOf returns the sorted ranks that have an output directory, or only the rank in arg if that is not
// empty.
func ranksOf(info record.RunInfo, arg string) ([]int, error) {
	list, err := os.ReadDir(info.Header.Out)
	if err != nil {
		return nil, fmt.Errorf("cannot read the output directory of run %s: %w", info.Header.Run, err)
	}
	var ranks []int
	for _, d := range list {
		digits, ok := strings.CutPrefix(d.Name(), "worker-")
		if rank, err := strconv.Atoi(digits); ok && err == nil && d.IsDir() && record.WorkerName(rank) == d.Name() {
			ranks = append(ranks, rank)
		}
	}
	slices.Sort(ranks)
	if arg == "" {
		return ranks, nil
	}
	rank, err := strconv.Atoi(arg)
	if err != nil || rank < 0 {
		return nil, usage("zorilla logs", "%q is not a rank: expected a worker's number, starting at 0", arg)
	}
	if !slices.Contains(ranks, rank) {
		return nil, usage("", "run %s has no output from worker %d", info.Header.Run, rank)
	}
	return []int{rank}, nil
}

// copyOutput copies an output file to w. A missing file counts as empty.
func copyOutput(path string, w io.Writer) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := io.Copy(w, f); err != nil {
		return err
	}
	if l, ok := w.(*spool.Lines); ok {
		return l.Close()
	}
	return nil
}

// taskLogs shows the output of all tasks of a sweep, or only of the task in arg if that is not empty.
func taskLogs(c *cli.Context, info record.RunInfo, arg string, s *terminal.Screen) error {
	r, err := results.Read(info.Header.Out)
	if err != nil {
		return fmt.Errorf("cannot read the output directory of run %s: %w", info.Header.Run, err)
	}
	defer r.Close()
	indices := make([]int, 0, len(r.Numbers))
	if arg != "" {
		number, err := strconv.Atoi(arg)
		index := slices.Index(r.Numbers, number)
		if err != nil || index < 0 {
			table := terminal.ShortPath(filepath.Join(info.Header.Out, tasks.TableName))
			return hint.Errorf(usage("", "run %s has no task %s", info.Header.Run, arg), "see its tasks in %s", table)
		}
		if !r.HasOutput(index) {
			return usage("", "task %d has not run yet", number)
		}
		indices = append(indices, index)
	} else {
		for i := range r.Numbers {
			indices = append(indices, i)
		}
	}
	for _, i := range indices {
		stdout, stderr := s.Stdout(), s.Stderr()
		var lines []*spool.Lines
		if len(indices) > 1 || c.Bool("prefix") {
			for w, tty := range map[*io.Writer]bool{&stdout: s.OutTTY, &stderr: s.ErrTTY} {
				o := spool.LinesOptions{Terminate: true}
				if tty || c.Bool("prefix") {
					o.Prefix = fmt.Sprintf("[%d] ", r.Numbers[i])
				}
				l := spool.NewLines(*w, o)
				lines = append(lines, l)
				*w = l
			}
		}
		err := r.Output(i, stdout, stderr)
		for _, l := range lines {
			err = errors.Join(err, l.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}
