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
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// DefaultName is the name of a session that the user has not named.
const DefaultName = "default"

// Errors of [Find].
var (
	ErrNone = errors.New("no session is running")
	ErrDead = errors.New("its process was killed")
)

// A Client talks to a background session. It is safe for concurrent use.
type Client struct {
	Name string

	state   *record.State
	dir     string // the state directory for this session name
	control *control.Client
}

// Find returns the session with the given name. If name is empty, it returns the only session, or the
// one with the [DefaultName] if there are several. An empty stateDir means the user's state directory.
// With [ErrDead], Find also returns a client, for [Client.Forget].
func Find(stateDir, name string) (*Client, error) {
	state, err := record.OpenState(stateDir)
	if err != nil {
		return nil, err
	}

	up, dead := state.SessionNames()
	all := slices.Concat(up, dead)
	switch {
	case name != "": // the user has chosen the session
	case len(up) > 1 && !slices.Contains(up, DefaultName):
		return nil, fmt.Errorf("several sessions are running: %s", strings.Join(up, ", "))
	case len(up) > 1:
		name = DefaultName
	case len(all) == 0:
		return nil, ErrNone
	default:
		name = all[0]
	}

	if !slices.Contains(all, name) {
		return nil, hint.Errorf(fmt.Errorf("%w with the name %q", ErrNone, name), "run zorilla ps to list the sessions")
	}

	dir, err := state.SessionPath(name)
	if err != nil {
		return nil, err
	}
	c := &Client{
		Name:    name,
		state:   state,
		dir:     dir,
		control: &control.Client{Dial: control.Socket(filepath.Join(dir, record.ControlSocket))},
	}

	if slices.Contains(dead, name) {
		return c, hint.Errorf(fmt.Errorf("session %s: %w", name, ErrDead), "run zorilla down %s to remove the session", name)
	}
	return c, nil
}

// Forget frees the name of a session whose process was killed.
func (c *Client) Forget() error {
	l, err := listen(c.state, c.Name)
	if err != nil {
		return err
	}
	return l.Close()
}

// Info returns the session's state.
func (c *Client) Info(ctx context.Context) (runner.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	info, err := infoRoute.Call(ctx, c.control, control.None{})
	return info, c.explain(ctx, err)
}

// Down ends the session and waits for its cleanup. If ctx ends, Down returns and the cleanup continues.
func (c *Client) Down(ctx context.Context, now bool) (runner.Result, error) {
	end, err := downRoute.Call(ctx, c.control, control.StopRequest{Now: now})
	return end.decode(), c.explain(ctx, err)
}

// AskFiles is [runner.Runner.AskFiles] in the background session.
func (c *Client) AskFiles(ctx context.Context, q sitefiles.Query) (sitefiles.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*sitefiles.Timeout) // the session may also have to log in
	defer cancel()
	reply, err := filesRoute.Call(ctx, c.control, q)
	switch {
	case err != nil:
		return sitefiles.Reply{}, &sitefiles.SiteError{Err: c.explain(ctx, err)}
	case reply.SiteFailed:
		return sitefiles.Reply{}, &sitefiles.SiteError{Err: reply.Failures.Err()}
	}
	return reply.Reply, reply.Failures.Err()
}

// Run is [runner.Runner.RunJob] in the background session. An empty job.Dir means the current directory.
// The end of ctx has the same effect as stop.Now.
func (c *Client) Run(ctx context.Context, job workload.Job, opts runner.Options, stop runner.Stopper) runner.Result {
	end, err := c.run(ctx, job, opts, stop)
	switch {
	case errors.Is(err, context.Canceled):
		return runner.Result{Outcome: record.OutcomeInterrupted, Exit: record.ExitInterrupted}
	case err != nil:
		return sitesResult(err)
	}
	return end.decode()
}

func (c *Client) run(ctx context.Context, job workload.Job, opts runner.Options, stop runner.Stopper) (end result, err error) {
	job.Dir, err = filepath.Abs(job.Dir)
	if err != nil {
		return end, err
	}
	job.Umask = cmp.Or(job.Umask, disk.ProcessUmask())
	request := submission{Version: opts.Version}
	if pipe := job.TakePipe(); pipe != nil {
		request.Pipe = filepath.Join(c.dir, "pipe-"+rand.Text()[:8])
		stopPipe, err := offerPipe(pipe, request.Pipe)
		if err != nil {
			return end, err
		}
		defer stopPipe()
	}
	if job.StdinFrom != nil {
		copied := filepath.Join(c.dir, "stdin-"+rand.Text())
		defer os.Remove(copied)
		if err := stop.During(ctx, func(ctx context.Context) error { return job.ReadStdin(ctx, copied) }); err != nil {
			return end, err
		}
	}
	request.Job, err = encode(job)
	if err != nil {
		return end, err
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	stopNow, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		select {
		case <-stop.Now:
			cancel()
		case <-stopNow.Done():
		}
	})
	j := &submittedJob{events: opts.Events, packages: job.Packages}
	follower := control.Follower{Event: j.event, Stop: stop.Graceful, StopNow: stopNow.Done()}
	if job.Packages != nil {
		follower.PreparePackages = j.preparePackages
	}
	ctx = context.WithoutCancel(ctx) // keep waiting after cancellation, because a stopped job still has a result
	end, err = submitRoute.Follow(ctx, c.control, request, follower)
	return end, c.explain(ctx, err)
}

// explain turns the error of a request into one for the user.
func (c *Client) explain(ctx context.Context, err error) error {
	_, unreachable := errors.AsType[*control.DialError](err)
	_, refused := errors.AsType[*control.Error](err)
	switch {
	case err == nil:
		return nil
	case unreachable:
		err = fmt.Errorf("cannot connect to session %s: %w", c.Name, err)
		return hint.Errorf(err, "if the session was started on another machine, run this command there")
	case ctx.Err() != nil:
		return fmt.Errorf("session %s does not answer: %w", c.Name, ctx.Err())
	case refused, errors.Is(err, control.ErrProtocol):
		return fmt.Errorf("session %s: %w", c.Name, err)
	}
	return hint.Errorf(fmt.Errorf("lost the connection to session %s: %w", c.Name, err), "run zorilla ps to see what is still running")
}

// A submittedJob is the state that the submitting zorilla command keeps for a job in the background
// session.
type submittedJob struct {
	events   func(record.Event) // receives the job's events; may be nil
	packages software.List

	mu  sync.Mutex // serializes the calls of events
	run string     // the run name from the first event
}

// event passes an event from the session or from preparePackages to the j.events callback.
func (j *submittedJob) event(e record.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.run = cmp.Or(j.run, e.Run)
	e.Run = j.run
	if j.events != nil {
		j.events(e)
	}
}

func (j *submittedJob) preparePackages(ctx context.Context, name wire.Digest, platform string, lacks []string) error {
	layer := j.packages.Named(name)
	if layer == nil {
		return errors.New("the job has no such packages")
	}
	ctx = progress.WithReporter(ctx, func(u progress.Update) {
		j.event(record.Event{Time: time.Now(), Data: record.Progressed(u)})
	})
	_, err := layer.Prepare(ctx, platform, lacks, func(doing string) {
		j.event(record.Event{Time: time.Now(), Data: record.PackagesFound{From: layer.From, Step: doing}})
	})
	return err
}
