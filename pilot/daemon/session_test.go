//go:build linux

package daemon

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// testTimeout exceeds the duration of any step of these tests, even on a busy machine.
const testTimeout = 30 * time.Second

// A world is a test session. Its primary runs in this process, and its pilots and hubs are separate
// processes.
type world struct {
	warnings     chan wire.LimitReached // from hubs
	t            *testing.T
	launcher     *world // the launcher that authorizes this member to manage jobs; nil in the launcher itself
	authority    *ca.Authority
	signer       *ca.Signer
	ep           *transport.Endpoint
	agent        *agent.Agent
	socket       string             // path of the primary's socket
	base         string             // base directory of the agents
	policy       string             // path of the agents' policy file; empty means the host's
	env          []string           // additional variables for agents that have a policy
	configureHub func(*boot.Record) // modifies the boot record of each hub; may be nil
	out          *os.Root
	events       chan core.Event
	disconnect   func() // stops the primary without notifying other nodes

	mu     sync.Mutex
	sink   map[wire.JobID]*spool.Sink
	files  map[wire.JobID]*staging.Results
	inputs wire.Digest // the files of each job of zorilla slurm
}

func newWorld(t *testing.T) *world {
	t.Helper()
	return newLoggedWorld(t, nil)
}

// newLoggedWorld is like newWorld, but the primary logs to log, which may be nil.
func newLoggedWorld(t *testing.T, log *slog.Logger) *world {
	t.Helper()
	dir := t.TempDir()
	w := &world{t: t, socket: filepath.Join(dir, "sock"), base: filepath.Join(dir, "base"),
		warnings: make(chan wire.LimitReached, 10), events: make(chan core.Event, 1000), sink: make(map[wire.JobID]*spool.Sink), files: make(map[wire.JobID]*staging.Results)}
	var err error
	if w.out, err = os.OpenRoot(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	if w.authority, err = ca.NewAuthority(session, 0); err != nil {
		t.Fatal(err)
	}
	identity, err := w.authority.Identity(wire.RoleLauncher, "home")
	if err != nil {
		t.Fatal(err)
	}
	w.signer = w.authority.Signer(identity)
	w.agent = agent.New(system.Real{}, w, log)
	cfg := transport.Config{Identity: identity, Signer: w.signer, Handlers: w.agent.Handlers()}
	cfg.Handlers[wire.StreamOutput] = w.output
	cfg.Handlers[wire.StreamPackages] = transport.Handle(servePackagesByName)
	cfg.Handlers[wire.StreamInputs] = transport.Handle(w.serveInputs)
	cfg.Handlers[wire.StreamChannel] = transport.HandleStream(func(_ context.Context, s *transport.Stream, _ *wire.Key) { s.Close() })
	if w.ep, err = transport.New(cfg); err != nil {
		t.Fatal(err)
	}
	l, err := system.ListenUnix(w.socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { w.ep.Serve(ctx, l, transport.Local) })
	wg.Go(func() {
		node := agent.Member(system.Real{}, identity)
		node.Name = "here"
		w.agent.Run(ctx, w.ep, node)
	})
	w.disconnect = sync.OnceFunc(func() {
		cancel()
		w.ep.Close()
		wg.Wait()
	})
	t.Cleanup(func() {
		w.disconnect()
		for _, s := range w.sink {
			s.Close()
		}
		w.out.Close()
		until(t, "the reapers have exited", func() bool { return !hasReaper(filepath.Dir(dir)) })
	})
	return w
}

// hasReaper reports whether a reaper works below dir. The reaper of a killed agent renames a directory before it removes
// it, which makes a concurrent removal of dir fail.
func hasReaper(dir string) bool {
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	return slices.ContainsFunc(commands, func(path string) bool {
		args, _ := os.ReadFile(path)
		return bytes.Contains(args, []byte("\x00reaper\x00"+dir+"/"))
	})
}

// servePackagesByName answers a request for a layer with the file set whose root is the layer's name.
func servePackagesByName(_ context.Context, _ transport.Peer, want *wire.PackagesWanted) *wire.Packages {
	return &wire.Packages{Root: want.Layer}
}

func (w *world) serveInputs(context.Context, transport.Peer, *wire.Key) *wire.Packages {
	w.mu.Lock()
	defer w.mu.Unlock()
	return &wire.Packages{Root: w.inputs}
}

// Event receives the events of the primary's agent.
func (w *world) Event(e core.Event) {
	if c, ok := e.(core.WorkerChanged); ok && c.Change == job.Granted {
		w.sinkOf(c.Key.Job).Advance(c.Key.Rank, c.Key.Attempt)
	}
	if reached, ok := e.(agent.LimitReached); ok {
		w.warnings <- reached.LimitReached
	}
	w.events <- e
}

// Collect downloads a worker's bundle for the primary's agent.
func (w *world) Collect(ctx context.Context, c core.Collect) error {
	worker := c.Bundle.Worker
	key := wire.Output{Job: c.Job, Rank: worker.Attempt.Rank, Attempt: worker.Attempt.Attempt}
	for fd, size := range map[uint8]int64{1: worker.Result.Stdout, 2: worker.Result.Stderr} {
		key.FD = fd
		if err := w.sinkOf(c.Job).Wait(ctx, key, size); err != nil {
			return err
		}
	}
	w.mu.Lock()
	files := w.files[c.Job]
	if files == nil {
		files = staging.NewResults(w.out)
		w.files[c.Job] = files
	}
	w.mu.Unlock()
	_, err := files.Fetch(ctx, staging.ResultRequest{Request: staging.Request{Job: c.Job, Set: staging.Name{Root: c.Bundle.Root, Times: c.Bundle.Times}, Holders: []wire.NodeID{c.Node},
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			return w.ep.OpenStream(ctx, holder, wire.StreamFetch)
		}}}, key.Rank, key.Attempt)
	return err
}

