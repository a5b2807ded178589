//go:build unix

package runner

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// Data from a channel is executed on the launcher's machine. A pilot that knows the key of another pilot's
// worker must not get a connection, and that worker's channel must continue to work.
func TestHostilePilotGetsNoChannel(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	s, err := Up(t.Context(), Config{SelfPilot: true, Sites: []*sites.Site{sites.LocalSite()}, Access: sites.Access{Backends: []gat.Backend{local.Backend{}}, Home: dir}, State: filepath.Join(dir, "state")})
	check(err)
	defer s.Down(true)
	want := workload.Job{App: "sh", Runtime: "command", Args: []string{"-c", "head -n 1 >&0"}, Workers: 1, Out: filepath.Join(dir, "out"), JobOptions: workload.JobOptions{Unlisted: true}, Channel: filepath.Join(dir, "channel")}
	program, err := system.ListenUnix(want.Channel)
	check(err)
	result := make(chan Result, 1)
	go func() {
		defer program.Close()
		result <- s.RunJob(t.Context(), want, Options{}, Stopper{})
	}()
	honest, err := program.Accept()
	if err != nil {
		t.Fatal(err, (<-result).Err)
	}
	defer honest.Close()
	var hello access.ChannelWorker
	check(wire.ReadValue(honest, access.MaxChannelFrame, &hello))
	go func() {
		for c, err := program.Accept(); err == nil; c, err = program.Accept() {
			io.WriteString(c, "a call")
			c.Close()
		}
	}()

	open := hostilePilot(t, s, wire.StreamChannel)
	id := s.jobs.all()[0].jobID
	attempt := uint32(hello.Attempt)
	for name, first := range map[string]any{
		"the worker's key": wire.Key{Job: id, Attempt: attempt},
		"its next attempt": wire.Key{Job: id, Attempt: attempt + 1},
		"no such rank":     wire.Key{Job: id, Rank: 1 << 30, Attempt: attempt},
		"no such job":      wire.Key{Attempt: attempt},
		"no key":           "pickle",
		"oversized frame":  make([]byte, 2*access.MaxChannelFrame),
	} {
		st := open()
		wire.WriteValue(st, first) // the launcher may close the stream before it has read everything
		if got, _ := io.ReadAll(st); len(got) > 0 {
			t.Errorf("%s: the hostile pilot received %q", name, got)
		}
		st.Close()
	}

	io.WriteString(honest, "back\n")
	if got, err := io.ReadAll(honest); string(got) != "back\n" {
		t.Errorf("the worker replied %q, %v; want an echo", got, err)
	}
	honest.Close()
	check((<-result).Err)
}

// A pilot that does not run the worker gets nothing of a piped input, and does not disturb it.
func TestHostilePilotGetsNoStdin(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Up(t.Context(), Config{SelfPilot: true, Sites: []*sites.Site{sites.LocalSite()}, Access: sites.Access{Backends: []gat.Backend{local.Backend{}}, Home: dir}, State: filepath.Join(dir, "state")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Down(true)

	pipe, writer := io.Pipe()
	go io.WriteString(writer, "private\n")
	printed := make(chan struct{})
	notePrinted := sync.OnceFunc(func() { close(printed) })
	opts := Options{Pipe: pipe, Events: func(e record.Event) {
		if _, ok := e.Data.(record.OutputWritten); ok {
			notePrinted()
		}
	}}
	result := make(chan Result, 1)
	go func() {
		job := workload.Job{App: "cat", Runtime: "command", Workers: 1, Out: filepath.Join(dir, "out")}
		result <- s.RunJob(t.Context(), job, opts, Stopper{})
	}()
	select {
	case <-printed:
	case r := <-result:
		t.Fatal("the job has ended before its input:", r.Err)
	}

	st := hostilePilot(t, s, wire.StreamStdin)()
	defer st.Close()
	wire.WriteValue(st, wire.StdinWanted{Key: wire.Key{Job: s.jobs.all()[0].jobID, Attempt: 1}})
	if n, _ := st.Read(make([]byte, 1)); n > 0 {
		t.Error("the hostile pilot has received the input")
	}
	writer.Close()
	if r := <-result; r.Exit != 0 {
		t.Errorf("the job has ended with status %d: %v", r.Exit, r.Err)
	}
}

// hostilePilot returns a function that opens a stream to a handler of s, as a pilot of the session that runs no worker.
func hostilePilot(t *testing.T, s *Runner, kind wire.StreamKind) (open func() *transport.Stream) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	authority, err := ca.NewAuthority(s.session.ID(), 0)
	check(err)
	node := func(role wire.Role) *transport.Endpoint {
		identity, err := authority.Identity(role, "local")
		check(err)
		e, err := transport.New(transport.Config{Identity: identity, Handlers: map[wire.StreamKind]transport.Handler{kind: s.streams()[kind]}})
		check(err)
		t.Cleanup(func() { e.Close() })
		go func() {
			for range e.Events() {
			}
		}()
		return e
	}
	launcher := node(wire.RoleLauncher)
	hostile := node(wire.RolePilot)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	t.Cleanup(func() { l.Close() })
	go launcher.Serve(ctx, l, transport.TCP)
	conn, err := net.Dial("tcp", l.Addr().String())
	check(err)
	_, err = hostile.Connect(ctx, conn, transport.TCP, transport.Options{})
	check(err)

	return func() *transport.Stream {
		st, err := hostile.OpenStream(ctx, launcher.ID(), kind)
		check(err)
		return st
	}
}
