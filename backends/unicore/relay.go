package unicore

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"crypto/tls"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// relayProgram is the program of a relay. It is in Python, which UNICORE itself needs on a login node.
//
//go:embed relay.py
var relayProgram string

const (
	relayName         = "gat-shell"      // tag of every relay's job, and the start of its name
	relayStartTimeout = 2 * time.Minute  // time for a relay's job to start
	heartbeatEvery    = 10 * time.Second // as HEARTBEAT in relay.py
	silenceTimeout    = time.Minute      // as SILENCE in relay.py
	maxResponse       = 64 << 10         // bytes in the response to a request for forwarding
)

// A relay is a job on the site's login node that runs commands. It listens on a loopback port, which the
// server forwards. Other users of the node can connect to that port, so both sides of a connection identify
// themselves with a secret.
//
// Each command has its own connection. One more connection carries only heartbeats, and the relay exits when
// that one ends or falls silent.
type relay struct {
	name         string // unique name of the job
	job          gat.JobID
	port         uint64
	clientSecret string
	serverSecret string
	control      *stream // the connection for heartbeats
}

// A line is a [shell.Line] to the login node. It starts its relay when the first command is run.
type line struct {
	login  *login
	dial   gat.DialFunc
	ledger gat.ShellLedger // may be nil

	life context.Context // ends with the line
	cut  context.CancelCauseFunc

	starting chan struct{} // a lock for starting the relay; guards refusal
	refusal  error         // why the site allows no relay
	relay    atomic.Pointer[relay]
}

func newLine(l *login, t gat.Target) *line {
	n := &line{login: l, dial: t.Dial, ledger: t.Shells, starting: make(chan struct{}, 1)}
	if n.dial == nil {
		n.dial = new(net.Dialer).DialContext
	}
	n.life, n.cut = context.WithCancelCause(context.Background())
	return n
}

// Wait implements [shell.Line]. It exchanges heartbeats with the relay, once there is one.
func (ln *line) Wait() error {
	for backoff.Sleep(ln.life, heartbeatEvery) {
		if r := ln.relay.Load(); r != nil {
			if err := r.control.send(frameHeartbeat, nil); err != nil {
				ln.cut(err)
			}
		}
	}
	return context.Cause(ln.life)
}

// Cut implements [shell.Line].
func (ln *line) Cut() { ln.cut(net.ErrClosed) }

// Open implements [shell.Line]. If the site allows no relay, the error matches [gat.ErrForwarding].
func (ln *line) Open(ctx context.Context) (shell.Session, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ln.life, cancel)()
	r, err := ln.running(ctx)
	var s *stream
	if err == nil {
		s, err = ln.connect(ctx, r)
	}
	if e, ok := errors.AsType[*gat.Error](err); ok {
		return nil, shell.Problem(e.Class, e.Hint, e.Err)
	} else if err != nil {
		return nil, shell.Problem(gat.Transient, "", err)
	}
	return newSession(s), nil
}