func (w *world) output(ctx context.Context, s *transport.Stream) {
	out, err := transport.ReadRequest[wire.Output](ctx, s, wire.StreamOutput)
	if err != nil {
		s.Reset()
		return
	}
	w.sinkOf(out.Job).Accept(ctx, s, *out)
}

func (w *world) sinkOf(id wire.JobID) *spool.Sink {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sink[id] == nil {
		w.sink[id] = spool.NewSink(id, w.out, spool.SinkOptions{})
	}
	return w.sink[id]
}

// wait discards events until one has the type E and satisfies ok.
func wait[E core.Event](w *world, ok func(E) bool) E {
	w.t.Helper()
	late := load.After(testTimeout) // a guest's processes have the lowest priority
	var seen []string
	for {
		select {
		case e := <-w.events:
			if e, is := e.(E); is && ok(e) {
				return e
			}
			seen = append(seen, fmt.Sprintf("%T", e))
			if c, is := e.(core.WorkerChanged); is {
				seen = append(seen, c.Change.String()+" "+c.Reason.String())
			}
		case <-late:
			var none E
			w.t.Fatalf("timed out waiting for a %T; got %q", none, seen)
		}
	}
}

func (w *world) call(f func(now mono.Instant, n *core.Node) error) {
	w.t.Helper()
	var err error
	if e := w.agent.Call(w.t.Context(), func(now mono.Instant, n *core.Node) { err = f(now, n) }); e != nil || err != nil {
		w.t.Fatal(errors.Join(e, err))
	}
}

// submit starts a job that runs a shell script in the given number of workers.
func (w *world) submit(workers int, script string, outputs ...string) wire.JobID {
	w.t.Helper()
	return w.submitSpec(job.Spec{Want: workers,
		Program: wire.Program{Argv: []string{"/bin/sh", "-c", script}, WorkerOptions: wire.WorkerOptions{Outputs: outputs}}})
}

