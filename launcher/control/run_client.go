package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A RunClient sends requests to the launcher of a run. If the launcher is not running, its methods return
// an error that matches [record.ErrNotRunning].
type RunClient struct {
	name   string
	dir    string // the run's state directory
	client *Client
}

// OpenRun returns a client for a run. It does not connect yet. If there is no such run, the error
// matches [record.ErrNoRun].
func OpenRun(state *record.State, name string) (*RunClient, error) {
	dir, err := state.RunPath(name)
	if err != nil {
		return nil, err
	}
	return newRunClient(name, dir), nil
}

func newRunClient(name, dir string) *RunClient {
	return &RunClient{
		name:   name,
		dir:    dir,
		client: &Client{Dial: Socket(filepath.Join(dir, record.ControlSocket))},
	}
}

// On returns a client for the same run that connects on the network of sys.
func (c *RunClient) On(sys system.Network) *RunClient {
	dial := func(ctx context.Context) (net.Conn, error) {
		return sys.Dial(ctx, "unix", filepath.Join(c.dir, record.ControlSocket))
	}
	return &RunClient{name: c.name, dir: c.dir, client: &Client{Dial: dial}}
}

// Inner returns a client for a job that runs inside this session and is not listed as a run of its own.
// Such a job serves only [RunClient.DialWorker].
func (c *RunClient) Inner(name string) *RunClient {
	return newRunClient(name, record.InnerPath(c.dir, name))
}

// Status returns the current state of the run.
func (c *RunClient) Status(ctx context.Context) (record.Status, error) {
	status, err := statusRoute.Call(ctx, c.client, None{})
	return status, c.explain(ctx, err)
}

// Overlay returns the nodes and links of the run's session.
func (c *RunClient) Overlay(ctx context.Context) (record.Overlay, error) {
	overlay, err := overlayRoute.Call(ctx, c.client, None{})
	return overlay, c.explain(ctx, err)
}

// Cancel ends the run gracefully, or at once if now is set. It does not wait for the end.
func (c *RunClient) Cancel(ctx context.Context, now bool) error {
	_, err := cancelRoute.Call(ctx, c.client, StopRequest{Now: now})
	return c.explain(ctx, err)
}

// Redial makes the launcher log in again to the sites whose connection was lost. Login prompts are passed
// to ask, which may be nil.
func (c *RunClient) Redial(ctx context.Context, ask gat.Asker) error {
	_, err := redialRoute.Follow(ctx, c.client, None{}, Follower{Ask: ask})
	return c.explain(ctx, err)
}

// Events calls f with the past events of the run and then with each new event, until the run or ctx
// ends. Only new events include the output of workers. If f is too slow, some output is dropped, and
// skipped is called with the number of dropped events. Skipped may be nil.
func (c *RunClient) Events(ctx context.Context, f func(record.Event), skipped func(events int64)) error {
	ended := false
	event := func(e record.Event) {
		if _, ok := e.Data.(record.RunEnded); ok {
			ended = true
		}
		f(e)
	}
	_, err := eventsRoute.Follow(ctx, c.client, None{}, Follower{Event: event, Skipped: skipped})
	if ended {
		return nil
	}
	if err == nil {
		return fmt.Errorf("run %s: %w: its launcher exited before the run ended", c.name, record.ErrNotRunning)
	}
	return c.explain(ctx, err)
}

// explain adds the run's name to an error, and recognizes a launcher that is gone.
func (c *RunClient) explain(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, fs.ErrNotExist), errno.Is(err, syscall.ECONNREFUSED), HasCode(err, CodeEnded):
		err = record.ErrNotRunning
	case errors.Is(err, ErrNoReply), errors.Is(err, ErrDisconnected):
		err = fmt.Errorf("%w: %w", record.ErrNotRunning, ErrDisconnected)
	}
	return fmt.Errorf("run %s: %w", c.name, err)
}
