// Package hostile is for tests. It plays a member of a session that sends valid messages of the
// wrong kind: every kind of message, to a stream handler or to a reader of replies.
//
// The test of this package fails if another package reads from the wire and is not tested this way.
package hostile

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	timeout        = 30 * time.Second // time for a handler to end its stream
	lastStreamKind = 63               // highest kind that a valid [wire.Open] can name
)

// Messages returns one valid message of each kind, except the given kinds. It reads them from the golden
// file of package wire.
func Messages(t testing.TB, except ...wire.Kind) []wire.Message {
	t.Helper()
	_, source, _, _ := runtime.Caller(0)
	text, err := os.ReadFile(filepath.Join(filepath.Dir(source), "..", "wire", "testdata", "golden.txt"))
	if err != nil {
		t.Fatal(err)
	}

	var list []wire.Message
	skip := slices.Clone(except)
	for line := range strings.Lines(string(text)) {
		name, digits, _ := strings.Cut(strings.TrimSpace(line), " ")
		// Skip these entries of the golden file, which are not messages.
		if strings.HasSuffix(name, "Manifest") || strings.HasSuffix(name, "Times") {
			continue
		}

		encoded, err := hex.DecodeString(digits)
		if err != nil {
			t.Fatalf("golden %s: %v", name, err)
		}
		m, err := wire.Decode(encoded)
		if err != nil {
			t.Fatalf("golden %s: %v", name, err)
		}
		if !slices.Contains(skip, m.Kind()) {
			list = append(list, m)
			skip = append(skip, m.Kind())
		}
	}
	return list
}

// Message returns a valid message of type M.
func Message[M wire.Message](t testing.TB) M {
	t.Helper()
	list := Messages(t)
	var zero M
	return list[slices.IndexFunc(list, func(m wire.Message) bool { return m.Kind() == zero.Kind() })].(M)
}

// A Conn is a connection whose other end has sent some messages and closed it. It discards writes.
type Conn struct {
	net.Conn
	sent bytes.Buffer
}

// NewConn returns a connection from which the messages can be read.
func NewConn(messages ...wire.Message) *Conn {
	c := new(Conn)
	c.Conn, _ = net.Pipe() // provides the addresses and deadlines
	for _, m := range messages {
		wire.WriteFrame(&c.sent, m) //nolint:errcheck // writing to a buffer cannot fail
	}
	return c
}

// Read implements [io.Reader].
func (c *Conn) Read(p []byte) (int, error) { return c.sent.Read(p) }

// Write implements [io.Writer].
func (*Conn) Write(p []byte) (int, error) { return len(p), nil }

// CloseWrite does nothing.
func (*Conn) CloseWrite() error { return nil }

// Refuses calls read with one message of each kind, except the expected kinds. The test fails unless each
// call returns an error that matches [wire.ErrInvalid].
func Refuses(t testing.TB, read func(wrong wire.Message) error, expected ...wire.Kind) {
	t.Helper()
	for _, m := range Messages(t, expected...) {
		if err := read(m); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("reading a %T: got error %v, want wire.ErrInvalid", m, err)
		}
	}
}

// A Peer is a hostile node that serves all kinds of stream, and a victim that is connected to it.
type Peer struct {
	ID       wire.NodeID // ID of the hostile node
	Victim   *transport.Endpoint
	Identity *ca.Identity // identity of the victim

	reply atomic.Pointer[wire.Message]
}

// NewPeer returns a hostile hub whose victim is a launcher. Both end with the test.
func NewPeer(t testing.TB) *Peer {
	t.Helper()
	return newPeer(t, wire.RoleHub, wire.RoleLauncher)
}

// NewLauncher returns a hostile launcher whose victim is a hub. Both end with the test.
func NewLauncher(t testing.TB) *Peer {
	t.Helper()
	return newPeer(t, wire.RoleLauncher, wire.RoleHub)
}

