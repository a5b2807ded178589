// Package access connects the user's machine to running workers, and workers to each other's
// command servers. It has two protocols.
//
// Requests open ports and shells. Each socket and each stream of kind [wire.StreamAccess] begins
// with one [Request] and its answer, and then carries the requested bytes. The node that answers
// decides who may ask; see [Op].
//
//	zorilla forward, shell ── socket ── launcher ── stream ──▶ pilot ── a port, or a command server
//	mpirun's agent ── socket ── pilot of worker 0 ── stream ──▶ pilot ── a command server
//	a worker ── localhost ── its pilot ── stream ──▶ launcher ── a port of --share ([ReversePorts])
//
// A shell, or a command of mpirun, then uses the protocol of package command. [ServerMain] is its server.
//
// A channel connects the standard input of a worker to a program on the user's machine, in both
// directions. The stream begins with the worker's key, and the launcher accepts it only from the
// pilot that runs that attempt. The program's connection begins with a [ChannelWorker]. A broken
// channel is not reconnected; both ends read EOF.
//
//	worker ── socket pair ── pilot ── stream ──▶ launcher ── Unix socket ──▶ the program
package access

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Op is the operation of a request.
type Op uint8

const (
	// A launcher may request Dial and Shell from a pilot.
	Dial  Op = iota + 1 // connect to a port of a worker
	Shell               // run a command in a worker's directory and environment

	// In a job whose command runs only in worker 0, such as mpirun, the pilot of worker 0 may request
	// Meet, Command and Release from the other pilots.
	Meet    // tell the worker its role on its host before the command starts; see package mpi
	Command // run a command in the worker
	Release // end the worker

	// A pilot that runs a job's workers may request DialLauncher, Listens and Await from the launcher, for
	// a port of the user's machine that the job shares (--share).
	DialLauncher // connect to the shared port on the user's machine
	Listens      // check whether a program on the user's machine listens on the shared port
	Await        // like Listens, but wait a while before answering no

	// A command on the user's machine may request Watch from the launcher.
	Watch // hold the connection open until the job ends

	// A launcher may request Check from a pilot.
	Check // only answer whether the task is running
)

// A Request is the first frame of a connection.
type Request struct {
	Op     Op
	Worker wire.Key // the target worker; a request to the launcher sets only Worker.Job
	Port   uint16
	Task   *Task `cbor:",omitempty"` // if set, the target is this task of the sweep Worker.Job, in whichever worker it runs
}

// A Task is an attempt of a task of a sweep.
type Task struct{ Index, Attempt uint32 }

// answer is the reply to a [Request]. The zero value grants the request.
type answer struct {
	Error string // the text of a refusal that has no code
	Code  refusalCode
}

// A refusalCode identifies a refusal that the caller must recognize, such as [ErrBusy]. It is zero for all
// other refusals.
type refusalCode uint8

const (
	codeBusy refusalCode = iota + 1
	codeNotStarted
	codeNoTask
)

// The errors of [Ask] that a caller can test for.
var (
	// ErrBusy is the launcher's answer when a job has reached its limit of connections.
	ErrBusy = errors.New("too many connections to shared ports")

	// ErrNotStarted is a pilot's answer for a worker whose files have not arrived yet.
	ErrNotStarted = errors.New("the worker has not started yet")

	// ErrNoTask is a pilot's answer for a task whose program has not started, or has ended.
	ErrNoTask = errors.New("the task is not running")
)

// A Refusal is the error that the other end has returned for a request.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// RequestTimeout is how long [Ask] waits for an answer. Handlers must answer sooner.
const RequestTimeout = time.Minute

// Ask sends a request and waits for the answer. After an error the connection is closed.
func Ask(ctx context.Context, c net.Conn, r Request) error {
	a, err := transport.Exchange[answer](ctx, c, wire.StreamAccess, &r)
	if err != nil {
		return err
	}
	if *a == (answer{}) {
		return nil
	}
	c.Close()
	switch a.Code {
	case codeBusy:
		return ErrBusy
	case codeNotStarted:
		return ErrNotStarted
	case codeNoTask:
		return ErrNoTask
	}
	return Refusal(wire.Text(a.Error))
}

