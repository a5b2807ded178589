package network

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	jobs "github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

func TestMain(m *testing.M) {
	if enter.IsProgram(os.Args[0]) {
		if os.Args[1] == enter.Subcommand {
			os.Exit(enter.Main(os.Args[2:]))
		}
		os.Exit(Main(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == "pump" {
		pump(os.Args[2:])
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var testJob = wire.JobID{1}

// A world is a test job with three ranks. Its primary relays traffic between its pilots.
type world struct {
	t         testing.TB
	driver    driver
	authority *ca.Authority
	primary   *member
}

type member struct {
	*Node
	ep      *transport.Endpoint
	address string
}

func eachDriver(t *testing.T, f func(*testing.T, *world)) {
	t.Parallel()
	for _, driver := range drivers() {
		t.Run(driver.name, func(t *testing.T) { f(t, newWorld(t, driver)) })
	}
}

func newWorld(t testing.TB, driver driver) *world {
	if err := driver.try(); err != nil && os.Getenv("ZORILLA_TESTBED") == "" {
		t.Skipf("this machine does not support the driver: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, driver: driver, authority: must(ca.NewAuthority(wire.SessionIDOf([5]byte{1}), 0))}
	w.primary = w.member(wire.RoleLauncher)
	return w
}

func (w *world) member(role wire.Role) *member {
	n := New(new(roster.Node), slog.New(slog.DiscardHandler))
	n.chosen = func() (driver, error) { return w.driver, nil }
	ep := must(transport.New(transport.Config{Identity: must(w.authority.Identity(role, "site")), Handlers: map[wire.StreamKind]transport.Handler{
		wire.StreamRoster:  transport.HandleStream(n.rosters.Serve),
		wire.StreamNetwork: transport.HandleStream(n.Serve),
		wire.StreamFetch:   func(_ context.Context, s *transport.Stream) { sink(s) },
	}}))
	w.t.Cleanup(func() { ep.Close() })
	go func() {
		for range ep.Events() {
		}
	}()
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go ep.Serve(w.t.Context(), l, transport.TCP)
	return &member{n, ep, l.Addr().String()}
}

// sink reads a connection to its end, and closes it.
func sink(c net.Conn) {
	io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{c}, make([]byte, 256<<10))
	c.Close()
}

func (w *world) link(from, to *member) {
	must(from.ep.Connect(w.t.Context(), must(net.Dial("tcp", to.address)), transport.TCP, transport.Options{}))
}

func (w *world) pilot() *member {
	p := w.member(wire.RolePilot)
	w.link(p, w.primary)
	p.ep.SetDefaultRoute(w.primary.ep.ID())
	return p
}

func (w *world) notify(rank uint32, e core.WorkerChanged) {
	e.Key = wire.Key{Job: testJob, Rank: rank, Attempt: 1}
	w.primary.rosters.Apply(w.t.Context(), w.primary.ep, &core.Effects{Events: []core.Event{e}})
}

func (w *world) worker(p *member, rank uint32) *Worker {
	ctx := w.t.Context()
	w.notify(rank, core.WorkerChanged{Change: jobs.Granted, Peer: wire.Peer{ID: p.ep.ID()}, Placement: jobs.Placement{Network: wire.NetworkJob, Size: 3}})
	p.rosters.Apply(ctx, p.ep, &core.Effects{Work: jobs.Work{RosterWatches: []jobs.RosterWatch{{Job: testJob, Primary: w.primary.ep.ID()}}}})
	r := p.rosters.Job(testJob)
	must(r.Wait(ctx, func(t *roster.Table) bool { return t.Member(int(rank)).State == roster.Live }))
	worker := must(p.Join(r, wire.Attempt{Rank: rank, Attempt: 1}, Options{}))
	w.t.Cleanup(worker.Close)
	return worker
}

// A process is a program that runs in a worker's network until the test ends.
type process struct {
	t   testing.TB
	in  io.WriteCloser
	out *bufio.Reader
}

func (w *world) start(in *Worker, argv ...string) process {
	if _, err := exec.LookPath(argv[0]); err != nil {
		w.t.Skip(err)
	}
	argv = in.Entry().Command(argv)
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Minute)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	p := process{w.t, must(cmd.StdinPipe()), bufio.NewReader(must(cmd.StdoutPipe()))}
	cmd.Env = in.Environ(os.Environ())
	cmd.Stderr = cmd.Stdout
	must(0, cmd.Start())
	w.t.Cleanup(func() { cancel(); cmd.Wait() })
	return p
}

func (w *world) python(in *Worker, text string) process {
	return w.start(in, "python3", "-uc", "from socket import *\n"+text)
}

func (p process) line() string {
	line, _ := p.out.ReadString('\n')
	return strings.TrimSpace(line)
}

func (p process) want(line string) {
	p.t.Helper()
	if got := p.line(); got != line {
		p.in.Close()
		rest, _ := io.ReadAll(p.out)
		p.t.Fatalf("want %q, got:\n%s\n%s", line, got, rest)
	}
}

func (p process) proceed() { io.WriteString(p.in, "\n") }
