package command

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A recording is a connection whose other end has sent some bytes and closed it. It discards writes.
type recording struct {
	net.Conn
	data io.Reader
}

func replay(data []byte) recording                { return recording{data: bytes.NewReader(data)} }
func (r recording) Read(p []byte) (int, error)    { return r.data.Read(p) }
func (recording) Write(p []byte) (int, error)     { return len(p), nil }
func (recording) SetReadDeadline(time.Time) error { return nil }

func encode(values ...any) []byte {
	var b bytes.Buffer
	for _, v := range values {
		if r, ok := v.(Request); ok {
			writeRequest(&b, r)
		} else {
			wire.WriteValue(&b, v)
		}
	}
	return b.Bytes()
}

func TestHostileServer(t *testing.T) {
	conns := []net.Conn{
		replay(encode(frame{Exit: &Exit{Signal: maxSignal + 1}})),
		replay(encode(frame{Stdout: make([]byte, 2*maxData)})),
	}
	for _, m := range hostile.Messages(t) {
		conns = append(conns, hostile.NewConn(m))
	}

	for i, conn := range conns {
		var out strings.Builder
		if _, err := (Client{Stdout: &out, Stderr: &out}).Run(conn, Request{}); !errors.Is(err, ErrBroken) || out.Len() > 0 {
			t.Errorf("server %d gives the output %q and the error %v, want ErrBroken", i, out.String(), err)
		}
	}
}

func TestHostileClient(t *testing.T) {
	if err := Serve(replay(encode(header{Size: math.MaxUint32})), nil); !errors.Is(err, wire.ErrInvalid) {
		t.Errorf("huge arguments: got %v, want %v", err, wire.ErrInvalid)
	}

	// The server drops a client that ignores the window, instead of buffering its input.
	flood := []any{Request{}}
	for range 2 * window {
		flood = append(flood, frame{Stdin: []byte("x")})
	}
	data := bytes.NewReader(encode(flood...))
	unread, stdin := io.Pipe()
	defer unread.Close()
	Serve(recording{data: data}, func(Request, io.Writer, io.Writer) (*Process, error) {
		return &Process{Stdin: stdin, Wait: awaitDisconnect}, nil
	})
	if data.Len() == 0 {
		t.Error("the server has read all input of a command that reads none")
	}
}

func awaitDisconnect(ctx context.Context) (Exit, error) {
	<-ctx.Done()
	return Exit{}, nil
}

// FuzzServe plays a client.
func FuzzServe(f *testing.F) {
	request := Request{Argv: []string{"a"}, Env: []string{"B=c"}, Dir: "/", Terminal: &TerminalSize{1, 2}}
	f.Add(encode(request, frame{Stdin: []byte("x")}, frame{Signal: 15}, frame{Resize: &TerminalSize{}}, frame{EOF: true}, frame{Stdin: []byte("y")}))
	f.Add(encode(Request{}, frame{Stdin: []byte("x")}, frame{Signal: 9}, frame{Resize: &TerminalSize{}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		Serve(replay(data), func(r Request, _, _ io.Writer) (*Process, error) {
			if len(r.Argv) == 0 {
				return nil, errors.New("no program")
			}
			signal := func(s syscall.Signal) {
				if s < 1 || s > maxSignal {
					t.Errorf("signal %d", s)
				}
			}
			return &Process{Stdin: discardingInput{}, Signal: signal, Wait: awaitDisconnect}, nil
		})
	})
}

// A discardingInput discards a command's input.
type discardingInput struct{ recording }

func (discardingInput) Close() error { return nil }

// FuzzClient plays a server, both directly and through [Relay].
func FuzzClient(f *testing.F) {
	exit := &Exit{Code: 1, Signal: 9, Usage: Usage{Memory: -1, CPU: math.MaxInt64}, Discarded: []byte("/a\x00")}
	f.Add(encode(frame{Started: true}, frame{Stdout: []byte("a")}, frame{Taken: true}, frame{Stderr: []byte("b")}, frame{Exit: exit}))
	f.Fuzz(func(t *testing.T, data []byte) {
		var relayed bytes.Buffer
		Relay(&relayed, replay(data))

		for _, data := range [][]byte{data, relayed.Bytes()} {
			starts := 0
			client := Client{Stdin: strings.NewReader("x"), Stdout: io.Discard, Stderr: io.Discard}
			client.Started = func() error {
				starts++
				return nil
			}
			e, _ := client.Run(replay(data), Request{})

			usageValid := e.Usage.Memory >= 0 && e.Usage.Memory <= wire.MaxBytes && e.Usage.CPU >= 0 && e.Usage.CPU <= maxCPU
			if starts > 1 || !usageValid || e.Status() > 255 || len(e.Discarded) > 2*maxData {
				t.Errorf("%d starts, and the exit %+v", starts, e)
			}
		}
	})
}
