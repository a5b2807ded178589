package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// tailTimeout is longer than the launcher's own timeout, whose error names the unresponsive host.
const tailTimeout = control.RunTimeout + time.Second

// runningOutput is the end of the output that a running task has written so far.
type runningOutput struct {
	task           int
	stdout, stderr control.Tail
}

// readRunningOutput asks a run's launcher for the output of a task. It returns nil if the task is not running.
func readRunningOutput(ctx context.Context, info record.RunInfo, task int) (*runningOutput, error) {
	if !info.Running || info.Archived {
		return nil, nil
	}

	state, err := openState()
	if err != nil {
		return nil, err
	}
	launcher, err := control.OpenRun(state, info.Header.Run)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, tailTimeout)
	defer cancel()
	o := &runningOutput{task: task}
	o.stdout, err = launcher.Tail(ctx, control.TailRequest{Task: task, Stream: record.Stdout})
	if o.stdout.Running {
		o.stderr, err = launcher.Tail(ctx, control.TailRequest{Task: task, Stream: record.Stderr})
	}

	switch {
	case errors.Is(err, record.ErrNotRunning), control.HasCode(err, control.CodeUnknownRoute):
		return nil, nil
	case errors.Is(err, context.DeadlineExceeded):
		return nil, fmt.Errorf("the launcher of run %s does not answer", info.Header.Run)
	case err != nil || !o.stderr.Running:
		return nil, err
	}
	return o, nil
}

// write writes both streams.
func (o *runningOutput) write(stdout, stderr io.Writer) error {
	if _, err := stdout.Write(o.stdout.Data); err != nil {
		return err
	}
	_, err := stderr.Write(o.stderr.Data)
	return err
}

// noteOmitted prints a note for each stream whose beginning is missing.
func (o *runningOutput) noteOmitted(s *terminal.Screen) {
	note := func(stream record.Stream, tail control.Tail) {
		shown := int64(len(tail.Data))
		if shown < tail.Size {
			s.Printf("task %d is still running, and its %s is partial: these are the last %d of %d bytes", o.task, stream, shown, tail.Size)
		}
	}
	note(record.Stdout, o.stdout)
	note(record.Stderr, o.stderr)
}
