// Package local is the backend for the machine that the program runs on, with the URL "local:". Its
// middleware is the operating system: a job is a process in its own session.
//
// A job ID contains the process ID, the process's start time and the machine's boot ID, so that a reused
// process ID is never mistaken for the job. It also contains a random mark that all descendants inherit in
// their environment (GAT_MARK). On Linux, cancelling a job uses the mark to find descendants that have
// left the session. On macOS, cancelling reaches only the process group, and on Windows only the process.
//
// The operating system has no record of a process that has ended. Only the login that submitted a job
// knows its exit status. For any other login, a job that has ended is unknown.
package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"
	"sync"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Backend is the backend for "local:".
type Backend struct {
	// KillGroup makes Run kill a command's whole process group when the command exits. Otherwise its
	// background processes continue, as they do with any other login. On Windows they are always killed.
	KillGroup bool
}

// Schemes returns "local".
func (Backend) Schemes() []string { return []string{"local"} }

// Check accepts only "local:", without a host, path or option.
func (Backend) Check(u *url.URL) error {
	v := *u
	v.Scheme = ""
	if rest := v.String(); !slices.Contains([]string{"", "/", "//", "///"}, rest) {
		return hint.Errorf(fmt.Errorf("a local URL cannot have a host, path or option: %q", rest), "write only %q", "local:")
	}
	return nil
}

// Kind reports that the backend's site is this machine.
func (Backend) Kind() gat.Kind { return gat.Kind{Here: true} }

// Open returns a login. It does no I/O.
func (b Backend) Open(ctx context.Context, _ gat.Target) (gat.Login, error) {
	if err := ctx.Err(); err != nil {
		return nil, &gat.Error{Class: gat.Transient, Op: gat.OpLogIn, Err: err}
	}
	return &login{
		killGroup: b.KillGroup,
		done:      make(chan struct{}),
		jobs:      make(map[gat.JobID]*job),
		procs:     make(map[*process]struct{}),
	}, nil
}

// login is an open login. It records the jobs that it started, for their exit statuses. Closing it kills
// the processes of Run.
type login struct {
	killGroup bool
	done      chan struct{}
	wg        sync.WaitGroup // counts the processes of Run

	mu     sync.Mutex
	closed bool
	jobs   map[gat.JobID]*job
	procs  map[*process]struct{}
}

func (l *login) Done() <-chan struct{} { return l.done }
func (l *login) Err() error            { return nil }

// Close kills the processes of Run and waits for their end.
func (l *login) Close() error {
	l.mu.Lock()
	if !l.closed {
		l.closed = true
		close(l.done)
	}
	var procs []*process
	for p := range l.procs {
		procs = append(procs, p)
	}
	l.mu.Unlock()
	for _, p := range procs {
		p.Close()
	}
	l.wg.Wait()
	return nil
}

// usable returns an error if the login is closed or ctx is done.
func (l *login) usable(ctx context.Context, op gat.Op) error {
	select {
	case <-l.done:
		return &gat.Error{Class: gat.Permanent, Op: op, Err: gat.ErrClosed}
	default:
	}
	if err := ctx.Err(); err != nil {
		return classify(op, err)
	}
	return nil
}

// classify converts an operating system error to a [gat.Error].
func classify(op gat.Op, err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*gat.Error](err); ok {
		return err
	}

	e := &gat.Error{Class: gat.Permanent, Op: op, Err: err}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		e.Class = gat.NotFound
	case errors.Is(err, fs.ErrPermission):
		e.Class = gat.Denied
	case errno.Is(err, syscall.ENOEXEC):
		e.Hint = "check that the program was built for this operating system and processor"
	case errno.Is(err, syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE, syscall.ETXTBSY), errors.Is(err, context.DeadlineExceeded):
		e.Class = gat.Transient
	}
	return e
}

var (
	_ gat.Backend = Backend{}
	_ gat.Kinded  = Backend{}
	_ gat.Login   = (*login)(nil)
	_ gat.Runner  = (*login)(nil)
	_ gat.Files   = (*login)(nil)
)