// Read reads the request of a connection. After an error the connection is closed.
func Read(c net.Conn) (Request, error) {
	r, err := transport.ReadRequest[Request](context.Background(), c, wire.StreamAccess)
	if err != nil {
		return Request{}, err
	}
	return *r, nil
}

// Answer accepts a request if refusal is nil, and refuses it otherwise. It reports whether
// an acceptance was sent.
func Answer(c net.Conn, refusal error) bool {
	var a answer
	switch {
	case errors.Is(refusal, ErrBusy):
		a.Code = codeBusy
	case errors.Is(refusal, ErrNotStarted):
		a.Code = codeNotStarted
	case errors.Is(refusal, ErrNoTask):
		a.Code = codeNoTask
	case refusal != nil:
		a.Error = wire.Text(refusal.Error())
	}
	return transport.Reply(c, &a) && refusal == nil
}

// Relay answers the request on c with dialErr, the result of dialing the target. If the dial succeeded, it
// copies between c and to.
func Relay(ctx context.Context, c, to net.Conn, dialErr error) {
	Answer(c, dialErr)
	if dialErr == nil {
		Join(ctx, c, to)
	}
}

// Join copies between two connections until both directions have ended, and closes them. When one
// breaks, or the context ends, both are reset.
func Join(ctx context.Context, a, b net.Conn) {
	defer a.Close()
	defer b.Close()
	reset := func() { Reset(a); Reset(b) }
	defer context.AfterFunc(ctx, reset)()

	pass := func(to, from net.Conn) {
		source := &reader{from: from}
		if _, err := io.Copy(struct{ io.Writer }{to}, source); source.broken {
			reset()
		} else if err != nil {
			time.AfterFunc(lingerTimeout, reset)
		} else if half, ok := to.(interface{ CloseWrite() error }); ok {
			half.CloseWrite() //nolint:errcheck // the copy in the other direction sees the failure
		} else {
			to.Close()
		}
	}

	var wg sync.WaitGroup
	wg.Go(func() { pass(a, b) })
	pass(b, a)
	wg.Wait()
}

// A reader records whether a copy failed while reading.
type reader struct {
	from   io.Reader
	broken bool
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	r.broken = err != nil && err != io.EOF
	return n, err
}

// lingerTimeout is how long a connection is still read after a write to it has failed. A server may
// answer and close without reading the whole request.
const lingerTimeout = 5 * time.Second

// Reset closes a connection so that the other end sees an error, if the connection type supports that.
func Reset(c net.Conn) {
	switch c := c.(type) {
	case interface{ Reset() }:
		c.Reset()
	case *net.TCPConn:
		c.SetLinger(0) //nolint:errcheck // fails only if the connection is already closed
	}
	c.Close()
}

// Serve calls handle for each connection of l, until l is closed. At most limit handlers run concurrently;
// further connections wait in the listener's queue. Serve does not wait for the handlers to return.
func Serve(l net.Listener, limit int, handle func(net.Conn)) {
	semaphore := make(chan struct{}, limit)
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // the process has run out of file descriptors
			time.Sleep(100 * time.Millisecond) //nolint:forbidigo // no event reports that a descriptor is free again
			continue
		}
		semaphore <- struct{}{}
		go func() {
			defer func() { c.Close(); <-semaphore }()
			handle(c)
		}()
	}
}

// DialLocal connects to a port of this host, by IPv4 or IPv6.
func DialLocal(ctx context.Context, port uint16) (net.Conn, error) {
	d := net.Dialer{Timeout: RequestTimeout / 2}
	number := strconv.Itoa(int(port))
	c, err := d.DialContext(ctx, "tcp", "127.0.0.1:"+number)
	if err != nil {
		if c, err := d.DialContext(ctx, "tcp", "[::1]:"+number); err == nil {
			return c, nil
		}
	}
	return c, err
}
