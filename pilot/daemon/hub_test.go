//go:build linux

package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// hub starts and admits a hub, and returns its process and node ID.
func (w *world) hub() (*pilotProcess, wire.NodeID) {
	w.t.Helper()
	b := w.boot(wire.RoleHub)
	b.Socket = "hub.sock"
	if w.configureHub != nil {
		w.configureHub(&b)
	}
	p := w.start(b)
	conn := p.dial(filepath.Join(w.base, sessiondir.Name(session), b.Socket))
	peer, err := w.ep.Connect(w.t.Context(), conn, transport.Local, transport.Options{Admit: true})
	if err != nil || peer.Role != wire.RoleHub {
		w.t.Fatalf("connected to %+v, %v", peer, err)
	}
	return p, peer.ID
}

// ask opens a stream, sends m and reads the reply.
func ask(ctx context.Context, ep *transport.Endpoint, to wire.NodeID, kind wire.StreamKind, m wire.Message) (*transport.Stream, wire.Message, error) {
	s, err := ep.OpenStream(ctx, to, kind)
	if err != nil {
		return nil, nil, err
	}
	s.SetDeadline(time.Now().Add(testTimeout))
	if err := wire.WriteFrame(s, m); err != nil {
		return s, nil, err
	}
	answer, err := wire.ReadFrame(s, 0)
	return s, answer, err
}

func (w *world) listen(hub wire.NodeID, host string) *wire.Listening {
	w.t.Helper()
	s, m, err := ask(w.t.Context(), w.ep, hub, wire.StreamListen, &wire.Listen{Host: host})
	if err != nil {
		w.t.Fatal(err)
	}
	s.Close()
	return m.(*wire.Listening)
}

// A pilot joins through a hub and runs a job. The hub refuses requests of a pilot that only a launcher may
// make.
func TestHub(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, hub := w.hub()
	listening := w.listen(hub, "127.0.0.1")
	if listening.Error != "" || !strings.HasPrefix(listening.Address, "127.0.0.1:") {
		t.Fatalf("reply to Listen = %+v", listening)
	}
	token := wire.Token{Name: "pilots", Secret: []byte("0123456789abcdef"), Role: wire.RolePilot, Joins: 2, TTL: time.Hour}
	w.call(func(now mono.Instant, n *core.Node) error { n.Admit(now, "site", []wire.Token{token}); return nil })

	b := w.boot(wire.RolePilot)
	b.Hubs = []string{"tcp:127.0.0.1:1", "tcp:" + listening.Address}
	b.Token = token.Name
	b.Secret = fmt.Sprintf("%x", token.Secret)
	pilot := w.start(b)
	w.submit(1, "echo through the hub")
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	if got := w.read("worker-0/stdout"); got != "through the hub\n" {
		t.Errorf("the worker printed %q", got)
	}
	if stderr := pilot.waitExit(testTimeout); pilot.err != nil {
		t.Errorf("the pilot ended with %v: %s", pilot.err, stderr)
	}

	log, err := transport.Call[[]byte](t.Context(), w.ep, hub, wire.StreamLog, struct{}{})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(*log), listening.Address) {
		t.Errorf("the hub's log is %q", *log)
	}

	// Join as a second pilot, in this process.
	conn, err := net.Dial("tcp", listening.Address)
	if err != nil {
		t.Fatal(err)
	}
	id, _, err := transport.Join(t.Context(), conn, transport.TCP,
		ca.JoinRequest{Pin: w.authority.Pin(), Token: token.Name, Secret: token.Secret})
	if err != nil {
		t.Fatal(err)
	}
	other, err := transport.New(transport.Config{Identity: id})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if conn, err = net.Dial("tcp", listening.Address); err != nil {
		t.Fatal(err)
	}
	if _, err := other.Connect(t.Context(), conn, transport.TCP, transport.Options{}); err != nil {
		t.Fatal(err)
	}
	for kind, m := range map[wire.StreamKind]wire.Message{
		wire.StreamDial:   &wire.Dial{Address: listening.Address},
		wire.StreamListen: &wire.Listen{Host: "127.0.0.1"},
		wire.StreamLog:    &wire.Listen{Host: "127.0.0.1"},
	} {
		if _, answer, err := ask(t.Context(), other, hub, kind, m); err == nil {
			t.Errorf("a pilot was answered %+v on a stream of kind %d", answer, kind)
		}
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	other.Close()
	w.checkCleanExit(p)
}

