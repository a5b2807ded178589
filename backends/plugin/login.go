package plugin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

const (
	maxCalls     = 4096            // maximum number of unanswered requests
	exitTimeout  = 3 * time.Second // time for a program to exit after its input is closed
	drainTimeout = time.Second     // time to read the remaining output of a program that exited
	maxStderr    = 4 << 10         // bytes of standard error that are kept
)

// login is a running plugin program. It handles only jobs; runner and files add the other abilities.
type login struct {
	name    string
	timeout time.Duration // timeout for an answer
	host    gat.Login     // the local login that runs the program
	process gat.Process
	stderr  stderrTail

	greeted chan greeting // receives the program's first line
	lines   chan []byte   // lines to write to the program
	exited  chan struct{} // closed when the program ended
	status  int           // exit status; valid once exited is closed
	done    chan struct{}
	wg      sync.WaitGroup // counts the goroutines that monitor has started

	mu     sync.Mutex
	closed bool
	err    error // why the login ended
	lastID int64 // ID of the newest call
	calls  map[int64]*call
}

// call is a request that has no answer yet.
type call struct {
	id          int64
	op          gat.Op
	answers     chan answer
	opensStream bool // the call opens a stream, which must be closed
	abandoned   bool // the caller has stopped waiting
}

// start starts the program.
func (b Backend) start(ctx context.Context) (*login, error) {
	host, err := local.Backend{KillGroup: true}.Open(ctx, gat.Target{})
	if err != nil {
		return nil, err
	}
	// The program lives as long as the login, not as the call that makes it.
	p, err := host.(gat.Runner).Run(context.WithoutCancel(ctx), gat.Command{Argv: []string{b.Path}})
	if err != nil {
		host.Close()
		return nil, fmt.Errorf("start %s: %w", b.Path, err)
	}

	l := &login{
		name: filepath.Base(b.Path), timeout: b.Answer, host: host, process: p,
		greeted: make(chan greeting, 1), lines: make(chan []byte), exited: make(chan struct{}), done: make(chan struct{}),
		calls: make(map[int64]*call),
	}
	if l.timeout == 0 {
		l.timeout = defaultAnswerTimeout
	}
	go l.monitor()
	return l, nil
}

// monitor reads the program's output until the program exits or violates the protocol, and then stops the
// program.
func (l *login) monitor() {
	defer close(l.done)
	defer l.wg.Wait()
	defer l.host.Close() // also unblocks the other goroutines
	stop := make(chan struct{})
	defer close(stop)
	stderrDone := make(chan struct{})
	l.wg.Go(func() {
		_, _ = io.Copy(&l.stderr, l.process.Stderr())
		close(stderrDone)
	})
	l.wg.Go(func() {
		l.status, _ = l.process.Wait()
		close(l.exited)
		wait(stop, drainTimeout)
		l.process.Close() // its background processes may hold its output open
	})
	l.wg.Go(func() { l.write(stop) })

	greeted, err := l.read()
	// At the end of its input the program stops its commands and exits, unless it hangs.
	l.process.Stdin().Close()
	l.wg.Go(func() { _, _ = io.Copy(io.Discard, l.process.Stdout()) })
	ended := wait(l.exited, exitTimeout)
	wait(stderrDone, drainTimeout)
	if errors.Is(err, io.EOF) {
		err = errors.New("the plugin closed its standard output")
		if ended {
			err = fmt.Errorf("the plugin exited with status %d", l.status)
		}
		if greeted {
			err = shell.Problem(gat.Transient, "", err)
		}
	}
	l.fail(err)
}

// wait reports whether the channel is closed within limit.
func wait(ch <-chan struct{}, limit time.Duration) bool {
	select {
	case <-ch:
		return true
	case <-time.After(limit):
		return false
	}
}

// write sends lines to the program until stop is closed.
func (l *login) write(stop <-chan struct{}) {
	for {
		select {
		case line := <-l.lines:
			if _, err := l.process.Stdin().Write(line); err != nil {
				if !wait(l.exited, drainTimeout) {
					l.fail(errors.New("the plugin closed its standard input"))
				}
				return
			}
		case <-stop:
			return
		}
	}
}

// read handles the program's output lines, and returns the error that stopped it.
func (l *login) read() (greeted bool, err error) {
	in := bufio.NewReaderSize(l.process.Stdout(), 64<<10)
	for {
		line, err := readLine(in)
		if err != nil {
			return greeted, err
		}

		if !greeted {
			g, err := readGreeting(line)
			if err != nil {
				return false, err
			}
			greeted = true
			l.greeted <- g
			continue
		}

		a, err := readAnswer(line)
		if err == nil {
			err = l.deliver(a)
		}
		if err != nil {
			return true, err
		}
	}
}

// readLine reads a line of at most maxLine bytes. It discards a final line that has no newline.
func readLine(in *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case len(line) > maxLine:
			return nil, fmt.Errorf("the plugin wrote a line of more than %d bytes: %q", maxLine, truncate(string(line)))
		case errors.Is(err, bufio.ErrBufferFull): // read the rest of the line
		case err != nil:
			return nil, io.EOF
		default:
			return line, nil
		}
	}
}

