package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

const (
	sessionRetryTimeout = 5 * time.Second // how long a refused session is retried while no other gets its turn
	sessionQueueTimeout = time.Minute     // how long it is retried in total
	killTimeout         = 2 * time.Second // timeout for the server to confirm a kill request
	startGrace          = time.Second     // time for a command cancelled before its start to report why it was stuck
	cancelGrace         = 3 * time.Second // time for other cancelled operations to end; longer than killTimeout and stopGrace
)

var (
	// ErrRefused matches a line's errors when the server accepts no further session at the moment. The
	// login retries for a short time.
	ErrRefused = errors.New("the server refuses another session")

	// ErrBroken matches errors of a line whose connection is gone, or about to be.
	ErrBroken = errors.New("the connection is broken")

	// ErrNoExec matches errors of [Session.Exec] when the server does not execute commands.
	ErrNoExec = errors.New("the server refuses to execute commands")

	// errClosed is the cause recorded for a process that this side closed.
	errClosed = errors.New("the process was closed")
)

// A Line is an authenticated connection to a host. It is safe for concurrent use.
type Line interface {
	// Open requests a session. An error is permanent unless it matches [ErrRefused] or [ErrBroken].
	Open(ctx context.Context) (Session, error)

	// Wait returns, with the reason, when the connection is no longer usable.
	Wait() error

	// Cut closes the connection without notifying the server. It never blocks.
	Cut()
}

// A Session is one SSH session with the host (RFC 4254, section 6). Read returns the command's standard
// output, and Write sends its standard input. All methods may be called concurrently.
type Session interface {
	io.ReadWriteCloser
	CloseWrite() error
	Stderr() io.Reader

	// Exec asks the server to execute a command. If sure is true, the server is known to execute commands
	// and Exec does not wait for its reply. Errors match [ErrNoExec] or are like those of [Line.Open].
	// After an error that matches [ErrRefused], the session is over.
	Exec(command string, sure bool) error

	// Subsystem starts a subsystem in place of a command.
	Subsystem(name string) error

	// Kill asks the server to kill the command. It returns false if the caller must kill the command by
	// other means. It may be called after Close.
	Kill() bool

	// Wait returns when the session is over.
	Wait()

	// Status returns the command's exit status, which is 128+n for signal n. ok is false until the server
	// reports the status, which it may never do.
	Status() (status int, ok bool)

	// Why returns the reason why the session ended, if the command did not end it and the line knows the
	// reason. Otherwise it returns nil.
	Why() error
}

// Config describes a login. All fields but Signals are required.
type Config struct {
	URL      string // used in error messages
	Host     string // used in error messages
	Sessions int    // maximum number of open sessions; further ones wait

	// Signals is true if the line reports which signal ended a command. Otherwise the host's shell waits
	// for the command and reports signal n as status 128+n.
	Signals bool
}

// A Login is one connection and all operations over it. It implements [gat.Runner] and [gat.Files], and
// starts jobs as processes on the host.
type Login struct {
	cfg  Config
	line Line

	semaphore chan struct{} // holds one token for each open session
	execWorks atomic.Bool   // the server has executed at least one command
	admitted  atomic.Int64  // counts the sessions that the server has not refused
	files     transfers

	wg     sync.WaitGroup
	ctx    context.Context // ends with the login
	cancel context.CancelFunc
	done   chan struct{}

	mu     sync.Mutex
	err    error
	closed bool
	procs  map[*process]struct{} // the running processes
}