// A hub listens on the address of one interface, reuses its listeners, and rejects all other addresses.
func TestHubListens(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, hub := w.hub()
	first := w.listen(hub, "127.0.0.1")
	if again := w.listen(hub, "127.0.0.1"); *again != *first {
		t.Errorf("second Listen = %+v, want %+v", again, first)
	}
	if again := w.listen(hub, first.Address); *again != *first {
		t.Errorf("Listen on %s = %+v, want the same address", first.Address, again)
	}
	for host, want := range map[string]string{
		"0.0.0.0":          "0.0.0.0",
		"::":               "::",
		"0.0.0.0:80":       "0.0.0.0",
		"::ffff:0.0.0.0":   "0.0.0.0",
		"224.0.0.1":        "224.0.0.1",
		"localhost":        "unable to parse",
		"192.0.2.1":        "cannot assign",
		"127.0.0.1:100000": "ParseAddr",
	} {
		if got := w.listen(hub, host); got.Address != "" || !strings.Contains(got.Error, want) {
			t.Errorf("listen on %q: got %+v, want an error that contains %q", host, got, want)
		}
	}
	const maxListeners = 8
	for i := 2; i <= maxListeners; i++ {
		if got := w.listen(hub, fmt.Sprintf("127.0.0.%d", i)); got.Error != "" {
			t.Errorf("listener %d: %+v", i, got)
		}
	}
	if got := w.listen(hub, "127.0.0.99"); !strings.Contains(got.Error, fmt.Sprint(maxListeners)) {
		t.Errorf("one listener too many: %+v", got)
	}
	p.cmd.Process.Signal(syscall.SIGTERM)
	w.checkCleanExit(p)
	if conn, err := net.Dial("tcp", first.Address); err == nil {
		conn.Close()
		t.Error("the port is still open after the hub has exited")
	}
}

// A hub listens for a hole punch only where a pilot may do the same.
func TestHubListensForPunch(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		besidePilots bool
		policy       string
		wait         time.Duration
		want         wire.Path
	}{
		"head node":         {false, "", time.Second / 2, wire.PathRouted},
		"SSH host":          {true, "", testTimeout, wire.PathDirect},
		"no pilots allowed": {true, "max_pilots = 0", time.Second / 2, wire.PathRouted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.usePolicy(c.policy)
			w.configureHub = func(b *boot.Record) { b.BesidePilots = c.besidePilots }
			_, hub := w.hub()

			identity, err := w.authority.Identity(wire.RoleHub, "other")
			if err != nil {
				t.Fatal(err)
			}
			other, err := transport.New(transport.Config{Identity: identity, Network: transport.NewHostNetwork(), NoListen: true})
			if err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			conn, err := net.Dial("unix", w.socket)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := other.Connect(t.Context(), conn, transport.Local, transport.Options{}); err != nil {
				t.Fatal(err)
			}
			other.SetDefaultRoute(w.ep.ID())

			other.Approach(t.Context(), hub, c.wait)
			if got, _ := other.Path(hub); got != c.want {
				t.Errorf("the path to the hub is %v, want %v", got, c.want)
			}
		})
	}
}

// A hub opens TCP connections for a launcher. Each direction can be closed separately.
func TestHubDials(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, hub := w.hub()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		served <- func() error {
			conn, err := l.Accept()
			if err != nil {
				return err
			}
			defer conn.Close()
			if _, err := io.WriteString(conn, "first"); err != nil {
				return err
			}
			conn.(*net.TCPConn).CloseWrite()
			if got, err := io.ReadAll(conn); err != nil || string(got) != "second" {
				return fmt.Errorf("the host got %q, %w", got, errors.Join(err))
			}
			return nil
		}()
	}()
	s, m, err := ask(t.Context(), w.ep, hub, wire.StreamDial, &wire.Dial{Address: l.Addr().String()})
	if err != nil || m.(*wire.Accepted).Error != "" {
		t.Fatalf("dial: %+v, %v", m, err)
	}
	if got, err := io.ReadAll(s); err != nil || string(got) != "first" {
		t.Errorf("got %q, %v", got, err)
	}
	// The host has closed its side, but must still receive our data.
	if _, err := io.WriteString(s, "second"); err != nil {
		t.Error(err)
	}
	s.CloseWrite()
	if err := <-served; err != nil {
		t.Error(err)
	}
	s.Close()
	for address, want := range map[string]string{"127.0.0.1:1": "refused", "": "missing address", "/etc/passwd": "missing port", "127.0.0.1": "missing port"} {
		s, m, err := ask(t.Context(), w.ep, hub, wire.StreamDial, &wire.Dial{Address: address})
		if err != nil || !strings.Contains(m.(*wire.Accepted).Error, want) {
			t.Errorf("dial %q: %+v, %v; want an error that contains %q", address, m, err, want)
		}
		s.Close()
	}
	if s, m, err := ask(t.Context(), w.ep, hub, wire.StreamDial, &wire.Listen{Host: "127.0.0.1"}); err == nil {
		t.Errorf("a Listen message on a dial stream got the reply %+v", m)
	} else {
		s.Close()
	}
	p.cmd.Process.Signal(syscall.SIGTERM)
	w.checkCleanExit(p)
}
