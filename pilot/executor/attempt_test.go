//go:build linux

package executor

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

func TestExitOf(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		exit process.Exit
		want wire.Exit
	}{
		"success":             {process.Exit{}, wire.Exit{Reason: wire.ExitProgram}},
		"status":              {process.Exit{Code: 3}, wire.Exit{Reason: wire.ExitProgram, Code: 3}},
		"status 255":          {process.Exit{Code: 255}, wire.Exit{Reason: wire.ExitProgram, Code: 255}},
		"signal":              {process.Exit{Code: -1, Signal: syscall.SIGSEGV}, wire.Exit{Reason: wire.ExitProgram, Signal: 11}},
		"real-time":           {process.Exit{Code: -1, Signal: 64}, wire.Exit{Reason: wire.ExitProgram, Signal: 64}},
		"signal out of range": {process.Exit{Code: -1, Signal: 300}, wire.Exit{Reason: wire.ExitProgram}},
		"killed":              {process.Exit{Code: -1, Signal: syscall.SIGKILL, Killed: true}, wire.Exit{Reason: wire.ExitKilled, Code: -1, Signal: 9}},
		"exit 0 after kill":   {process.Exit{Code: 0, Killed: true}, wire.Exit{Reason: wire.ExitKilled}},
		"lost":                {process.Exit{Code: -1, Err: process.ErrLost}, wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(process.ErrLost)}},
		"lost and killed":     {process.Exit{Code: -1, Err: process.ErrLost, Killed: true}, wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(process.ErrLost)}},
	} {
		t.Run(name, func(t *testing.T) {
			if d := cmp.Diff(c.want, exitOf(c.exit)); d != "" {
				t.Errorf("exit of %+v (-want +got):\n%s", c.exit, d)
			}
		})
	}
}

const probe = 50 * time.Millisecond // probe interval for drain in these tests

// unreachable fails to open a stream, as if the primary were offline.
func unreachable(context.Context) (staging.Stream, error) {
	return nil, errors.New("the launcher is unreachable")
}

func startOutput(t *testing.T, memory int) (o *output, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Close() })
	o = &output{fd: 1, pipe: r, done: make(chan struct{})}
	o.spool = spool.New(wire.Output{FD: 1}, r, spool.Options{Memory: memory})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer close(o.done)
		o.spool.Run(ctx, unreachable)
	}()
	t.Cleanup(func() { cancel(); <-o.done })
	return o, w
}

// drain does not wait for ever if another process holds a worker's output pipe open.
func TestOutputHeldOpen(t *testing.T) {
	t.Parallel()
	o, w := startOutput(t, 0)
	w.WriteString("last words")
	if o.drain(t.Context(), probe) {
		t.Error("drain = true for a pipe that is held open")
	}
	if n, ended := o.spool.Size(); n != 10 || !ended {
		t.Errorf("%d bytes were read, ended %v; want 10 and the end", n, ended)
	}
}

// drain keeps waiting while the pipe has unread data because the launcher is unreachable.
func TestOutputNotRead(t *testing.T) {
	t.Parallel()
	o, w := startOutput(t, 4<<10)
	if _, err := w.Write(make([]byte, 12<<10)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), (maxHoldProbes+5)*probe)
	defer cancel()
	o.drain(ctx, probe)
	if ctx.Err() == nil {
		n, ended := o.spool.Size()
		t.Errorf("drain returned with %d of %d bytes read, ended %v", n, 12<<10, ended)
	}
}

func TestOutputEnds(t *testing.T) {
	t.Parallel()
	o, w := startOutput(t, 0)
	w.WriteString("all")
	w.Close()
	if !o.drain(t.Context(), probe) {
		t.Error("drain = false for a pipe that was closed")
	}
	if n, ended := o.spool.Size(); n != 3 || !ended {
		t.Errorf("%d bytes were read, ended %v; want 3 and the end", n, ended)
	}
}