// New returns a login that uses line. Closing the login cuts the line.
func New(line Line, cfg Config) *Login {
	l := &Login{
		cfg: cfg, line: line,
		semaphore: make(chan struct{}, cfg.Sessions),
		done:      make(chan struct{}),
		procs:     make(map[*process]struct{}),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.wg.Go(func() {
		err := line.Wait()
		l.mu.Lock()
		if l.err == nil && !l.closed {
			l.err = l.Fault("stay connected to", Problem(gat.Transient, "", fmt.Errorf("the connection to %s broke: %w", cfg.Host, err)))
		}
		l.mu.Unlock()
		l.cancel()
		line.Cut()
		close(l.done)
	})
	return l
}

// Fault is [Classified] for an operation of this login.
func (l *Login) Fault(op gat.Op, err error) error { return Classified(op, l.cfg.URL, err) }

// Done is closed when the login is no longer usable.
func (l *Login) Done() <-chan struct{} { return l.done }

// Err returns the reason why the login ended. It returns nil while the login is usable and after Close.
func (l *Login) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// Close ends the login and every command that runs over it: servers do not kill
// commands by themselves when a connection ends.
func (l *Login) Close() error {
	l.mu.Lock()
	procs := slices.Collect(maps.Keys(l.procs))
	l.mu.Unlock()
	for _, p := range procs {
		p.end(errClosed)
	}

	timer := time.NewTimer(killTimeout)
	defer timer.Stop()
	for _, p := range procs {
		select {
		case <-p.ended:
			continue
		case <-timer.C:
		case <-l.done:
		}
		break
	}

	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.cancel()
	l.line.Cut()
	l.wg.Wait()
	return nil
}

// Fail ends the login with an error.
func (l *Login) Fail(err error) {
	l.mu.Lock()
	if l.err == nil && !l.closed {
		l.err = l.Fault("stay connected to", err)
	}
	l.mu.Unlock()
	l.line.Cut()
}

// Spawn runs f in a goroutine that Close waits for. If the login is closed, it returns false and does not
// run f.
func (l *Login) Spawn(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.wg.Go(f)
	return true
}

// within calls do and waits for it until grace has passed after the end of ctx. A host may accept a
// command and then neither start nor release it, because its disks or a startup file hang. within abandons
// such a call, which ends with the login. If the call succeeds after all, its result is passed to drop.
func within[T any](ctx context.Context, grace time.Duration, do func() (T, error), drop func(T)) (T, error) {
	type result struct {
		value T
		err   error
	}
	var none T

	got := make(chan result)
	abandoned := make(chan struct{})
	go func() { // ends with the login at the latest, or with the caller's own reader or writer
		v, err := do()
		select {
		case got <- result{v, err}:
		case <-abandoned:
			if err == nil && drop != nil {
				drop(v)
			}
		}
	}()

	select {
	case r := <-got:
		return r.value, r.err
	case <-ctx.Done():
	}

	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case r := <-got:
		return r.value, r.err
	case <-timer.C:
		close(abandoned)
		return none, Problem(gat.Transient, "log in with ssh, and check that a command starts on the host", fmt.Errorf("the host does not respond: %w", context.Cause(ctx)))
	}
}

// Gone waits until the login has ended and returns the reason.
func (l *Login) Gone() error {
	<-l.done
	if err := l.Err(); err != nil {
		e, _ := errors.AsType[*gat.Error](err)
		return Problem(gat.Transient, "", e.Err)
	}
	return Problem(gat.Permanent, "", fmt.Errorf("the login is closed: %w", net.ErrClosed))
}

// Lost returns the reason why the login ended if it has ended or err matches [ErrBroken]. Otherwise it
// returns err.
func (l *Login) Lost(err error) error {
	if errors.Is(err, ErrBroken) {
		return l.Gone()
	}
	select {
	case <-l.done:
		return l.Gone()
	default:
		return err
	}
}

// acquire waits for a free slot, within ctx.
func (l *Login) acquire(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case l.semaphore <- struct{}{}:
		return nil
	default:
	}
	select {
	case l.semaphore <- struct{}{}:
		return nil
	case <-l.done:
		return l.Gone()
	case <-ctx.Done():
		return Problem(gat.Transient, "",
			fmt.Errorf("all %d sessions of the login are in use: %w", cap(l.semaphore), context.Cause(ctx)))
	}
}

func (l *Login) release() { <-l.semaphore }

// open opens a session in a slot. The caller calls release when the session is over.
func (l *Login) open(ctx context.Context) (Session, error) {
	if err := l.acquire(ctx); err != nil {
		return nil, err
	}
	s, err := l.line.Open(ctx)
	if err != nil {
		l.release()
		return nil, l.Lost(err)
	}
	gat.NoteProgress(ctx) // the server opens the session before it runs the user's startup files
	return s, nil
}

// retryRefused calls do, which opens a session. It retries if the server allows fewer sessions than the login does.
// It gives up after sessionRetryTimeout, unless other callers get sessions or make a connection meanwhile.
func (l *Login) retryRefused(ctx context.Context, do func() error) error {
	began := time.Now()
	admitted := l.admitted.Load()
	end := began.Add(sessionRetryTimeout)
	retry := backoff.Policy{First: 50 * time.Millisecond, Max: time.Second}

	for pause := retry.First; ; pause = retry.Next(pause) {
		err := do()
		if !errors.Is(err, ErrRefused) {
			l.admitted.Add(1)
			return err
		}

		gat.NoteProgress(ctx) // a refusal is a response
		now := l.admitted.Load()
		if (now != admitted || errors.Is(err, errSparePending)) && time.Since(began) < sessionQueueTimeout {
			admitted = now
			end = time.Now().Add(sessionRetryTimeout)
		}

		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done():
			end = time.Time{}
		case <-l.done:
			timer.Stop()
			return l.Gone()
		}
		timer.Stop()

		if time.Now().After(end) {
			open := len(l.semaphore)
			return Problem(gat.Transient, fmt.Sprintf("the server's MaxSessions may be %d; ask its administrator to raise that limit", open),
				fmt.Errorf("%w while %d are open", err, open))
		}
	}
}

var (
	_ gat.Login  = (*Login)(nil)
	_ gat.Runner = (*Login)(nil)
	_ gat.Files  = (*Login)(nil)
)
