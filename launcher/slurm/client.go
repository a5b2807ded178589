package slurm

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// ErrEnded is returned if the process of a queue is not running.
var ErrEnded = errors.New(`the "zorilla slurm" process that serves this command has exited`)

// restartHint is the hint for [ErrEnded].
const restartHint = "start a new one with zorilla slurm"

// A Client sends the requests of sbatch and the other commands to a queue.
type Client struct {
	control *control.Client
}

// NewClient returns a client for the queue in a directory. It does not connect yet.
func NewClient(dir string) *Client {
	return &Client{&control.Client{Dial: control.Socket(filepath.Join(dir, socketName)), Timeout: requestTimeout}}
}

// Submit adds a job to the queue and returns its number.
func (c *Client) Submit(ctx context.Context, s Submission) (int, error) {
	reply, err := submitRoute.Call(ctx, c.control, s)
	return reply.Number, userError(err)
}

// Wait returns the exit status of a submitted job when all its tasks have ended.
func (c *Client) Wait(ctx context.Context, number int) (int, error) {
	withoutTimeout := &control.Client{Dial: c.control.Dial}
	reply, err := waitRoute.Call(ctx, withoutTimeout, accepted{Number: number})
	return reply.Exit, userError(err)
}

// Run adds a job, passes its output to write, and returns its exit status. The job is cancelled if the
// client disconnects.
func (c *Client) Run(ctx context.Context, s Submission, write func(record.OutputWritten)) (int, error) {
	event := func(e record.Event) {
		if output, ok := e.Data.(record.OutputWritten); ok {
			write(output)
		}
	}
	reply, err := runRoute.Follow(ctx, c.control, s, control.Follower{Event: event})
	return reply.Exit, userError(err)
}

// Cancel cancels the jobs with the given numbers.
func (c *Client) Cancel(ctx context.Context, jobs []int) error {
	_, err := cancelRoute.Call(ctx, c.control, cancelRequest{Jobs: jobs})
	return userError(err)
}

// Signal runs scancel with the given options at the worker of each listed job that is running.
func (c *Client) Signal(ctx context.Context, jobs []int, options []string) error {
	_, err := signalRoute.Call(ctx, c.control, signalRequest{Jobs: jobs, Options: options})
	return userError(err)
}

// Hold keeps the jobs with the given numbers from starting, as "scontrol hold" does. If hold is false, it
// releases them.
func (c *Client) Hold(ctx context.Context, jobs []int, hold bool) error {
	_, err := holdRoute.Call(ctx, c.control, holdRequest{Jobs: jobs, Hold: hold})
	return userError(err)
}

// Flush brings the queue's job log up to date. It returns the lines that did not fit on the disk, for [ReadLogs].
func (c *Client) Flush(ctx context.Context) (unwritten string, err error) {
	reply, err := flushRoute.Call(ctx, c.control, control.None{})
	return reply.Unwritten, userError(err)
}

// Hosts returns the pilots of the queue's session.
func (c *Client) Hosts(ctx context.Context) ([]Host, error) {
	hosts, err := hostsRoute.Call(ctx, c.control, control.None{})
	return hosts, userError(err)
}

// userError turns the error of a request into one for the user.
func userError(err error) error {
	_, unreachable := errors.AsType[*control.DialError](err)
	_, refused := errors.AsType[*control.Error](err)
	switch {
	case err == nil, refused:
		return err
	case unreachable:
		return hint.Errorf(fmt.Errorf("%w: %w", ErrEnded, err), restartHint)
	case errors.Is(err, control.ErrNoReply):
		return fmt.Errorf(`"zorilla slurm" has just exited: %w`, err)
	}
	return fmt.Errorf(`cannot reach "zorilla slurm": %w`, err)
}
