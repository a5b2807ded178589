package openssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// A line is an SSH connection that an ssh process, the master, shares through its control socket.
type line struct {
	path  string // path of the ssh ControlMaster's socket
	port  string // the server's port
	watch *mux   // idle control connection that ends with the master
	own   *master
	ctx   context.Context // cancelled when Cut closes the connection
	cut   context.CancelFunc
	once  sync.Once

	spares *shell.Spares[*line]

	mu     sync.Mutex
	closed bool
	wg     sync.WaitGroup // counts the additional connections that newSpare has made
}

// newLine returns a connection that uses the ssh ControlMaster whose socket is at path. The function
// connect makes additional connections when the server refuses more sessions; it is nil if none may be
// made.
func newLine(path string, watch *mux, own *master, maxSpares int, connect func(context.Context) (*line, error)) *line {
	n := &line{path: path, watch: watch, own: own}
	n.ctx, n.cut = context.WithCancel(context.Background())
	var spare func(context.Context) (*line, error)
	if connect != nil {
		spare = func(ctx context.Context) (*line, error) { return n.newSpare(ctx, connect) }
	}
	n.spares = shell.NewSpares(maxSpares, spare, (*line).Cut)
	return n
}

// newSpare makes an additional connection to the same host, which is closed when l is closed.
func (l *line) newSpare(ctx context.Context, connect func(context.Context) (*line, error)) (*line, error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, shell.ErrBroken
	}
	l.wg.Add(1)
	l.mu.Unlock()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	more, err := connect(ctx)
	if err != nil {
		l.wg.Done()
		return nil, err
	}

	go func() { // exits when the spare connection is closed; line.Wait waits for it
		defer l.wg.Done()
		_ = more.Wait()
	}()
	return more, nil
}

// Wait implements [shell.Line]. It waits on an idle control connection, which the master holds open for as
// long as it lives. That connection also prevents the user's own master from exiting because it is unused.
func (l *line) Wait() error {
	_, _ = io.Copy(io.Discard, l.watch.conn)
	l.Cut()
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.wg.Wait()
	if l.own == nil {
		return errors.New("your ControlMaster connection was closed")
	}
	l.own.end()
	return l.own.exitError()
}

// Cut implements [shell.Line].
func (l *line) Cut() {
	l.once.Do(func() {
		l.cut()
		l.spares.Close()
		l.watch.conn.Close()
		if l.own != nil {
			l.own.stop()
		}
	})
}

// Open implements [shell.Line].
func (l *line) Open(ctx context.Context) (shell.Session, error) {
	m, err := l.dial(ctx)
	if err != nil {
		return nil, err
	}
	return &session{ctx: ctx, line: l, mux: m, done: make(chan struct{})}, nil
}

// dial opens another control connection to the ssh ControlMaster. If the master refuses, the SSH
// connection is unusable and dial closes it.
func (l *line) dial(ctx context.Context) (*mux, error) {
	m, err := dialMux(ctx, l.path)
	if err == nil && l.own != nil {
		// Check after connecting. A directory that is still ours now was also ours then.
		if err = l.own.dir.check(); err != nil {
			m.conn.Close()
		}
	}
	if err == nil {
		return m, nil
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	l.Cut()
	return nil, fmt.Errorf("%w: %w", shell.ErrBroken, err)
}

// A session is one control connection to the master, and the pipes that carry the command's streams.
type session struct {
	ctx  context.Context // context of the Open call; the session outlives it
	line *line
	done chan struct{} // closed when the session has ended or has failed to start

	finished sync.Once

	streams

	mu     sync.Mutex
	mux    *mux
	begun  bool
	closed bool
	status int
	exited bool
}

// Exec implements [shell.Session].
func (s *session) Exec(command string, _ bool) error { return s.begin(command, 0) }

// Subsystem implements [shell.Session].
func (s *session) Subsystem(name string) error { return s.begin(name, 1) }

func (s *session) begin(command string, subsystem uint32) error {
	m := s.mux
	err := s.request(m, command, subsystem)
	if err == nil {
		s.line.spares.Served()
	} else if errors.Is(err, shell.ErrRefused) {
		err = s.line.spares.Use(s.ctx, err, func(spare *line) error {
			if m, err = spare.dial(s.ctx); err != nil {
				return err
			}
			return s.request(m, command, subsystem)
		})
	} else if errors.Is(err, shell.ErrBroken) {
		s.line.Cut() // close the connection explicitly, because the ssh ControlMaster may still be running
	}

	if err != nil {
		s.abandon()
		return err
	}
	go s.readStatus(m) // exits when the control connection is closed
	return nil
}

// request asks the ssh ControlMaster at m to start a session that runs command.
func (s *session) request(m *mux, command string, subsystem uint32) error {
	theirs, err := s.pipes(m)
	if err != nil {
		return err
	}

	const noEscape = 0xffffffff
	var none uint32 // no terminal, X11 forwarding or agent forwarding
	err = m.send(muxNewSession, uint32(0), "", none, none, none, subsystem, uint32(noEscape), "", command)
	if err == nil {
		err = m.pass(theirs...)
	}
	closeAll(theirs)
	if err == nil {
		err = m.opened()
	}

	if err == nil {
		return nil
	}

	m.conn.Close()
	r, ok := errors.AsType[*refusal](err)
	switch {
	case s.isClosed():
		return net.ErrClosed // closed locally, so the master is not at fault
	case !ok:
		return fmt.Errorf("%w: %w", shell.ErrBroken, err)
	case r.denied:
		return shell.Problem(gat.Denied, "confirm the request in ssh's dialog, or remove `ControlMaster ask` from ~/.ssh/config", fmt.Errorf("your ControlMaster denied the use of its connection: %w", r))
	}
	return fmt.Errorf("%w: %w", shell.ErrRefused, r)
}

// pipes creates the session's pipes for the control connection m, replacing any earlier ones. It returns
// the master's ends.
func (s *session) pipes(m *mux) (theirs []*os.File, err error) {
	ours, theirs, err := newStreams()
	if err != nil {
		m.conn.Close()
		return nil, fmt.Errorf("open a session: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		ours.close()
		closeAll(theirs)
		m.conn.Close()
		return nil, net.ErrClosed
	}
	if s.begun {
		s.streams.close()
	}
	s.streams = ours
	s.mux = m
	s.begun = true
	return theirs, nil
}

func (s *session) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// abandon closes a session that failed to start.
func (s *session) abandon() {
	s.Close()
	s.finish()
}

// finish marks the session as ended.
func (s *session) finish() { s.finished.Do(func() { close(s.done) }) }

// readStatus reads the master's messages until the control connection ends, and records the command's exit
// status.
func (s *session) readStatus(m *mux) {
	defer s.finish()
	defer m.conn.Close()
	for {
		kind, body, err := m.receive()
		if err != nil {
			return
		}
		if kind == muxExit {
			body.number() // skip the session ID
			s.mu.Lock()
			s.status = int(body.number())
			s.exited = true
			s.mu.Unlock()
		}
	}
}

// Wait implements [shell.Session].
func (s *session) Wait() { <-s.done }

// Status implements [shell.Session].
func (s *session) Status() (int, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status, s.exited
}

// Why implements [shell.Session].
func (s *session) Why() error { return nil }

// Kill implements [shell.Session]. It returns false, because masters do not forward signals.
func (s *session) Kill() bool { return false }

// Close implements [shell.Session]. It closes the control connection, which makes the master close its
// side.
func (s *session) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	s.mux.conn.Close()
	if s.begun {
		s.streams.close()
	} else {
		s.finish()
	}
	return nil
}