// submitSpec starts a job. It assigns a random ID if spec has none.
func (w *world) submitSpec(spec job.Spec) wire.JobID {
	w.t.Helper()
	if spec.ID == (wire.JobID{}) {
		rand.Read(spec.ID[:])
	}
	w.call(func(now mono.Instant, n *core.Node) error { return n.Submit(now, spec) })
	return spec.ID
}

func (w *world) read(name string) string {
	w.t.Helper()
	b, err := w.out.ReadFile(name)
	if err != nil {
		w.t.Error(err)
	}
	return string(b)
}

// token creates a join token at the launcher's signer.
func (w *world) token(role wire.Role, joins int) (name, secret string) {
	w.t.Helper()
	random := make([]byte, 32)
	rand.Read(random)
	name = rand.Text()
	if err := w.signer.AddToken(ca.Token{Name: name, Secret: random, Role: role, Site: "site", Joins: joins}); err != nil {
		w.t.Fatal(err)
	}
	return name, hex.EncodeToString(random)
}

// boot returns a boot record with a new token.
func (w *world) boot(role wire.Role) boot.Record {
	w.t.Helper()
	b := boot.Record{Session: session, Site: "site", Role: role, Pin: w.authority.Pin().String(),
		Base: w.base, Name: "there", Lease: boot.Duration(testTimeout)}
	b.Token, b.Secret = w.token(role, 1)
	if role == wire.RolePilot {
		b.Hubs = []string{"unix:" + w.socket}
		b.Slots = 2
	}
	return b
}

// A pilotProcess is the process of a pilot or hub.
type pilotProcess struct {
	t      *testing.T
	cmd    *exec.Cmd
	ended  chan struct{}
	err    error
	stderr bytes.Buffer
}

func (w *world) start(b boot.Record) *pilotProcess {
	w.t.Helper()
	data, err := b.Encode()
	if err != nil {
		w.t.Fatal(err)
	}
	p := &pilotProcess{t: w.t, ended: make(chan struct{}), cmd: exec.Command(os.Args[0], "agent", string(b.Session), "-")}
	p.cmd.Stdin = bytes.NewReader(data)
	p.cmd.Stderr = &p.stderr
	p.cmd.Env = append(os.Environ(), noHome)
	if w.policy != "" || b.Nice != 0 {
		p.cmd.Env = append(append(p.cmd.Env, testPolicy+"="+w.policy), w.env...)
		p.cmd.SysProcAttr = newSession() // so that the agent does not lower the priority of the test's session
	}
	if err := p.cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	go func() {
		defer close(p.ended)
		p.err = p.cmd.Wait()
	}()
	w.t.Cleanup(func() {
		p.cmd.Process.Kill()
		<-p.ended
	})
	return p
}

