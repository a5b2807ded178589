package batch

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// login is a login to a batch scheduler's host. It lives as long as the underlying login, such as an SSH
// connection.
type login struct {
	gat.Login          // the underlying login, which runs commands on the host
	d                  *Dialect
	cluster            string // see [gat.ClusterOption]; may be empty
	key                string // identifies the site in the cache of job listings that logins share
	polls              gat.Polls
	minInterval        time.Duration // minimum interval between two status commands
	configuredInterval time.Duration
	observe            func(gat.Operation) // called for each command; may be nil

	mu      sync.Mutex
	facts   *Facts
	factsAt time.Time
	probing chan struct{} // closed when the current query for the scheduler's Facts ends
	jobs    map[gat.JobID]*memo

	submittedAt  time.Time // time of the last submission
	listedAt     time.Time // when the scheduler was last asked to list jobs, successfully or not
	lastStatusAt time.Time // time of the last call of Status

	files *compressor
}

// memo is a login's cached information about one job.
type memo struct {
	submitted  time.Time     // time of submission; zero if another login submitted the job
	cancelled  bool          // this login cancelled the job
	hasRun     bool          // a listing has shown the job as running
	lookedUpAt time.Time     // time of the listing that caused the last accounting lookup
	accounted  gat.JobStatus // result of the last accounting lookup

	explanation explanation
}

// maxMemos is the maximum number of jobs about which a login caches information.
const maxMemos = 4 * gat.MaxCount

// memo returns the cached information about a job, creating an empty entry if necessary. The caller must
// hold l.mu.
func (l *login) memo(id gat.JobID) *memo {
	m := l.jobs[id]
	if m == nil {
		if l.jobs == nil || len(l.jobs) >= maxMemos {
			l.jobs = make(map[gat.JobID]*memo)
		}
		m = &memo{}
		l.jobs[id] = m
	}
	return m
}

// Head returns the underlying login to the scheduler's host.
func (l *login) Head() gat.Login { return l.Login }

// startDelay returns how long to wait after a submission before asking the scheduler for the jobs' states.
// The delay is long enough for an idle node to start the jobs.
func (l *login) startDelay() time.Duration { return min(3*time.Second, l.minInterval/12) }

