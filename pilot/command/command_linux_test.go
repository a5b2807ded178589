package command_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// startChild is a [command.Starter] for a child of the test.
func startChild(r command.Request, stdout, stderr io.Writer) (*command.Process, error) {
	cmd := exec.Command(r.Argv[0], r.Argv[1:]...)
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	stdin, _ := cmd.StdinPipe()
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	wait := func(ctx context.Context) (command.Exit, error) {
		defer context.AfterFunc(ctx, func() { cmd.Process.Kill() })()
		cmd.Wait()
		return command.ExitOf(cmd.ProcessState.Sys().(syscall.WaitStatus)), nil
	}
	return &command.Process{Stdin: stdin, Signal: func(s syscall.Signal) { cmd.Process.Signal(s) }, Wait: wait}, nil
}

// dial returns a connection to a new server. The test's cleanup closes it, and waits for the server.
func dial(t *testing.T, start command.Starter) net.Conn {
	client, server := net.Pipe()
	served := make(chan struct{})
	go func() {
		defer close(served)
		defer server.Close()
		command.Serve(server, start)
	}()
	t.Cleanup(func() {
		client.Close()
		<-served
	})
	return client
}

func shell(script string) command.Request {
	return command.Request{Argv: []string{"sh", "-c", script}}
}

func TestRequestArrivesUnchanged(t *testing.T) {
	want := command.Request{
		Argv:          append(slices.Repeat([]string{strings.Repeat("\xff", 100_000)}, 18), "", "--"),
		Env:           []string{"A=\xfe\n", "B"},
		Dir:           "/\xfd",
		Umask:         disk.NewUmask(0o027),
		Terminal:      &command.TerminalSize{Rows: 1, Columns: 2},
		FindDiscarded: true,
	}
	wantExit := command.Exit{Code: 255, Usage: command.Usage{Memory: 1, OverMemory: true, CPU: 2}, Discarded: []byte("/\xfc\x00")}

	var got command.Request
	conn := dial(t, func(r command.Request, _, _ io.Writer) (*command.Process, error) {
		got = r
		return &command.Process{Wait: func(context.Context) (command.Exit, error) { return wantExit, nil }}, nil
	})
	exit, err := command.Client{}.Run(conn, want)
	if err != nil || !cmp.Equal(exit, wantExit) || !cmp.Equal(got, want) {
		t.Errorf("got %+v, %v; want %+v; the request is unchanged: %v", exit, err, wantExit, cmp.Equal(got, want))
	}
}

func TestStreams(t *testing.T) {
	input := make([]byte, 2<<20) // several windows
	rand.Read(input)
	var stdout, stderr bytes.Buffer
	client := command.Client{Stdin: bytes.NewReader(input), Stdout: &stdout, Stderr: &stderr}

	exit, err := client.Run(dial(t, startChild), shell(`cat; printf '\377' >&2; exit 3`))
	if exit.Status() != 3 || err != nil || !bytes.Equal(stdout.Bytes(), input) || stderr.String() != "\xff" {
		t.Errorf("got %+v, %v, %d of %d bytes, stderr %q; want status 3 and unchanged bytes", exit, err, stdout.Len(), len(input), &stderr)
	}
}

// A writerFunc calls a function for each write.
type writerFunc func()

func (f writerFunc) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

func TestSignals(t *testing.T) {
	for script, want := range map[string]command.Exit{
		`trap 'exit 143' TERM; echo; while :; do sleep 0.01; done`: {Code: 143},
		`echo; exec sleep 3600`: {Signal: uint8(syscall.SIGTERM)},
	} {
		signals := make(chan os.Signal, 1)
		client := command.Client{Stdout: writerFunc(func() { signals <- syscall.SIGTERM }), Stderr: io.Discard, Signals: signals}
		exit, err := client.Run(dial(t, startChild), shell(script))
		if err != nil || !cmp.Equal(exit, want) || exit.Status() != 143 {
			t.Errorf("%s: got %+v, %v; want %+v", script, exit, err, want)
		}
	}
}

// endless is an infinite input. It sends SIGKILL when it has filled the window.
type endless struct {
	bytes   int
	signals chan os.Signal
}

func (e *endless) Read(p []byte) (int, error) {
	if e.bytes == 512<<10 {
		e.signals <- syscall.SIGKILL
	}
	e.bytes += len(p)
	return len(p), nil
}

func TestSignalOvertakesInput(t *testing.T) {
	input := &endless{signals: make(chan os.Signal, 1)}
	exit, err := command.Client{Stdin: input, Signals: input.signals}.Run(dial(t, startChild), shell("exec sleep 3600"))
	if exit.Status() != 137 || err != nil {
		t.Errorf("got %+v, %v; want SIGKILL", exit, err)
	}
}

// The cleanup of dial returns only if the server has killed the command.
func TestClientDisconnects(t *testing.T) {
	conn := dial(t, startChild)
	if _, err := (command.Client{Started: conn.Close}).Run(conn, shell("exec sleep 3600")); !errors.Is(err, command.ErrBroken) {
		t.Errorf("got %v, want %v", err, command.ErrBroken)
	}
}

func TestStartFails(t *testing.T) {
	var stderr strings.Builder
	client := command.Client{Stdin: strings.NewReader("unread"), Stderr: &stderr, Started: func() error { return errors.New("started") }}
	exit, err := client.Run(dial(t, startChild), command.Request{Argv: []string{"/absent"}})
	if err != nil || exit.Code != command.ExitNotStarted || !strings.Contains(stderr.String(), "/absent") {
		t.Errorf("got %+v, %v, %q; want status %d and the program's name", exit, err, &stderr, command.ExitNotStarted)
	}
}