// dial waits until the agent listens on its socket, and connects to it. It does not use dialWithRetry, which
// expects a launcher to have created the socket's directory.
func (p *pilotProcess) dial(socket string) net.Conn {
	p.t.Helper()
	for {
		conn, err := dialPrivate(p.t.Context(), socket)
		if err == nil {
			return conn
		}

		select {
		case <-p.ended: // at the latest when its lease expires
			p.t.Fatalf("%v; the agent ended with %v: %s", err, p.err, &p.stderr)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// waitExit waits for the agent to exit, and returns its standard error.
func (p *pilotProcess) waitExit(within time.Duration) string {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(within):
		p.t.Fatalf("an agent did not end within %v", within)
	}
	return p.stderr.String()
}

// checkCleanExit checks that an agent exits successfully and leaves no files.
func (w *world) checkCleanExit(p *pilotProcess) {
	w.t.Helper()
	stderr := p.waitExit(testTimeout)
	if p.err != nil {
		w.t.Errorf("the agent ended with %v: %s", p.err, stderr)
	}
	w.checkNoFiles()
}

func (w *world) checkNoFiles() {
	w.t.Helper()
	if _, err := os.Lstat(w.base); !errors.Is(err, fs.ErrNotExist) {
		var left []string
		filepath.WalkDir(w.base, func(path string, _ fs.DirEntry, _ error) error { left = append(left, path); return nil })
		w.t.Errorf("files remain: %q, %v", left, err)
	}
}

func TestJobOnAPilot(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p := w.start(w.boot(wire.RolePilot))
	w.submit(2, `echo out $ZORILLA_RANK of $ZORILLA_SIZE; echo err >&2; mkdir d; echo data $ZORILLA_RANK > d/result; pwd > no`, "d/*", "absent*")
	exited := wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Exited })
	if len(exited.Result.Warnings) != 1 || !strings.Contains(exited.Result.Warnings[0], "absent*") {
		t.Errorf("warnings %q, want one about absent*", exited.Result.Warnings)
	}
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK || e.Exit != 0 {
		t.Errorf("the job ended with %+v", e)
	}
	for name, want := range map[string]string{
		"worker-0/stdout": "out 0 of 2\n", "worker-0/stderr": "err\n", "worker-0/d/result": "data 0\n",
		"worker-1/stdout": "out 1 of 2\n", "worker-1/stderr": "err\n", "worker-1/d/result": "data 1\n",
	} {
		if got := w.read(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if _, err := w.out.Stat("worker-0/no"); err == nil {
		t.Error("a file that matches no output pattern was downloaded")
	}
	w.checkCleanExit(p) // the pilot exits after its last job
}

func TestExitStatus(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.Idle = boot.Duration(core.Forever)
	p := w.start(b)
	for script, want := range map[string]int{"exit 3": 3, "kill -TERM $$": 128 + 15, "exec /no/such/program": 127} {
		w.submit(1, script)
		if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.App || e.Exit != want {
			t.Errorf("%q ended the job with %+v, want exit %d", script, e, want)
		}
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	w.checkCleanExit(p)
}

// workDirs lists the working directories of a job's workers.
func (w *world) workDirs(id wire.JobID) []string {
	list, err := filepath.Glob(filepath.Join(w.base, "s-*", "workers-*", "*", id.Short()+"-*"))
	if err != nil {
		w.t.Fatal(err)
	}
	return list
}

// A pilot stops if the path of its directory is no longer private, and starts no further program there.
func TestPilotStopsInTakenDirectory(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.Idle = boot.Duration(core.Forever)
	p := w.start(b)
	wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })
	if err := os.Chmod(filepath.Join(w.base, sessiondir.Name(session)), 0o777); err != nil {
		t.Fatal(err)
	}

	ran := filepath.Join(t.TempDir(), "ran")
	w.submit(1, "touch "+ran)
	if stderr := p.waitExit(testTimeout); p.err == nil || !strings.Contains(stderr, w.base) {
		t.Errorf("the pilot ended with %v and %q; want an error that names the directory", p.err, stderr)
	}
	if _, err := os.Stat(ran); err == nil {
		t.Error("the program has run")
	}
}

// Cancelling a job kills its worker, and a hurry also one that ignores SIGTERM. The working directory is removed while
// the pilot keeps running.
func TestCancelKillsWorker(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.Idle = boot.Duration(core.Forever)
	p := w.start(b)
	for _, script := range []string{"echo ready; exec sleep 1000", "trap '' TERM; echo ready; while :; do sleep 1; done"} {
		id := w.submit(1, script)
		wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running })
		if got := w.workDirs(id); len(got) != 1 {
			t.Errorf("a worker has the working directories %q", got)
		}
		w.call(func(now mono.Instant, n *core.Node) error { n.Cancel(now, id, job.Interrupted, true); return nil })
		if strings.HasPrefix(script, "trap") {
			w.call(func(now mono.Instant, n *core.Node) error { n.Hurry(now, id); return nil })
		}
		if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.Interrupted {
			t.Errorf("the job ended with %+v", e)
		}
		for deadline := time.Now().Add(testTimeout); len(w.workDirs(id)) > 0; {
			if time.Now().After(deadline) {
				t.Fatalf("working directories were not removed: %q", w.workDirs(id))
			}
			<-time.After(10 * time.Millisecond)
		}
	}
	p.cmd.Process.Signal(os.Interrupt)
	w.checkCleanExit(p)
}