// running returns the line's relay, and starts it if necessary.
func (ln *line) running(ctx context.Context) (*relay, error) {
	select {
	case ln.starting <- struct{}{}:
		defer func() { <-ln.starting }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	if r := ln.relay.Load(); r != nil || ln.refusal != nil {
		return r, ln.refusal
	}
	r, err := ln.start(ctx)
	if errors.Is(err, gat.ErrForwarding) {
		ln.refusal = err
	}
	if err != nil {
		return nil, err
	}

	ln.relay.Store(r)
	go func() { // exits when the line is cut, which closes the stream
		ln.cut(r.control.discardHeartbeats())
	}()
	return r, nil
}

// refused returns the error for a site that allows no relay.
func refused(format string, args ...any) error {
	return &gat.Error{Class: gat.Permanent, Err: refusal(fmt.Sprintf(format, args...)), Hint: "to use a public hub instead, add --set SITE.hub=public"}
}

// A refusal is the reason why a site allows no relay. It matches [gat.ErrForwarding].
type refusal string

func (r refusal) Error() string        { return string(r) }
func (r refusal) Is(target error) bool { return target == gat.ErrForwarding }

// start starts a relay and opens its connection for heartbeats.
func (ln *line) start(ctx context.Context) (_ *relay, err error) {
	l := ln.login
	r := &relay{name: relayName + "-" + rand.Text()[:10], clientSecret: rand.Text(), serverSecret: rand.Text()}

	if ln.ledger != nil {
		if err := ln.ledger.Declare(r.name); err != nil {
			return nil, err
		}
	}

	script := fmt.Sprintf("rm -f %s\nexec python3 -I - <<'END'\nCLIENT, SERVER = b%q, b%q\n%sEND\n", scriptName, r.clientSecret, r.serverSecret, relayProgram)
	d := newDescription(r.name)
	d.Type = "on_login_node"
	d.Tags = append(d.Tags, relayName)

	var files string
	r.job, files, err = l.launch(ctx, d, func(gat.JobID) string { return script })
	if e, ok := errors.AsType[*gat.Error](err); ok && (e.Class == gat.Permanent || e.Class == gat.Invalid) {
		return nil, refused("cannot start a job on the login node: %v", e.Err)
	} else if err != nil {
		return nil, err
	}
	if ln.ledger != nil {
		ln.ledger.Confirm(r.name, r.job)
	}

	defer func() {
		if err != nil {
			_ = ln.discard(ctx, r) // if this fails, the relay exits by itself
		}
	}()

	if r.port, err = ln.awaitPort(ctx, r.job, files); err != nil {
		return nil, err
	}
	if r.control, err = ln.connect(ctx, r); err != nil {
		return nil, err
	}
	return r, r.control.send(frameHeartbeat, nil)
}

// discard deletes the job of a relay, even if ctx has ended.
func (ln *line) discard(ctx context.Context, r *relay) error {
	err := ln.login.discard(ctx, r.job)
	if err == nil && ln.ledger != nil {
		ln.ledger.Remove(r.name)
	}
	return err
}

// awaitPort waits until a relay has written the number of its port to a file.
func (ln *line) awaitPort(ctx context.Context, id gat.JobID, files string) (uint64, error) {
	l := ln.login
	end := time.Now().Add(relayStartTimeout)
	read := rest.Request{Method: http.MethodGet, URL: files + "port", Header: http.Header{"Accept": {"application/octet-stream"}}, Retry: true}
	for wait := startBackoff.First; backoff.Sleep(ctx, wait); wait = startBackoff.Next(wait) {
		var p properties
		if err := l.get(ctx, jobPath(id), &p); err != nil {
			return 0, err
		}
		switch st := p.status(id); {
		case st.Exit == exitNotFound:
			return 0, refused("the login node has no python3")
		case st.State.Final():
			return 0, refused("the job on the login node ended: %s", reason(p.StatusMessage))
		case time.Now().After(end):
			return 0, refused("the job on the login node did not start within %v", relayStartTimeout)
		case !p.submitted():
			continue
		}

		if response, err := l.do(ctx, read); err == nil {
			port, err := strconv.ParseUint(string(response.Body), 10, 16)
			if err != nil {
				return 0, refused("the job on the login node reported the invalid port %.20q", response.Body)
			}
			return port, nil
		}
	}
	return 0, context.Cause(ctx)
}

// exitNotFound is the exit status of a shell that cannot find a command.
const exitNotFound = 127

// connect opens an authenticated connection to a relay. The connection is closed when the line is cut.
func (ln *line) connect(ctx context.Context, r *relay) (_ *stream, err error) {
	ctx, cancel := context.WithTimeout(ctx, silenceTimeout)
	defer cancel()

	conn, err := ln.dial(ctx, "tcp", ln.login.endpoint.address)
	if err != nil {
		return nil, err
	}

	config := ln.login.credential.tls.Clone()
	config.ServerName, _, _ = net.SplitHostPort(ln.login.endpoint.address)
	s := newStream(ln.life, tls.Client(conn, config))
	defer context.AfterFunc(ctx, s.close)()
	defer func() {
		if err != nil {
			s.close()
		}
	}()

	if err := ln.forward(ctx, s, r); err != nil {
		return nil, err
	}
	if err := s.send(frameSecret, []byte(r.clientSecret)); err != nil {
		return nil, err
	}

	_, secret, err := s.receive()
	if err == nil && subtle.ConstantTimeCompare(secret, []byte(r.serverSecret)) != 1 {
		err = refused("another program answers on port %d of the login node", r.port)
	}
	return s, err
}

// forward asks the server to connect a new stream to a relay's port. It does not use [http.Client], which
// cannot write to the connection afterwards because the response lacks the header "Connection: Upgrade".
func (ln *line) forward(ctx context.Context, s *stream, r *relay) error {
	l := ln.login
	url := fmt.Sprintf("%s%s/forward-port?host=127.0.0.1&port=%d", l.endpoint.base, jobPath(r.job), r.port)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}

	if request.Header, err = l.header(); err != nil {
		return err
	}
	request.Header.Set("Connection", "Upgrade")
	request.Header.Set("Upgrade", "UNICORE-Socket-Forwarding")

	if err := request.Write(s.conn); err != nil {
		return err
	}

	// The relay sends nothing before it has received the secret, so this reader buffers none of its data.
	response, err := http.ReadResponse(bufio.NewReader(io.LimitReader(s.conn, maxResponse)), request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusSwitchingProtocols {
		return nil
	}

	body, _ := io.ReadAll(response.Body) // the status alone is enough for an error
	answer := &rest.Response{Status: response.StatusCode, Body: body}
	failure, ok := errors.AsType[*gat.Error](answer.Err(reason(errorMessage(answer))))
	switch {
	case !ok:
		return refused("the server ignored the request to forward a port")
	case failure.Class == gat.Transient:
		return failure
	}
	return refused("the server does not forward ports: %v", failure.Err)
}

// remove deletes the job of the line's relay, and those of the user's other relays that have exited. The
// latter remain after a program was killed. The line must have been cut.
func (ln *line) remove() error {
	ctx, cancel := context.WithTimeout(context.Background(), discardTimeout)
	defer cancel()
	ln.starting <- struct{}{} // wait for a start that the cut has interrupted
	defer func() { <-ln.starting }()
	r := ln.relay.Swap(nil)
	if r == nil {
		return nil
	}
	if err := ln.discard(ctx, r); err != nil {
		return err
	}
	_, err := ln.login.Find(ctx, relayName, time.Time{})
	return err
}

var _ shell.Line = (*line)(nil)
