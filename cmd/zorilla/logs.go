package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

func logsCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "logs",
		Usage:     "show the output of a run's workers or tasks",
		UsageText: "[flags] [RUN] [RANK | SELECTOR...]",
		Description: `Prints the standard output and standard error that the run has saved so far, one worker or
task after another. RUN defaults to the newest run here. A SELECTOR has task numbers (25-36),
values (T=15) or states (state=failed); see "zorilla help steering". If a selected task is
still running, logs prints the last 64 KiB of each stream so far.

With -f, it also prints new output, until the run or the selected tasks end. Of several
tasks, it prints each when that task ends. Ctrl-C stops only the display.

With --json, each line is an event of the type "output"; see "zorilla help events". Its
time is when logs read the output. An event need not end at the end of a line.

Examples:
   zorilla logs
   zorilla logs -f state=running
   zorilla logs 7                        # task or worker 7 of the newest run
   zorilla logs ab12cd34 7 2>/dev/null   # only its standard output

Exit status: 0, also if the run failed; 2 if there is no such run, worker or task; with -f,
3 if the launcher was killed.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "also print new output, until the run or task ends"},
			&cli.BoolFlag{Name: "prefix", Usage: "start each line with [RANK], also in a file or pipe"},
			&cli.BoolFlag{Name: "json", Usage: "print both streams as JSON lines on standard output"},
		},
		Action: func(ctx context.Context, c *cli.Command) error {
			if c.Bool("json") && c.Bool("prefix") {
				return usage(c.FullName(), "--prefix cannot be combined with --json")
			}

			state, err := openStateForDisplay(c)
			if err != nil {
				return err
			}
			info, words, err := logsTarget(c, state)
			if err != nil {
				return err
			}

			p := logPrinter{
				screen: terminal.NewScreen(stdout, stderr, false),
				state:  state,
				run:    info,
				prefix: c.Bool("prefix"),
				json:   c.Bool("json"),
			}
			p.stdout = bufio.NewWriterSize(p.screen.Stdout(), 64<<10)

			if !c.Bool("follow") {
				return cmp.Or(p.printSaved(ctx, words), p.stdout.Flush())
			}

			f := &logFollower{logPrinter: p, cursors: make(map[int][2]*logCursor)}
			err = cmp.Or(f.follow(ctx, words), p.stdout.Flush())
			wasKilled := !f.run.Running && !f.run.Ended
			if err == nil && wasKilled {
				return reportEnded(stderr, f.run, false)
			}
			return err
		},
	}
}

// A logPrinter shows the saved output of a run.
type logPrinter struct {
	screen *terminal.Screen
	state  *record.State
	run    record.RunInfo
	prefix bool
	json   bool
	stdout *bufio.Writer // buffered, because a sweep may have a million short outputs
}

// afterFlush is a writer that flushes a buffer first, so that two streams appear in the order of the writes.
type afterFlush struct {
	buffer *bufio.Writer
	w      io.Writer
}

func (a afterFlush) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if err := a.buffer.Flush(); err != nil {
		return 0, err
	}
	return a.w.Write(p)
}

// open returns the writer for one stream of a worker or task, and the function that flushes it. Several is
// true if the output of other workers or tasks is shown too.
func (p logPrinter) open(number int, stream record.Stream, several bool) (w io.Writer, flush func() error) {
	if p.json {
		head := record.OutputWritten{Rank: number, Stream: stream, Task: isSweep(p.run)}
		events := &outputEvents{out: p.stdout, run: p.run.Header.Run, head: head}
		return events, events.Close
	}

	w = io.Writer(p.stdout)
	tty := p.screen.OutTTY
	if stream == record.Stderr {
		w = afterFlush{p.stdout, p.screen.Stderr()}
		tty = p.screen.ErrTTY
	}
	if !several && !p.prefix {
		return w, func() error { return nil } // the output is copied unchanged, as "zorilla run" does
	}

	opts := spool.LinesOptions{Terminate: true}
	if p.prefix || tty {
		opts.Prefix = fmt.Sprintf("[%d] ", number)
	}
	lines := spool.NewLines(w, opts)
	return lines, lines.Close
}

// printSaved shows the output so far of all workers or tasks, or only of those that words name.
func (p logPrinter) printSaved(ctx context.Context, words []string) error {
	if _, err := os.Stat(p.run.Header.Out); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("run %s has no output directory: it was removed, or the run never started", p.run.Header.Run)
	}
	if !(record.Sweep{Runs: []record.RunInfo{p.run}}).HasOut() {
		err := usage("", "the output of run %s is gone: %s now has other results", p.run.Run, quoted.Path(p.run.Out))
		return hint.Errorf(err, "if you have moved its directory, name that in place of the run")
	}
	if isSweep(p.run) {
		return p.printTasks(ctx, words)
	}
	return p.printWorkers(rankArgument(words))
}

// rankArgument returns the argument of [ranksOf] for the words after RUN. Only a single number is a valid rank.
func rankArgument(words []string) string {
	if len(words) == 1 && words[0] == "" {
		return "''"
	}
	return strings.Join(words, " ")
}

// printWorkers shows the output of all workers, or only of the worker in arg if that is not empty.
func (p logPrinter) printWorkers(arg string) error {
	ranks, err := ranksOf(p.run, arg)
	if err != nil {
		return err
	}

	for _, rank := range ranks {
		for _, stream := range []record.Stream{record.Stdout, record.Stderr} {
			w, flush := p.open(rank, stream, len(ranks) > 1)
			err := copyOutput(filepath.Join(p.run.Header.Out, record.WorkerName(rank), string(stream)), w)
			if err := errors.Join(err, flush()); err != nil {
				return err
			}
		}
	}
	return nil
}

// logsTarget returns the run that the arguments name, and the words that name its tasks or one of its workers.
func logsTarget(c *cli.Command, state *record.State) (info record.RunInfo, words []string, err error) {
	name := c.Args().First()
	words = c.Args().Tail()
	if startsWithSelector(c, state) {
		name = record.LastOut
		words = c.Args().Slice()
	}

	if c.NArg() == 0 || isLast(name) {
		info, err = newestRun(c, state, hasOutput)
	} else {
		info, err = findRun(c, state, name)
	}

	if err == nil && info.Status.Discarded() {
		err = usage("", "%s", hint.Add("run "+info.Header.Run+" never started, so it has no output", "see why with zorilla attach "+info.Header.Run))
	}
	if err == nil && info.Name != "" {
		err = withRunsHint(usage("", "%s is a session, and only the runs in it have output", info.Header.Run))
	}
	return info, words, err
}

// hasOutput reports whether a run has an output directory, unlike a session or a run that never started.
func hasOutput(r record.RunInfo) bool { return r.Name == "" && !r.Status.Discarded() }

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
		rank, err := strconv.Atoi(digits)
		isWorkerName := ok && err == nil && record.WorkerName(rank) == d.Name()
		if isWorkerName && d.IsDir() {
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
	f, err := disk.OpenRegular(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// selectTasks applies a selector to the run's sweep, to which a later run may have added tasks.
func (p logPrinter) selectTasks(ctx context.Context, words []string) (selection, error) {
	latest, err := newestOfSweep(p.state, p.run)
	if err != nil {
		return selection{}, err
	}

	found, err := selectTasks(ctx, latest, words)
	if err == nil && len(found.numbers) == 0 {
		p.screen.Printf("the selector matches no task")
	}
	return found, err
}

// printTasks shows the output of all tasks of a sweep, or only of those that a selector names.
func (p logPrinter) printTasks(ctx context.Context, words []string) error {
	r, err := results.Read(p.run.Header.Out)
	if err != nil {
		return fmt.Errorf("cannot read the output directory of run %s: %w", p.run.Header.Run, err)
	}
	defer r.Close()

	// A single number needs neither the values nor the states, which take a while to read in a large sweep.
	number, err := strconv.Atoi(strings.Join(words, " "))
	if err == nil && slices.Contains(r.Numbers, number) {
		return p.printOneTask(ctx, r, slices.Index(r.Numbers, number))
	}

	found := selection{numbers: r.Numbers}
	if len(words) > 0 {
		if found, err = p.selectTasks(ctx, words); err != nil {
			return err
		}
	}

	indexOf := (&tasks.Sweep{Numbers: r.Numbers}).Indexer()
	for _, number := range found.numbers {
		index := indexOf(number)
		if index < 0 {
			continue // a rerun has just added the task
		}

		var running *runningOutput
		if found.running[number] {
			if running, err = readRunningOutput(ctx, p.run, number); err != nil {
				p.screen.Printf("%v", err)
			}
		}
		if err := p.printTask(r, index, running, len(found.numbers) > 1); err != nil {
			return err
		}
	}
	return nil
}

// printOneTask shows the output of the task with the given index, and returns an error if it has none.
func (p logPrinter) printOneTask(ctx context.Context, r *results.Reader, index int) error {
	number := r.Numbers[index]
	running, err := readRunningOutput(ctx, p.run, number)
	switch {
	case running != nil: // its output so far is shown
	case err != nil && r.HasOutput(index):
		p.screen.Printf("showing the saved output of task %d, which may be running again: %v", number, err)
	case err != nil:
		return err
	case !r.HasOutput(index):
		return usage("", "task %d has not run yet, or its results have not arrived or were moved to replaced/", number)
	}
	return p.printTask(r, index, running, false)
}

// printTask shows the output of a running task, or the saved output if running is nil. Several is as for [logPrinter.open].
func (p logPrinter) printTask(r *results.Reader, index int, running *runningOutput, several bool) (err error) {
	stdout, flushStdout := p.open(r.Numbers[index], record.Stdout, several)
	stderr, flushStderr := p.open(r.Numbers[index], record.Stderr, several)
	if running != nil {
		running.noteOmitted(p.screen)
		err = running.write(stdout, stderr)
	} else {
		err = r.Output(index, stdout, stderr)
	}
	return errors.Join(err, flushStdout(), flushStderr())
}

// maxOutputEvent is the largest number of bytes of output in one event of logs --json.
const maxOutputEvent = 64 << 10

// outputEvents is a writer that turns one stream of a worker or task into "output" events. It does not
// split a UTF-8 character, because both events would then be in base64.
type outputEvents struct {
	out     io.Writer
	run     string
	head    record.OutputWritten // all fields of the events except Data
	pending []byte
}

func (e *outputEvents) Write(p []byte) (int, error) {
	e.pending = append(e.pending, p...)
	for len(e.pending) > maxOutputEvent {
		n := maxOutputEvent
		for n > maxOutputEvent-(utf8.UTFMax-1) && !utf8.RuneStart(e.pending[n]) {
			n--
		}
		if err := e.emit(n); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Close writes the last event.
func (e *outputEvents) Close() error {
	if len(e.pending) == 0 {
		return nil
	}
	return e.emit(len(e.pending))
}

// emit writes an event with the first n pending bytes.
func (e *outputEvents) emit(n int) error {
	output := e.head
	output.Data = e.pending[:n]
	e.pending = e.pending[n:]
	line, err := record.EncodeEvent(record.Event{Time: time.Now(), Run: e.run, Data: output})
	if err == nil {
		_, err = e.out.Write(line)
	}
	return err
}
