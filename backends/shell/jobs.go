package shell

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

const (
	maxOutput = 4 << 20 // maximum bytes of output from one of this package's scripts
	idsAtOnce = 1000    // maximum job IDs in one round trip
)

// jobScript holds the shell functions for jobs. A job is a process that leads its own session and outlives
// the login. No state of it is stored in a file.
//
//go:embed jobs.sh
var jobScript string

// idForm matches PID.START.BOOT: the process ID, the start time as the host reports it, and the beginning
// of the host's boot ID. A reused process ID therefore gives a different job ID.
var idForm = lazyregexp.New(`^[1-9][0-9]{0,9}\.[A-Za-z0-9_:]{1,64}\.[a-z0-9-]{1,36}$`)

// Submit starts jobs directly on the host, all in one round trip. Each job leads its own session.
// Spec.Name is not used.
func (l *Login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	ids, err := l.submit(ctx, spec)
	if err != nil {
		return ids, l.Fault(gat.OpSubmit, err)
	}
	return ids, nil
}

func (l *Login) submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	if err := spec.Validate(); err != nil {
		return nil, Problem(gat.Invalid, "", err)
	}
	if len(spec.Files) > 0 {
		return nil, Problem(gat.Invalid, "", errors.New("jobs that run directly on a host cannot include files"))
	}

	count := max(spec.Count, 1)
	dir := spec.Dir
	if dir != "" && !path.IsAbs(dir) {
		dir = "./" + dir
	}
	call := fmt.Sprintf("submit %d %s %s %s %s %s", count, escape(spec.Stdin),
		shellquote.Word(spec.Stderr), shellquote.Word(dir), shellquote.Word(spec.Argv[0]), commandLine(spec.Argv, spec.Env))

	out, err := l.sh(ctx, jobScript+call, nil)

	var ids []gat.JobID
	var reported error
	for line := range strings.Lines(out) {
		kind, text, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		switch {
		case kind == "J" && idForm.MatchString(text):
			ids = append(ids, gat.JobID(text))
		case kind == "N":
			reported = Problem(gat.NotFound, "", fmt.Errorf("%s on the host: %s", text, missing(text, spec)))
		case kind == "P", kind == "E":
			reported = Problem(gat.Permanent, "", fmt.Errorf("%s: %s", spec.Argv[0], Printable(text)))
		}
	}

	switch {
	case reported != nil:
		return ids, reported
	case err != nil:
		return ids, err
	case len(ids) != count:
		return ids, Problem(gat.Transient, "check the host's process limit with ulimit -u", fmt.Errorf("only %d of %d jobs started", len(ids), count))
	}
	return ids, nil
}

// missing returns the directory or the program of spec, whichever text reports as missing.
func missing(text string, spec gat.JobSpec) string {
	if strings.Contains(text, "directory") {
		return spec.Dir
	}
	return spec.Argv[0]
}

// escape quotes data as an argument for printf %b. Because printf is a shell builtin, the data appears in
// no argument list and no file.
func escape(data []byte) string {
	var b strings.Builder
	b.WriteByte('\'')
	for _, c := range data {
		letter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		digit := c >= '0' && c <= '9'
		if letter || digit || strings.IndexByte(" {}\":,.+/=_-", c) >= 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\0%03o`, c)
		}
	}
	b.WriteByte('\'')
	return b.String()
}

// Status reports which jobs run. The host keeps no record of ended processes, so
// a job that ended is Unknown.
func (l *Login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	all := make([]gat.JobStatus, len(ids))
	var at []int // indexes of the valid IDs, which are sent to the host
	for i, id := range ids {
		all[i] = gat.JobStatus{ID: id, State: gat.Unknown, Exit: -1}
		if idForm.MatchString(string(id)) {
			at = append(at, i)
		}
	}

	for len(at) > 0 {
		part := at[:min(len(at), idsAtOnce)]
		at = at[len(part):]

		call := "status"
		for _, i := range part {
			call += " " + shellquote.Word(string(ids[i]))
		}
		out, err := l.sh(ctx, jobScript+call, nil)
		if err != nil {
			return nil, l.Fault(gat.OpStatus, err)
		}

		lines := strings.Fields(out)
		if len(lines) != len(part) {
			return nil, l.Fault(gat.OpStatus, Problem(gat.Transient, "", fmt.Errorf("the host returned %d states for %d jobs", len(lines), len(part))))
		}
		for j, i := range part {
			if lines[j] == "R" {
				all[i].State = gat.Running
			}
		}
	}

	return all, nil
}

// Cancel sends SIGTERM to the jobs, all processes in their sessions and all descendants, and SIGKILL two
// seconds later. It misses a process that has moved to another session and lost its parent.
func (l *Login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	var known []string
	for _, id := range ids {
		if idForm.MatchString(string(id)) {
			known = append(known, string(id))
		}
	}
	for len(known) > 0 {
		part := known[:min(len(known), idsAtOnce)]
		known = known[len(part):]
		if _, err := l.sh(ctx, jobScript+"cancel "+shellquote.Join(part), nil); err != nil {
			return l.Fault(gat.OpCancel, err)
		}
	}
	return nil
}

// sh runs a script with in as its standard input and returns its standard output. A status other than 0
// gives an error with the last line of standard error.
func (l *Login) sh(ctx context.Context, body string, in io.Reader) (string, error) {
	return within(ctx, cancelGrace, func() (string, error) { return l.run(ctx, body, in) }, nil)
}

func (l *Login) run(ctx context.Context, body string, in io.Reader) (string, error) {
	p, err := l.start(ctx, "", body)
	if err != nil {
		return "", err
	}
	defer p.Close()

	go func() { // reading in cannot be interrupted, so nothing waits for this goroutine
		if in != nil {
			if _, err := io.Copy(p.Stdin(), in); err != nil && !errors.Is(err, io.ErrClosedPipe) {
				p.end(err) // kill the script, which must not mistake the failure for EOF
				return
			}
		}
		p.Stdin().Close()
	}()

	var text []byte
	stderrDone := make(chan struct{})
	if !l.Spawn(func() {
		defer close(stderrDone)
		text, _ = io.ReadAll(io.LimitReader(p.Stderr(), 4096))
		_, _ = io.Copy(io.Discard, p.Stderr())
	}) {
		return "", l.Gone()
	}

	out, err := io.ReadAll(io.LimitReader(p.Stdout(), maxOutput))
	if len(out) == maxOutput {
		return "", fmt.Errorf("the host returned more than %d bytes of output", maxOutput)
	}

	status, werr := p.Wait()
	<-stderrDone
	if werr != nil {
		return string(out), unclassified(werr)
	}
	if status != 0 {
		return string(out), &exitError{status, lastLine(text)}
	}
	return string(out), err
}

// unclassified removes the [gat.Error] in which Wait wraps its errors.
func unclassified(err error) error {
	if e, ok := errors.AsType[*gat.Error](err); ok {
		return e.Err
	}
	return err
}

// An exitError reports that one of this package's scripts failed.
type exitError struct {
	status int
	stderr string
}

func (e *exitError) Error() string {
	if e.stderr == "" {
		return fmt.Sprintf("the host's shell exited with status %d", e.status)
	}
	return e.stderr
}