// deliver delivers an answer to the call that is waiting for it.
func (l *login) deliver(a answer) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.calls[a.ID]
	if c == nil {
		return fmt.Errorf("the plugin answered request %d, which is not pending", a.ID)
	}
	if a.Ask == "" {
		delete(l.calls, a.ID)
	}

	if c.abandoned {
		if c.opensStream && a.Error == nil {
			l.wg.Go(func() { l.drop(c.id) })
		}
		return nil
	}

	select {
	case c.answers <- a:
		return nil
	default:
		return fmt.Errorf("the plugin sent a second prompt for request %d before the first was answered", a.ID)
	}
}

// fail records why the login ended, unless a reason is already known, and kills the program.
func (l *login) fail(err error) {
	l.mu.Lock()
	if !l.closed && l.err == nil {
		if tail := l.stderr.last(); tail != "" {
			err = fmt.Errorf("%w; its error output ends with: %s", err, tail)
		}
		l.err = fmt.Errorf("%s: %w", l.name, err)
	}
	l.mu.Unlock()
	l.process.Close()
}

// greeting waits for the program's first line.
func (l *login) greeting(ctx context.Context, limit time.Duration) (greeting, error) {
	expired := time.NewTimer(limit)
	defer expired.Stop()
	for {
		select {
		case g := <-l.greeted:
			return g, nil
		case <-expired.C:
			l.fail(fmt.Errorf("the plugin sent no greeting within %v", limit))
		case <-ctx.Done():
			return greeting{}, shell.Classified(gat.OpLogIn, "", context.Cause(ctx))
		case <-l.done:
			return greeting{}, l.endedError(gat.OpLogIn)
		}
	}
}

// begin registers a new call. The caller then passes it to exchange.
func (l *login) begin(ctx context.Context, op gat.Op) (*call, error) {
	if err := ctx.Err(); err != nil {
		return nil, shell.Classified(op, "", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, &gat.Error{Class: gat.Permanent, Op: op, Err: gat.ErrClosed}
	}
	if len(l.calls) == maxCalls {
		return nil, &gat.Error{Class: gat.Transient, Op: op, Err: fmt.Errorf("%s has %d unanswered requests", l.name, maxCalls)}
	}
	l.lastID++
	c := &call{id: l.lastID, op: op, answers: make(chan answer, 1)}
	l.calls[c.id] = c
	return c, nil
}

// exchange sends a request for c and waits for the program's response. If none arrives within limit, the
// login ends. A limit of 0 means no limit.
func (l *login) exchange(ctx context.Context, c *call, q request, limit time.Duration) (answer, error) {
	q.ID = c.id
	line, err := json.Marshal(q)
	if err != nil {
		return answer{}, &gat.Error{Class: gat.Invalid, Op: c.op, Err: err}
	}
	line = append(line, '\n')

	var expired <-chan time.Time
	if limit > 0 {
		t := time.NewTimer(limit)
		defer t.Stop()
		expired = t.C
	}

	lines := l.lines
	for {
		select {
		case lines <- line:
			lines = nil
		case a := <-c.answers:
			return l.result(c, a)
		case <-expired:
			l.fail(shell.Problem(gat.Transient, "", fmt.Errorf("the plugin did not answer %q within %v", q.Do, limit)))
		case <-l.done:
			return answer{}, l.endedError(c.op)
		case <-ctx.Done():
			l.mu.Lock()
			c.abandoned = true
			l.mu.Unlock()
			select {
			case a := <-c.answers: // the answer arrived together with the cancellation
				return l.result(c, a)
			default:
			}
			return answer{}, shell.Classified(c.op, "", context.Cause(ctx))
		}
	}
}

// result returns a, together with the error that it contains, if any.
func (l *login) result(c *call, a answer) (answer, error) {
	if a.Error == nil {
		return a, nil
	}
	return a, &gat.Error{Class: parseClass(a.Error.Class), Op: c.op, Err: errors.New(printable(a.Error.Text)), Hint: printable(a.Error.Hint)}
}

// call makes a request that has one answer.
func (l *login) call(ctx context.Context, op gat.Op, q request, limit time.Duration) (answer, error) {
	c, err := l.begin(ctx, op)
	if err != nil {
		return answer{}, err
	}
	return l.exchange(ctx, c, q, limit)
}

// endedError returns the error for an operation on a login that has ended.
func (l *login) endedError(op gat.Op) error {
	if err := l.Err(); err != nil {
		return shell.Classified(op, "", err)
	}
	return &gat.Error{Class: gat.Permanent, Op: op, Err: gat.ErrClosed}
}

func (l *login) Done() <-chan struct{} { return l.done }

func (l *login) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// Close closes the program's input, which tells it to exit, and kills it if it does not.
func (l *login) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.process.Stdin().Close()
	wait(l.exited, exitTimeout)
	l.process.Close()
	<-l.done
	return nil
}

// stderrTail retains the last maxStderr bytes of a program's standard error.
type stderrTail struct {
	mu   sync.Mutex
	text []byte
}

func (t *stderrTail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, b...)
	t.text = t.text[max(0, len(t.text)-maxStderr):]
	return len(b), nil
}

// last returns the last three non-blank lines, joined into one.
func (t *stderrTail) last() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	const most = 3
	var lines []string
	for line := range strings.Lines(string(t.text)) {
		line = strings.TrimSpace(line)
		if line != "" {
			lines = append(lines, shell.Printable(line))
		}
	}
	return strings.Join(lines[max(0, len(lines)-most):], "; ")
}
