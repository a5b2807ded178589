package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// followInterval is the pause between two polls of logs --follow. It polls files, because the launcher's stream of
// events has no earlier output, and drops output for a slow reader.
const followInterval = 250 * time.Millisecond

// A logFollower shows the output of a run as it arrives.
type logFollower struct {
	logPrinter
	several bool                  // the output of more than one worker or task is shown
	cursors map[int][2]*logCursor // for stdout and stderr, by rank or task number
}

// follow shows the output of all workers or tasks, or only of those that words name.
func (f *logFollower) follow(ctx context.Context, words []string) error {
	// A run that has just begun may not have recorded its workers or tasks yet.
	var saved workload.Request
	err := f.poll(ctx, func() (bool, error) {
		if !isSweep(f.run) {
			return f.run.Status.Workers > 0, nil
		}
		var err error
		saved, err = workload.ReadSweep(f.run)
		return err == nil, nil
	})

	switch {
	case err != nil:
		return err
	case !f.isLive():
		return f.printSaved(ctx, words)
	case isSweep(f.run):
		err = f.followTasks(ctx, saved.Spec.Earlier.Sweep, words)
	default:
		err = f.followWorkers(ctx, rankArgument(words))
	}

	for _, number := range slices.Sorted(maps.Keys(f.cursors)) {
		err = errors.Join(err, f.finish(number))
	}
	return err
}

// isLive reports whether more output may arrive.
func (f *logFollower) isLive() bool { return f.run.Running && !f.run.Ended }

// poll calls step until it is done. The last call is at the latest the first one after the end of the run.
func (f *logFollower) poll(ctx context.Context, step func() (done bool, err error)) error {
	for {
		done, err := step()
		if err == nil {
			err = f.stdout.Flush()
		}
		if err != nil || done || !f.isLive() {
			return err
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(followInterval):
		}
		if f.run, err = f.state.Run(f.run.Header.Run); err != nil {
			return err
		}
	}
}

func (f *logFollower) followWorkers(ctx context.Context, arg string) error {
	f.several = arg == "" && f.run.Status.Workers > 1
	rank, err := strconv.Atoi(arg)
	isExpected := arg == "" || (err == nil && rank >= 0 && rank < f.run.Status.Workers)

	return f.poll(ctx, func() (bool, error) {
		ranks, err := ranksOf(f.run, arg)
		mayAppear := isExpected && f.isLive()
		if err != nil && !mayAppear {
			return false, err
		}

		for _, rank := range ranks {
			for _, c := range f.cursorsOf(rank) {
				err := c.showFile(filepath.Join(f.run.Header.Out, record.WorkerName(rank)))
				if err != nil && !errors.Is(err, os.ErrNotExist) {
					return false, err
				}
			}
		}
		return false, nil
	})
}

// followTasks shows each task when it ends, or only those that a selector matches now. It shows a single selected task
// also while that runs.
func (f *logFollower) followTasks(ctx context.Context, sweep *tasks.Sweep, words []string) error {
	showsAll := len(words) == 0
	var found selection
	if !showsAll {
		var err error
		if found, err = f.selectTasks(ctx, words); err != nil {
			return err
		}
	}
	awaited := make(map[int]bool)
	for _, number := range found.numbers {
		awaited[number] = true
	}
	f.several = len(awaited) > 1 || (showsAll && sweep.Count() > 1)

	ends, err := newTaskEnds(f.run, sweep)
	if err != nil {
		return err
	}
	packed := results.NewPacked(f.run.Header.Out)
	indexOf := sweep.Indexer()

	return f.poll(ctx, func() (bool, error) {
		ended, err := ends.next()
		if err != nil {
			return false, err
		}
		for _, number := range ended {
			if !showsAll && !awaited[number] {
				continue
			}
			delete(awaited, number)
			if err := f.showEnded(packed, number, indexOf(number)); err != nil {
				return false, err
			}
		}

		for _, number := range ends.cancelled {
			if awaited[number] {
				f.screen.Printf("task %d was cancelled", number)
				delete(awaited, number)
			}
		}
		ends.cancelled = nil

		switch {
		case showsAll:
			return false, nil
		case len(awaited) == 0:
			return true, nil
		case f.several:
			return false, nil
		case f.run.Ended:
			return true, usage("", "run %s has ended without a result of task %d", f.run.Header.Run, found.numbers[0])
		}
		return false, f.showRunning(ctx, found.numbers[0])
	})
}

// showRunning shows the new output of a task, if it is running.
func (f *logFollower) showRunning(ctx context.Context, number int) error {
	running, _ := readRunningOutput(ctx, f.run, number) // the next poll asks an unreachable host again
	if running == nil {
		return nil
	}
	c := f.cursorsOf(number)
	return errors.Join(c[0].showTail(running.stdout), c[1].showTail(running.stderr))
}

// showEnded shows the rest of the output of a task that has ended.
func (f *logFollower) showEnded(packed *results.Packed, number, index int) error {
	short, err := packed.Output(index)
	if err != nil {
		return err
	}

	for i, data := range [][]byte{short.Stdout, short.Stderr} {
		c := f.cursorsOf(number)[i]
		err := c.showFile(filepath.Join(f.run.Header.Out, tasks.Name(number)))
		if errors.Is(err, os.ErrNotExist) {
			err = c.show(bytes.NewReader(data), 0, int64(len(data)))
		}
		if err != nil {
			return err
		}
	}
	return f.finish(number)
}

