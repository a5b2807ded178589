//go:build linux

package daemon

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
)

// While the launcher is offline, a hub holds the results of more workers than it may open files by default. It refuses
// results that exceed its quota, and warns the launcher when that returns.
func TestHubHoldsResultsOfManyWorkers(t *testing.T) {
	t.Parallel()
	workers := 1100
	if os.Getenv("ZORILLA_LONG") != "" {
		workers = 5000
	}

	w := newOfflineSite(t)
	w.link.Close() // before the first handover, or the launcher would tell the hub that it has no such job
	pilot := w.newSender()

	var g errgroup.Group
	g.SetLimit(16)
	for rank := range workers {
		g.Go(func() error { return pilot.handOver(t.Context(), rank, 1<<20) })
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	if records := held.Paths(filepath.Join(w.base, sessiondir.Name(session))); len(records) != workers {
		t.Errorf("the cleanup would find the results of %d workers, want %d", len(records), workers)
	}

	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", w.head.cmd.Process.Pid))
	if (err != nil && !errors.Is(err, os.ErrPermission)) || len(open) > 100 {
		t.Errorf("the hub has %d open files, want at most 100; error %v", len(open), err)
	}
	t.Logf("the hub holds the results of %d workers with %d open files", workers, len(open))

	if err := pilot.handOver(t.Context(), workers, 1<<60); err == nil {
		t.Error("the hub accepted an exabyte of results")
	}
	w.connect()
	until(t, "the launcher has a warning", func() bool { return len(w.warnings) > 0 })
	if got := <-w.warnings; got.Limit != wire.LimitHeldResults || got.Max <= 0 {
		t.Errorf("got the warning %v, want limit %d with the quota", got, wire.LimitHeldResults)
	}

	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
}

// A sender is a pilot in the test's process that hands over the results of imaginary workers.
type sender struct {
	ep            *transport.Endpoint
	hub, launcher wire.NodeID
	job           wire.JobID
	files         staging.Name
}

func (w *offlineSite) newSender() *sender {
	t := w.t
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	file := filepath.Join(t.TempDir(), "result")
	must(os.WriteFile(file, []byte("42\n"), 0o600))
	set, err := staging.Build(t.Context(), []staging.Input{{Src: file, Dst: "result"}}, staging.BuildOptions{})
	must(err)
	s := &sender{launcher: w.ep.ID(), job: wire.JobID{1}, files: set.Name()}

	identity, err := w.authority.Identity(wire.RolePilot, "site")
	must(err)
	serve := func(ctx context.Context, stream *transport.Stream) {
		staging.Serve(ctx, stream, func(wire.JobID) (staging.Source, error) { return set, nil })
	}
	s.ep, err = transport.New(transport.Config{Identity: identity, Handlers: map[wire.StreamKind]transport.Handler{wire.StreamFetch: serve}})
	must(err)
	a := agent.New(system.Real{}, nil, nil)
	go a.Run(t.Context(), s.ep, agent.Member(system.Real{}, identity))
	t.Cleanup(func() {
		<-a.Done()
		s.ep.Close()
	})

	conn, err := dialWithRetry(t.Context(), w.socket)
	must(err)
	hub, err := s.ep.Connect(t.Context(), conn, transport.Local, transport.Options{})
	must(err)
	s.hub = hub.ID
	until(t, "the hub knows the pilot", func() bool { return s.handOver(t.Context(), 0, 1<<20) == nil })
	return s
}

// handOver transfers a worker's file and one byte each of stdout and stderr. It claims that they need size bytes.
func (s *sender) handOver(ctx context.Context, rank int, size int64) error {
	result := wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}, Root: s.files.Root, Times: s.files.Times, Stdout: 1, Stderr: 1}
	stream, err := transport.Send(ctx, s.ep, s.hub, wire.StreamHandover, &wire.Handover{
		Job:     s.job,
		Epoch:   1,
		Primary: s.launcher,
		Lease:   time.Hour,
		Size:    size,
		Bundle:  wire.WorkerBundle(wire.Attempt{Rank: uint32(rank), Attempt: 1}, result),
	})
	if err != nil {
		return err
	}
	defer stream.Close()

	block := func(offset uint64, data string) []byte { // as in package spool
		head := binary.BigEndian.AppendUint64(nil, offset)
		return append(binary.BigEndian.AppendUint32(head, uint32(len(data))), data...)
	}
	output := append(block(0, "x"), block(1, "")...)
	if _, err := stream.Write(append(output, output...)); err != nil {
		return err
	}

	answer, err := transport.Receive[wire.Accepted](ctx, stream, wire.StreamHandover)
	if err == nil && answer.Error != "" {
		return errors.New(answer.Error)
	}
	return err
}