func newPeer(t testing.TB, role, victim wire.Role) *Peer {
	t.Helper()
	authority, err := ca.NewAuthority("abcdefgh", 0)
	must(t, err)

	p := new(Peer)
	p.Identity, err = authority.Identity(victim, "victim")
	must(t, err)
	p.Victim, err = transport.New(transport.Config{Identity: p.Identity})
	must(t, err)
	t.Cleanup(func() { p.Victim.Close() })

	handlers := make(map[wire.StreamKind]transport.Handler)
	for kind := wire.StreamKind(1); kind <= lastStreamKind; kind++ {
		if !transport.MayOpen(victim, kind) {
			continue
		}
		handlers[kind] = func(_ context.Context, s *transport.Stream) {
			wire.WriteFrame(s, *p.reply.Load()) //nolint:errcheck // the victim reports a failed write
			s.CloseWrite()                      //nolint:errcheck // as above
			io.Copy(io.Discard, s)              //nolint:errcheck // until the reader closes
		}
	}

	p.ID = connect(t, authority, role, p.Victim, handlers).ID()
	return p
}

// Refuses is like the function [Refuses], for a call that opens a stream to the hostile node.
func (p *Peer) Refuses(t testing.TB, call func() error, expected ...wire.Kind) {
	t.Helper()
	Refuses(t, func(wrong wire.Message) error {
		p.reply.Store(&wrong)
		return call()
	}, expected...)
}

// Connect returns a new hub of a session, which has a link to the victim and ends with the test.
func Connect(t testing.TB, authority *ca.Authority, victim *transport.Endpoint, handlers map[wire.StreamKind]transport.Handler) *transport.Endpoint {
	t.Helper()
	return connect(t, authority, wire.RoleHub, victim, handlers)
}

func connect(t testing.TB, authority *ca.Authority, role wire.Role, victim *transport.Endpoint, handlers map[wire.StreamKind]transport.Handler) *transport.Endpoint {
	t.Helper()
	id, err := authority.Identity(role, "hostile")
	must(t, err)
	ep, err := transport.New(transport.Config{Identity: id, Handlers: handlers})
	must(t, err)

	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var wg sync.WaitGroup
	wg.Go(func() { ep.Serve(context.Background(), l, transport.TCP) }) //nolint:errcheck // if Serve fails, so does Connect below
	wg.Go(func() {
		for range ep.Events() {
		}
	})
	t.Cleanup(func() {
		ep.Close()
		wg.Wait()
	})

	conn, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	_, err = victim.Connect(t.Context(), conn, transport.TCP, transport.Options{})
	must(t, err)
	return ep
}

// Requests sends each message on each kind of stream that a node serves, so a new kind of stream is tested
// automatically. It skips the message kind that skipKinds lists for a kind of stream, because the node
// would act on that request. It also skips the streams that role, the sender's role, may not open, because they
// reach no handler. The test fails if a handler does not end its stream.
//
// Requests returns the kinds of stream that the node serves. The caller should check that the node still
// works.
func Requests(t testing.TB, from *transport.Endpoint, role wire.Role, to wire.NodeID, skipKinds map[wire.StreamKind]wire.Kind) (served []wire.StreamKind) {
	t.Helper()
	messages := Messages(t)
	var wg sync.WaitGroup
	defer wg.Wait()

	for kind := wire.StreamKind(1); kind <= lastStreamKind; kind++ {
		if !transport.MayOpen(role, kind) {
			continue
		}
		probe, err := from.OpenStream(t.Context(), to, kind)
		if err != nil {
			continue
		}
		probe.Reset()
		served = append(served, kind)
		wg.Go(func() {
			for _, m := range messages {
				if m.Kind() == skipKinds[kind] {
					continue
				}
				s, err := from.OpenStream(t.Context(), to, kind)
				if err == nil {
					err = Send(s, m)
				}
				if err != nil {
					t.Errorf("sending a %T on a stream of kind %d: %v", m, kind, err)
					return
				}
			}
		})
	}
	return served
}

// Send writes a message, waits until the other end has ended the stream, and closes it. It returns an
// error only if the stream is still open after 30 seconds.
func Send(s *transport.Stream, m wire.Message) error {
	defer s.Close()
	s.SetDeadline(time.Now().Add(timeout))
	// The handler may have reset the stream already.
	_ = wire.WriteFrame(s, m)
	_ = s.CloseWrite()
	if _, err := io.Copy(io.Discard, s); os.IsTimeout(err) {
		return err
	}
	return nil
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
