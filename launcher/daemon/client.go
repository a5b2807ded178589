package daemon

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// DefaultName is the name of a session that the user has not named.
const DefaultName = "default"

// Errors of [Find] match these.
var (
	ErrNone = errors.New("no session is up")
	ErrDead = errors.New("its process was killed")
)

// A Client speaks to a session in the background. It is safe for concurrent use.
type Client struct {
	Name  string
	state *record.State
}

// Find returns the session of a name. Without a name that is the only one, or of several the one
// with the [DefaultName]. An empty stateDir is the user's own. With [ErrDead] there is a client too,
// for [Client.Forget].
func Find(stateDir, name string) (*Client, error) {
	state, err := record.OpenState(stateDir)
	if err != nil {
		return nil, err
	}
	up, dead := state.SessionNames()
	switch {
	case name != "":
	case len(up) > 1 && !slices.Contains(up, DefaultName):
		return nil, fmt.Errorf("several sessions are up: %s", strings.Join(up, ", "))
	case len(up) > 1:
		name = DefaultName
	case len(up)+len(dead) == 0:
		return nil, ErrNone
	default:
		name = slices.Concat(up, dead)[0]
	}
	switch c := (&Client{name, state}); {
	case slices.Contains(up, name):
		return c, nil
	case slices.Contains(dead, name):
		return c, fmt.Errorf("session %s: %w; \"zorilla down %[1]s\" forgets it", name, ErrDead)
	}
	return nil, fmt.Errorf("%w with the name %q; zorilla ps lists them", ErrNone, name)
}

// Forget frees the name of a session whose process was killed.
func (c *Client) Forget() error {
	l, err := c.state.ClaimSession(c.Name)
	if err != nil {
		return err
	}
	return l.Close()
}

// Info returns the session's state.
func (c *Client) Info(ctx context.Context) (runner.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	m, err := c.request(ctx, message{Status: true}, &follower{})
	if m.Info == nil {
		return runner.Info{}, cmp.Or(err, errors.New("the session tells no state"))
	}
	return *m.Info, nil
}

// Down ends the session, as [runner.Runner.Down] does. When ctx ends only the waiting does.
func (c *Client) Down(ctx context.Context, now bool) (runner.Result, error) {
	m, err := c.request(ctx, message{Down: true, Now: now}, &follower{})
	if err != nil {
		return runner.Result{}, err
	}
	return m.Result.decode()
}

// Run is [runner.Runner.RunJob] in the background session. An empty job.Dir is the current directory.
func (c *Client) Run(ctx context.Context, job workload.Job, opts runner.Options, stop runner.Stopper) runner.Result {
	r, err := c.run(ctx, job, opts, stop)
	if errors.Is(err, context.Canceled) {
		return runner.Result{Outcome: record.OutcomeInterrupted, Exit: record.ExitInterrupted}
	} else if err != nil {
		return runner.Result{Outcome: record.OutcomeSites, Exit: record.ExitSites, Err: err}
	}
	return r
}

func (c *Client) run(ctx context.Context, job workload.Job, opts runner.Options, stop runner.Stopper) (r runner.Result, err error) {
	if job.Dir, err = filepath.Abs(job.Dir); err != nil {
		return r, err
	}
	job.Umask = cmp.Or(job.Umask, disk.ProcessUmask())
	if job.StdinFrom != nil {
		dir, _ := c.state.SessionPath(c.Name) // it was found
		copied := filepath.Join(dir, "stdin-"+rand.Text())
		defer os.Remove(copied)
		if err := stop.During(ctx, func(ctx context.Context) error { return job.ReadStdin(ctx, copied) }); err != nil {
			return r, err
		}
	}
	f := &follower{events: opts.Events, packages: job.Packages, stop: stop, cancelled: ctx.Done()}
	m, err := c.request(context.WithoutCancel(ctx), message{Run: &runRequest{opts.Version, job}}, f)
	if err != nil {
		return r, err
	}
	return m.Result.decode()
}

// request returns the session's last message.
func (c *Client) request(ctx context.Context, q message, f *follower) (last message, err error) {
	socket, err := c.state.DialSession(ctx, c.Name)
	if err != nil {
		return last, fmt.Errorf("session %s does not answer; was it started on another machine? %w", c.Name, err)
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	f.conn = newConn(socket, socket)
	if err = f.send(q); err == nil {
		last, err = f.follow()
	}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		err = fmt.Errorf("session %s does not answer: %w", c.Name, ctx.Err())
	default:
		err = fmt.Errorf("session %s has gone away (%w); zorilla ps tells what is left", c.Name, err)
	}
	return last, err
}