// A pilot with HangUp exits as soon as its launcher has exited, whether or not it has joined.
func TestLauncherGone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.HangUp = true
	p := w.start(b)
	w.submit(1, "sleep 1000")
	wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running })
	w.disconnect()
	p.waitExit(20 * time.Second)
	w.checkNoFiles()

	b.Lease = boot.Duration(time.Hour)
	stderr := w.start(b).waitExit(20 * time.Second) // the launcher's socket refuses connections
	if !strings.Contains(stderr, errLauncherExited.Error()) {
		t.Errorf("a pilot that was never admitted printed %q", stderr)
	}
	os.Remove(w.socket)
	if stderr := w.start(b).waitExit(20 * time.Second); !strings.Contains(stderr, errLauncherExited.Error()) {
		t.Errorf("a pilot whose launcher has no socket printed %q", stderr)
	}
	w.checkNoFiles()
}

// An agent exits cleanly after a signal before it joins, and after one or two signals later.
func TestToldToEnd(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RoleHub)
	b.Socket = "hub.sock"
	early := w.start(b)
	for deadline := time.Now().Add(testTimeout); ; {
		if _, err := os.Stat(filepath.Join(w.base, sessiondir.Name(session), b.Socket)); err == nil {
			break
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
		<-time.After(5 * time.Millisecond)
	}
	early.cmd.Process.Signal(os.Interrupt)
	if stderr := early.waitExit(20 * time.Second); !strings.Contains(stderr, os.Interrupt.String()) {
		t.Errorf("a hub that was interrupted before it joined printed %q", stderr)
	}
	w.checkNoFiles()

	p := w.start(w.boot(wire.RolePilot))
	w.submit(1, `echo $$ > stays; while :; do sleep 1; done`)
	wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running })
	p.cmd.Process.Signal(os.Interrupt)
	wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Lost || e.Change == job.Exited })
	p.cmd.Process.Signal(os.Interrupt)
	w.checkCleanExit(p)
}

func TestWalltime(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.Walltime = boot.Duration(12 * time.Second)
	began := time.Now()
	p := w.start(b)
	w.submit(1, `trap '' TERM; while :; do sleep 1; done`)
	wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running })
	w.checkCleanExit(p)
	if took := time.Since(began); took > load.Stretch(time.Duration(b.Walltime)) {
		t.Errorf("a pilot with a wall time of %v took %v", time.Duration(b.Walltime), took)
	}

	b = w.boot(wire.RolePilot)
	b.Hubs = []string{"unix:" + filepath.Join(t.TempDir(), "nobody")}
	b.Walltime = boot.Duration(time.Second)
	if stderr := w.start(b).waitExit(20 * time.Second); !strings.Contains(stderr, errWalltimeExpired.Error()) {
		t.Errorf("a pilot whose wall time ended before it joined printed %q", stderr)
	}
	w.checkNoFiles()
}

// A pilot exits when its lease expires before it has joined, both if it waits for a launcher and if it
// dials a hub.
func TestLease(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.Lease = boot.Duration(time.Second)
	b.Hubs = nil
	b.Socket = "p.sock"
	called := w.start(b)
	b = w.boot(wire.RolePilot)
	b.Lease = boot.Duration(time.Second)
	b.Hubs = []string{"tcp:127.0.0.1:1"}
	calling := w.start(b)
	for p, want := range map[*pilotProcess]string{called: errLeaseExpired.Error(), calling: "connection refused"} {
		stderr := p.waitExit(20 * time.Second)
		if r, _ := boot.ParseFailure(stderr); r.Code != wire.ReasonNotAdmitted || !strings.Contains(r.Detail, want) {
			t.Errorf("got %q, want %q", stderr, want)
		}
	}
	w.checkNoFiles()
}