func (f *logFollower) cursorsOf(number int) [2]*logCursor {
	pair, ok := f.cursors[number]
	if !ok {
		for i, stream := range []record.Stream{record.Stdout, record.Stderr} {
			pair[i] = &logCursor{printer: &f.logPrinter, number: number, stream: stream}
			pair[i].w, pair[i].flush = f.open(number, stream, f.several)
		}
		f.cursors[number] = pair
	}
	return pair
}

// finish shows the incomplete last lines of a worker or task.
func (f *logFollower) finish(number int) error {
	c := f.cursors[number]
	delete(f.cursors, number)
	return errors.Join(c[0].flush(), c[1].flush())
}

// taskEnds finds the tasks of a sweep that have ended. Its maps have task numbers as keys.
type taskEnds struct {
	events    *record.Tail
	pending   map[int]bool
	reported  map[int]bool
	cancelled []int // no event will report their ends
}

// newTaskEnds begins with the tasks that are done, because those of an earlier run have no events.
func newTaskEnds(run record.RunInfo, sweep *tasks.Sweep) (*taskEnds, error) {
	table, err := results.ReadTable(run.Header.Out, sweep)
	if err != nil {
		return nil, err
	}
	defer table.Close()

	t := &taskEnds{events: run.Tail(), pending: make(map[int]bool), reported: make(map[int]bool)}
	for index := range sweep.Count() {
		if table.State(index) == tasks.Done {
			t.pending[sweep.Number(index)] = true
		} else if table.State(index).IsCancelled() {
			t.cancelled = append(t.cancelled, sweep.Number(index))
		}
	}
	return t, nil
}

// next returns the sorted numbers of the tasks that have ended since the previous call.
func (t *taskEnds) next() (numbers []int, err error) {
	for more := true; more && err == nil; {
		more, err = t.events.Read(t.add)
	}

	numbers = slices.Sorted(maps.Keys(t.pending))
	maps.Copy(t.reported, t.pending)
	clear(t.pending)
	return numbers, err
}

func (t *taskEnds) add(e record.Event) {
	switch d := e.Data.(type) {
	case record.TasksEnded:
		for _, task := range d.Tasks {
			if !t.reported[task.Task] {
				t.pending[task.Task] = true
			}
		}
	case record.TasksCancelled:
		t.cancelled = append(t.cancelled, d.Numbers...)
	case record.TasksRequeued:
		for _, number := range d.Numbers {
			delete(t.pending, number)
			delete(t.reported, number)
		}
	}
}

// cursorOverlap is the number of bytes that a [logCursor] reads again, to notice the output of a new attempt.
const cursorOverlap = 1 << 10

// A logCursor is the position up to which one stream of a worker or task was shown.
type logCursor struct {
	printer *logPrinter
	number  int
	stream  record.Stream
	w       io.Writer
	flush   func() error

	offset int64
	last   []byte // the bytes just before offset
}

// showFile shows the new part of the stream's file in dir.
func (c *logCursor) showFile(dir string) error {
	file, err := os.Open(filepath.Join(dir, string(c.stream)))
	if err != nil {
		return err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return err
	}
	return c.show(file, 0, info.Size())
}

func (c *logCursor) showTail(t control.Tail) error {
	return c.show(bytes.NewReader(t.Data), t.Size-int64(len(t.Data)), t.Size)
}

// show shows the new part of the stream. The reader has the stream's bytes from start to end.
func (c *logCursor) show(r io.ReaderAt, start, end int64) error {
	if at := c.offset - int64(len(c.last)); at >= start {
		again := make([]byte, len(c.last))
		n, _ := r.ReadAt(again, at-start) // a short read is a difference
		if !bytes.Equal(again[:n], c.last) {
			c.moveTo(0, "starts again")
		}
	}
	if c.offset < start {
		c.moveTo(start, "is shown without "+size(start-c.offset)+"; zorilla logs shows all of it after the task has ended")
	}
	if c.offset >= end {
		return nil
	}

	_, err := io.Copy(c, io.NewSectionReader(r, c.offset-start, end-c.offset))
	if err == nil && c.printer.json { // an event need not wait for the end of a line
		err = c.flush()
	}
	return err
}

// moveTo continues at another offset, and prints a note that ends with the given text.
func (c *logCursor) moveTo(offset int64, text string) {
	unit := "worker"
	if isSweep(c.printer.run) {
		unit = "task"
	}
	c.printer.screen.Printf("the %s of %s %d %s", c.stream, unit, c.number, text)
	c.offset = offset
	c.last = nil
}

// Write shows the next bytes of the stream.
func (c *logCursor) Write(p []byte) (int, error) {
	c.offset += int64(len(p))
	c.last = append(c.last, p[max(0, len(p)-cursorOverlap):]...)
	c.last = c.last[max(0, len(c.last)-cursorOverlap):]
	return c.w.Write(p)
}
