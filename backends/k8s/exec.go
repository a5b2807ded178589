package k8s

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/coder/websocket"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
)

// execProtocol is the first version of the exec protocol that can close a command's input.
const execProtocol = "v5.channel.k8s.io"

// The first byte of each message of the exec protocol is the number of its stream.
const (
	streamStdin  = 0
	streamStdout = 1
	streamStderr = 2
	streamStatus = 3   // one JSON object, after the command has ended
	streamClose  = 255 // followed by the number of the stream that ends
)

const (
	dialTimeout = time.Minute
	maxWrite    = 32 << 10 // bytes of input in one message
	maxMessage  = 1 << 20  // bytes of a message from the server
)

// Inside runs a command in a job's container. The command line becomes part of a URL, so it must not
// contain secrets. Closing the process does not kill the command, because the API has no way to do that.
func (l *login) Inside(ctx context.Context, id gat.JobID, node int, c gat.Command) (gat.Process, error) {
	if c.Input != "" || node != 0 {
		return nil, &gat.Error{Class: gat.Invalid, Err: errors.New("a job on Kubernetes has one node, and no login host with input files")}
	}

	name, err := l.runningPod(ctx, id)
	if err != nil {
		return nil, err
	}

	argv := c.Argv
	if len(c.Env) > 0 {
		argv = slices.Concat([]string{"env", "--"}, c.Env, argv)
	}
	if c.Dir != "" {
		argv = slices.Concat([]string{"/bin/sh", "-c", `cd -- "$0" && exec "$@"`, c.Dir}, argv)
	}

	query := url.Values{"container": {containerName}, "command": argv, "stdin": {"1"}, "stdout": {"1"}, "stderr": {"1"}}
	conn, err := l.dialExec(ctx, l.path("pods")+"/"+url.PathEscape(name)+"/exec?"+query.Encode())
	if err != nil {
		return nil, err
	}
	return newProcess(ctx, l.life, conn), nil
}

// runningPod returns the name of a job's pod. The error has class NotFound unless the job is running.
func (l *login) runningPod(ctx context.Context, id gat.JobID) (string, error) {
	if groupOfID(id) != "" {
		pods, err := list[pod](ctx, l, "pods", url.Values{"labelSelector": {jobLabel + "=" + string(id)}})
		if err != nil {
			return "", err
		}
		for _, p := range pods {
			if p.container().State.Running != nil {
				return p.Metadata.Name, nil
			}
		}
	}
	return "", &gat.Error{Class: gat.NotFound, Err: fmt.Errorf("job %s has no running pod", id)}
}

func (l *login) dialExec(ctx context.Context, path string) (*websocket.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	options := &websocket.DialOptions{HTTPClient: l.client.HTTP(), HTTPHeader: make(http.Header), Subprotocols: []string{execProtocol}}
	if _, err := l.credentials.authorize(ctx, options.HTTPHeader, nil); err != nil {
		return nil, err
	}
	conn, response, err := websocket.Dial(ctx, l.server+path, options) //nolint:bodyclose // Dial closes the body
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // omit the URL, which contains the whole command
	}

	switch {
	case err == nil && conn.Subprotocol() == execProtocol:
		conn.SetReadLimit(maxMessage)
		return conn, nil
	case err == nil:
		_ = conn.CloseNow()
		return nil, &gat.Error{Class: gat.Permanent, Err: errors.New("the API server does not support " + execProtocol), Hint: "use Kubernetes 1.30 or later"}
	case response != nil && response.StatusCode >= http.StatusMultipleChoices:
		body, _ := io.ReadAll(response.Body) // Dial has buffered the beginning of the body
		return nil, responseError(&rest.Response{Status: response.StatusCode, Body: body})
	}
	return nil, &gat.Error{Class: gat.Transient, Err: err}
}

// A process is a command in a container.
type process struct {
	stdin          input
	stdout, stderr *io.PipeReader
	cancel         context.CancelFunc

	done   chan struct{} // closed when status and err are set
	status int
	err    error
}

// newProcess returns the process behind a connection. It is closed when either context ends.
func newProcess(ctx, life context.Context, conn *websocket.Conn) *process {
	ctx, cancel := context.WithCancel(ctx)
	p := &process{stdin: input{conn}, cancel: cancel, done: make(chan struct{})}
	var stdout, stderr *io.PipeWriter
	p.stdout, stdout = io.Pipe()
	p.stderr, stderr = io.Pipe()
	stop := context.AfterFunc(life, cancel)
	context.AfterFunc(ctx, func() {
		stop()
		stdout.Close()
		stderr.Close()
		_ = conn.CloseNow()
	})
	go func() { // ends with the connection
		p.status, p.err = receive(ctx, conn, stdout, stderr)
		close(p.done)
		cancel()
	}()
	return p
}

// receive copies a command's output until the server sends the exit status.
func receive(ctx context.Context, conn *websocket.Conn, stdout, stderr io.Writer) (int, error) {
	for {
		_, m, err := conn.Read(ctx)
		switch {
		case err != nil:
			return -1, &gat.Error{Class: gat.Transient, Err: fmt.Errorf("the connection to the pod broke: %w", err)}
		case len(m) < 2: // the message has no data
		case m[0] == streamStdout:
			_, _ = stdout.Write(m[1:]) // fails only after Close, and then the next Read fails too
		case m[0] == streamStderr:
			_, _ = stderr.Write(m[1:])
		case m[0] == streamStatus:
			return exitStatus(m[1:])
		}
	}
}

func exitStatus(data []byte) (int, error) {
	var s struct {
		Status, Message string
		Details         struct{ Causes []condition }
	}
	if json.Unmarshal(data, &s) == nil && s.Status == "Success" {
		return 0, nil
	}
	for _, cause := range s.Details.Causes {
		if status, err := strconv.ParseUint(cause.Message, 10, 8); err == nil && cause.Reason == "ExitCode" {
			return int(status), nil
		}
	}
	return -1, &gat.Error{Class: gat.Permanent, Err: errors.New(joinReason("cannot run the command in the pod", rest.Text(s.Message)))}
}

func (p *process) Stdin() io.WriteCloser { return p.stdin }
func (p *process) Stdout() io.Reader     { return p.stdout }
func (p *process) Stderr() io.Reader     { return p.stderr }

func (p *process) Wait() (int, error) {
	<-p.done
	return p.status, p.err
}

func (p *process) Close() error {
	p.cancel()
	<-p.done
	return nil
}

// input is the standard input of a command. Closing the connection ends a blocked write.
type input struct{ conn *websocket.Conn }

func (in input) Write(data []byte) (n int, err error) {
	for part := range slices.Chunk(data, maxWrite) {
		if err := in.conn.Write(context.Background(), websocket.MessageBinary, append([]byte{streamStdin}, part...)); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

func (in input) Close() error {
	return in.conn.Write(context.Background(), websocket.MessageBinary, []byte{streamClose, streamStdin})
}