// PollEvery returns the interval at which to call Status. It is a little longer than listings are cached,
// so that each call gets a new listing. After a submission it is shorter if a listing is due sooner, so
// that the start of the jobs is noticed early.
func (l *login) PollEvery() time.Duration {
	if l.configuredInterval > 0 {
		return l.configuredInterval
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.submittedAt.After(l.listedAt) {
		due := l.submittedAt.Add(l.startDelay())
		if next := l.listedAt.Add(l.minInterval); next.After(due) {
			due = next
		}
		return min(max(due.Sub(l.lastStatusAt)+time.Millisecond, l.startDelay()), l.minInterval+time.Second)
	}
	return l.minInterval + time.Second
}

// usable returns an error if the login has ended or ctx is done.
func (l *login) usable(ctx context.Context, op gat.Op) error {
	select {
	case <-l.Done():
		if err := l.Err(); err != nil {
			return &gat.Error{Class: gat.Transient, Op: op, Err: err}
		}
		return &gat.Error{Class: gat.Permanent, Op: op, Err: gat.ErrClosed}
	default:
		return ctx.Err()
	}
}

// unsupported returns the error for an operation that the login does not support.
func unsupported(op gat.Op) error {
	return &gat.Error{Class: gat.Permanent, Op: op, Err: fmt.Errorf("cannot %[2]s: %[1]w", gat.ErrCannot, op)}
}

// Run runs a command on the login host.
func (l *login) Run(ctx context.Context, c gat.Command) (gat.Process, error) {
	return l.Login.(gat.Runner).Run(ctx, c)
}

// Put writes a file on the login host.
func (l *login) Put(ctx context.Context, path string, mode fs.FileMode, r io.Reader) error {
	if a, ok := l.Login.(gat.Files); ok {
		return a.Put(ctx, path, mode, r)
	}
	return unsupported("put files")
}

// Get reads a file from the login host.
func (l *login) Get(ctx context.Context, path string, w io.Writer, limit int64) error {
	if a, ok := l.Login.(gat.Files); ok {
		return a.Get(ctx, path, w, limit)
	}
	return unsupported("get files")
}

// Remove removes files on the login host.
func (l *login) Remove(ctx context.Context, paths ...string) error {
	if a, ok := l.Login.(gat.Files); ok {
		return a.Remove(ctx, paths...)
	}
	return unsupported("remove files")
}

// Forward connects to a socket on the login host.
func (l *login) Forward(ctx context.Context, network, address string) (net.Conn, error) {
	if a, ok := l.Login.(gat.Forwarder); ok {
		return a.Forward(ctx, network, address)
	}
	return nil, unsupported("forward connections")
}

// Inner logs in from the login host to another host, without the scheduler.
func (l *login) Inner(ctx context.Context, host string, dial gat.DialFunc) (gat.Login, error) {
	if a, ok := l.Login.(gat.Inward); ok {
		return a.Inner(ctx, host, dial)
	}
	return nil, unsupported("log in to other hosts")
}

// Inside runs a command on a node of a job.
func (l *login) Inside(ctx context.Context, id gat.JobID, node int, c gat.Command) (gat.Process, error) {
	const op = "run inside"
	if err := c.ValidateInside(); err != nil {
		return nil, invalid(op, err)
	}
	if l.d.Inside == nil {
		return nil, &gat.Error{Class: gat.Permanent, Op: op, Err: fmt.Errorf("%s cannot run a command inside a job: %w", l.d.Title, gat.ErrCannot)}
	}
	if !l.d.ID(id) || node < 0 || node >= gat.MaxCount {
		return nil, &gat.Error{Class: gat.NotFound, Op: op, Err: fmt.Errorf("%s has no job %q with node %d", l.d.Title, id, node)}
	}

	argv := c.Argv
	if len(c.Env) > 0 {
		argv = append(append([]string{"env", "--"}, c.Env...), argv...)
	}
	if c.Dir != "" {
		argv = append([]string{"/bin/sh", "-c", `cd "$1" && shift && exec "$@"`, "sh", c.Dir}, argv...)
	}

	text := l.tools() + l.d.Inside(id, node)
	if c.Input != "" {
		text = "exec <" + Quote(c.Input) + " || exit\n" + text
	}
	return l.Run(ctx, gat.Command{Argv: append([]string{"/bin/sh", "-c", text, "sh"}, argv...)})
}

// tools returns shell code that puts the scheduler's commands in PATH. On many hosts only the startup
// files of an interactive login set PATH and the variables that the commands need. The code also unsets
// variables that would change the commands' behaviour.
func (d *Dialect) tools() string {
	return fmt.Sprintf(`set +e +u
gat_find() { command -v %[1]s >/dev/null 2>&1; }
gat_find || for gat_f in /etc/profile "${HOME:-/}/.profile" "${HOME:-/}/.bash_profile"; do
[ -r "$gat_f" ] && (. "$gat_f"; gat_find) </dev/null >/dev/null 2>&1 && { . "$gat_f" </dev/null >/dev/null 2>&1; break; }
done
gat_find || PATH=$PATH:%[2]s
gat_find || { echo "%[1]s: not found" >&2; exit 127; }
%[3]s`, d.Tool, strings.Join(append([]string{"/usr/local/bin", "/usr/bin"}, d.Paths...), ":"), d.Variables.outside())
}

// tools is like [Dialect.tools], and also selects the site's cluster.
func (l *login) tools() string {
	if l.cluster == "" {
		return l.d.tools()
	}
	return l.d.tools() + fmt.Sprintf("%[1]s=%[2]s; export %[1]s\n", l.d.ClusterVariable, Quote(l.cluster))
}

// cLocale is shell code that precedes commands whose output is parsed. It turns off translated messages.
const cLocale = "LC_ALL=C; export LC_ALL; unset GREP_OPTIONS\n"

// Limits on a command's standard output and standard error, in bytes.
const (
	maxStdout = 32 << 20
	maxStderr = 64 << 10
)

// notRun is the error for a command that did not start.
type notRun struct{ error }

func (r notRun) Unwrap() error { return r.error }

// commandResult is the standard output, standard error and exit status of a command.
type commandResult struct {
	stdout, stderr string
	status         int
}

// sh runs shell code on the login host, with the scheduler's commands in PATH.
func (l *login) sh(ctx context.Context, text, in string, args ...string) (commandResult, error) {
	return l.observed(text, in, args, func() (commandResult, error) { return l.run(ctx, text, in, args...) })
}

func (l *login) run(ctx context.Context, text, in string, args ...string) (commandResult, error) {
	p, err := l.Run(ctx, gat.Command{Argv: append([]string{"/bin/sh", "-c", l.tools() + text, "sh"}, args...)})
	if err != nil {
		return commandResult{}, notRun{err}
	}
	defer p.Close()
	printed, err := gat.Collect(ctx, p, strings.NewReader(in), maxStdout, maxStderr)
	if ctx.Err() != nil { // cancellation killed the command, so a pipe error is not the cause
		err = context.Cause(ctx)
	}
	return commandResult{string(printed.Stdout), string(printed.Stderr), printed.Status}, err
}

// newEndMarker returns a marker that is printed after a command's output to prove that the output is complete.
// It is random, so no output can be mistaken for it.
func newEndMarker() string { return "end-" + rand.Text() + " " }

// query runs shell code and returns its standard output. It returns an error if the code fails or the output
// is truncated.
func (l *login) query(ctx context.Context, op gat.Op, text string, args ...string) (string, error) {
	marker := newEndMarker()
	a, err := l.observed(text, "", args, func() (commandResult, error) {
		return l.run(ctx, cLocale+"(\n"+text+"\n)\nprintf '\\n%s%s\\n' '"+marker+"' \"$?\"\n", "", args...)
	})
	if err != nil {
		return "", err
	}
	body, status, ok := cutEndMarker(a.stdout, marker)
	switch {
	case a.status != 0:
		return "", l.d.fault(op, gat.JobSpec{}, a.stdout, a.stderr, a.status)
	case !ok:
		return "", &gat.Error{Class: gat.Transient, Op: op, Err: fmt.Errorf("the output of %s was truncated after %d bytes", l.d.Title, len(a.stdout))}
	case status != 0:
		return "", l.d.fault(op, gat.JobSpec{}, body, a.stderr, status)
	}
	return body, nil
}

// cutEndMarker splits out into the command's output and the exit status that follows the marker. ok is false if
// the marker is missing or malformed.
func cutEndMarker(out, marker string) (body string, status int, ok bool) {
	i := strings.LastIndex(out, "\n"+marker)
	if i < 0 {
		return "", 0, false
	}
	text, rest, ended := strings.Cut(out[i+1+len(marker):], "\n")
	if !ended || strings.TrimSpace(rest) != "" {
		return "", 0, false
	}
	status, ok = Number(text)
	return out[:i], status, ok
}

// transient wraps a parser's error in one of class Transient, because the next output may be valid. An
// error that already has a class is returned unchanged.
func (d *Dialect) transient(op gat.Op, err error) error {
	if _, ok := errors.AsType[*gat.Error](err); ok {
		return err
	}
	return &gat.Error{Class: gat.Transient, Op: op, Err: fmt.Errorf("cannot parse the output of %s: %w", d.Title, err)}
}

var (
	_ gat.Login     = (*login)(nil)
	_ gat.Runner    = (*login)(nil)
	_ gat.Files     = (*login)(nil)
	_ gat.Forwarder = (*login)(nil)
	_ gat.Inward    = (*login)(nil)
	_ gat.Headed    = (*login)(nil)
	_ gat.Describer = (*login)(nil)
	_ gat.Namer     = (*login)(nil)
	_ gat.Finder    = (*login)(nil)
	_ gat.Insider   = (*login)(nil)
	_ gat.Paced     = (*login)(nil)
	_ gat.Described = (*login)(nil)
)
