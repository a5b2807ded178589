package runner

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A pilot reaches only the ports that are shared, and only for a job that has granted it workers.
func TestServePilot(t *testing.T) {
	var ports []uint16
	for range 2 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go access.Serve(l, 1, func(c net.Conn) { io.WriteString(c, "hello") })
		ports = append(ports, l.Addr().(*net.TCPAddr).AddrPort().Port())
	}
	const closed = 1
	id := wire.JobID{1}
	pilot := wire.NodeID{1}
	shared := ports[0]
	g := newGateway("run", 1, []uint16{shared, closed}, func(wire.LimitReached) {})
	defer g.Close()
	g.changed(core.WorkerChanged{Change: job.Granted, Peer: wire.Peer{ID: pilot}})
	ask := func(from wire.NodeID, op access.Op, of wire.JobID, port uint16) (string, error) {
		c, launcher := net.Pipe()
		go func() {
			defer launcher.Close()
			servePilot(context.Background(), launcher, from, func(of wire.JobID) *gateway { return map[wire.JobID]*gateway{id: g}[of] })
		}()
		err := access.Ask(t.Context(), c, access.Request{Op: op, Worker: wire.Key{Job: of}, Port: port})
		text, _ := io.ReadAll(c)
		return string(text), err
	}
	if text, err := ask(pilot, access.DialLauncher, id, shared); text != "hello" {
		t.Errorf("read %q, %v from the shared port, want hello", text, err)
	}
	if _, err := ask(pilot, access.Await, id, shared); err != nil {
		t.Error(err)
	}
	refused := func(text string, err error) {
		t.Helper()
		if _, ok := errors.AsType[access.Refusal](err); !ok || text != "" {
			t.Errorf("not refused: %q, %v", text, err)
		}
	}
	for _, op := range []access.Op{access.DialLauncher, access.Listens} {
		refused(ask(pilot, op, id, ports[1]))
		refused(ask(pilot, op, id, closed))
		refused(ask(pilot, op, wire.JobID{2}, shared))
		refused(ask(wire.NodeID{2}, op, id, shared))
	}
	refused(ask(pilot, access.Shell, id, shared))
	for range maxReverseConns {
		g.semaphore <- struct{}{}
	}
	if _, err := ask(pilot, access.DialLauncher, id, shared); !errors.Is(err, access.ErrBusy) {
		t.Errorf("connection beyond the limit: %v, want ErrBusy", err)
	}
}
