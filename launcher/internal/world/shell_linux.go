package world

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A command is a program that runs over a login. It implements [gat.Process].
type command struct {
	stdin          *io.PipeWriter
	stdout, stderr *io.PipeReader
	stop           context.CancelFunc

	done   chan struct{}
	status int
	err    error
}

func (c *command) Stdin() io.WriteCloser { return c.stdin }
func (c *command) Stdout() io.Reader     { return c.stdout }
func (c *command) Stderr() io.Reader     { return c.stderr }

func (c *command) Wait() (int, error) {
	<-c.done
	return c.status, c.err
}

func (c *command) Close() error {
	c.stop()
	return nil
}

// The streams of a command, as the command sees them.
type streams struct {
	in       io.Reader
	out, err io.Writer
}

// Run implements [gat.Runner].
func (l *login) Run(ctx context.Context, spec gat.Command) (gat.Process, error) {
	if err := l.beginCommand(ctx, gat.OpRun); err != nil {
		return nil, err
	}
	return l.start(ctx, func(ctx context.Context, s streams) int { return l.execute(ctx, spec.Argv, s) }), nil
}

// start runs a program, which returns its exit status, over the login.
func (l *login) start(ctx context.Context, program func(context.Context, streams) int) *command {
	c := &command{done: make(chan struct{})}
	var in *io.PipeReader
	var out, errOut *io.PipeWriter
	in, c.stdin = io.Pipe()
	c.stdout, out = io.Pipe()
	c.stderr, errOut = io.Pipe()

	ctx, c.stop = context.WithCancel(ctx)
	detach := context.AfterFunc(l.ctx, c.stop)
	finish := sync.OnceFunc(func() {
		detach()
		in.Close()
		out.Close()
		errOut.Close()
	})
	context.AfterFunc(ctx, finish)

	go func() {
		defer close(c.done)
		defer c.stop()
		c.status = program(ctx, streams{in, out, errOut})
		if err := l.begin(ctx, gat.OpRun); err != nil {
			c.status = -1
			c.err = err
		}
		finish()
	}()
	return c
}

// execute runs a command line, and returns its exit status.
func (l *login) execute(ctx context.Context, argv []string, s streams) int {
	if pilot, ok := parsePilotCommand(argv); ok {
		return l.attach(ctx, pilot, s)
	}

	// Read all input first, because the clock stands still while a real shell runs.
	input, err := io.ReadAll(s.in)
	if err != nil {
		return 1
	}
	if argv[2] == host.UploadScript.Text() && l.machine.springs(&l.machine.traps.upload) {
		l.end(syscall.ECONNRESET)
		return 1
	}

	var out, errOut bytes.Buffer
	status := l.machine.runScript(argv[2], argv[min(4, len(argv)):], streams{bytes.NewReader(input), &out, &errOut})

	if l.begin(ctx, gat.OpRun) == nil {
		// Errors mean that the launcher has stopped reading.
		_, _ = out.WriteTo(s.out)
		_, _ = errOut.WriteTo(s.err)
	}
	return status
}

// A pilotCommand is the command line of [host.PilotScript].
type pilotCommand struct {
	dir     string
	output  string // name of the file in dir that receives the output
	program string // relative to dir
	args    []string
}

func parsePilotCommand(argv []string) (c pilotCommand, ok bool) {
	if len(argv) < 3 || argv[2] != host.PilotScript.Text() {
		return c, false
	}
	return pilotCommand{dir: filepath.Join(argv[4], argv[5]), output: argv[6], program: argv[7], args: argv[8:]}, true
}

// isGone reports whether the script would exit with [host.ExitGone].
func (c pilotCommand) isGone() bool {
	_, err := os.Stat(filepath.Join(c.dir, c.program))
	return err != nil || disk.CheckDir(c.dir) != nil
}

// attach imitates "zorilla-pilot attach", which connects its streams to the socket of a hub or pilot.
func (l *login) attach(ctx context.Context, pilot pilotCommand, s streams) int {
	if pilot.isGone() {
		return host.ExitGone
	}
	return l.relay(ctx, l.route, pilot.args[1], s)
}

// relay connects the streams of a command to a socket on the last machine of a route.
func (l *login) relay(ctx context.Context, r route, socket string, s streams) int {
	const poll, refusedTimeout, missingTimeout = 50 * time.Millisecond, time.Second, 15 * time.Second
	began := time.Now()
	c, err := l.client.dialUnix(ctx, r, socket)
	for err != nil {
		waited := time.Since(began)
		if (errors.Is(err, syscall.ECONNREFUSED) && waited > refusedTimeout) || waited > missingTimeout || !backoff.Sleep(ctx, poll) {
			return boot.ExitNoAgent
		}
		c, err = l.client.dialUnix(ctx, r, socket)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	// Errors only end the relay.
	go func() {
		_, _ = io.Copy(c, s.in)
		_ = c.(*conn).CloseWrite()
	}()
	_, _ = io.Copy(s.out, c)
	return 0
}

// runScript runs a shell script on the machine, or imitates it if it deals with processes.
func (m *Machine) runScript(text string, args []string, s streams) int {
	switch {
	case text == host.ProbeScript:
		m.probe(args, s.out)
	case text == host.UploadScript.Text():
		return m.upload(args, s.out)
	case text == host.FindScript:
		base := m.baseIn(args[1])
		if _, err := os.Stat(filepath.Join(base, args[0])); err == nil {
			fmt.Fprintln(s.out, "base", base)
		}
		fmt.Fprintln(s.out, "end")
	case text == host.CleanScript:
		m.clean(args, s.out)
	case m.site.cloud != nil && strings.Contains(text, `"ask/$1"`):
		m.site.cloud.askRoot(m, args[0], s.out)
	default:
		return m.runShell(text, args, s)
	}
	return 0
}

func (m *Machine) runShell(text string, args []string, s streams) int {
	argv := append([]string{"-c", text, "zorilla"}, args...)
	for i := range argv {
		argv[i] = m.localPaths(argv[i])
	}

	cmd := exec.Command("/bin/sh", argv...)
	cmd.Dir = m.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + m.dir, "TMPDIR=" + m.dir}
	cmd.Stdin = s.in
	cmd.Stdout = s.out
	cmd.Stderr = s.err
	if err := cmd.Run(); cmd.ProcessState == nil {
		check(err)
	}
	return cmd.ProcessState.ExitCode()
}

// localPaths replaces the fixed directory of a cloud instance in text by the machine's own.
func (m *Machine) localPaths(text string) string {
	return strings.ReplaceAll(text, "/run/zorilla", filepath.Join(m.dir, "run"))
}

// probe imitates [host.ProbeScript].
func (m *Machine) probe(args []string, out io.Writer) {
	fmt.Fprintf(out, "platform %s\nhost %s\nhomedir %s\nfrom %s\n", platform, m.Name, m.homeDir(), m.w.Laptop.host.Addr())
	if args[1] == m.homeDir() {
		if m.site.hasHome(HomeReadOnly) {
			fmt.Fprintf(out, "refused %s: not writable\n", args[1])
			return
		}
		fmt.Fprintln(out, "home")
	}

	base := m.baseIn(args[1])
	if args[0] != host.InspectOnly {
		m.makeSessionDir(filepath.Join(base, sessiondir.Name(wire.SessionID(args[0]))), args[2])
	}
	fmt.Fprintf(out, "cores 1\nfree 100000000\nfs ext4\nbase %s\n", base)
}

// upload imitates [host.UploadScript].
func (m *Machine) upload(args []string, out io.Writer) int {
	dir := filepath.Join(args[0], args[1])
	if disk.CheckDir(dir) != nil {
		return host.ExitGone
	}
	check(os.WriteFile(filepath.Join(dir, args[2]), emptyProgram(), 0o700))
	fmt.Fprintln(out, "ok")
	return 0
}

// makeSessionDir creates a session's directory, and a guard that removes it when no agent has used it for the lease.
func (m *Machine) makeSessionDir(dir, leaseSeconds string) {
	check(os.MkdirAll(dir, 0o700))
	w := m.w
	lease := time.Duration(number(leaseSeconds)) * time.Second
	exists := false
	w.locked(func() {
		exists = m.guarded[dir]
		m.guarded[dir] = true
	})
	if exists {
		return
	}

	go func() {
		m.awaitUnused(dir, lease)

		var down bool
		w.locked(func() {
			down = m.down
			m.guarded[dir] = false
		})
		if !down && len(held.Paths(dir)) == 0 {
			m.removeSessionDir(dir)
		}
	}()
}

// awaitUnused waits until the guard of a session's directory would remove it, or exit because it has results.
func (m *Machine) awaitUnused(dir string, lease time.Duration) {
	inUse := func() bool { return len(m.agentsIn(dir)) > 0 }

	var seen []byte
	for idle := time.Duration(0); idle < lease; {
		used := m.w.awaitFor(context.Background(), lease, inUse)
		m.w.await(context.Background(), func() bool { return !inUse() })
		idle += lease

		heartbeat, _ := os.ReadFile(filepath.Join(dir, hub.HeartbeatName)) // most directories have none
		if used || !bytes.Equal(heartbeat, seen) {
			idle = 0
			seen = heartbeat
		}
	}
}

// agentsIn returns the hubs and pilots that use a session's directory. The caller holds w.mu.
func (m *Machine) agentsIn(dir string) []*Process {
	return slices.DeleteFunc(slices.Clone(m.w.processes), func(p *Process) bool {
		return p.exited || p.machine != m || sessiondir.Name(p.session) != filepath.Base(dir)
	})
}

func (m *Machine) removeSessionDir(dir string) {
	check(disk.Remove(dir))
	os.Remove(filepath.Dir(dir)) // succeeds only if the directory is empty
}

// clean imitates [host.CleanScript].
func (m *Machine) clean(args []string, out io.Writer) {
	w := m.w
	dir := filepath.Join(args[0], args[1])
	var agents []*Process
	w.awaitFor(context.Background(), time.Duration(number(args[2]))*time.Second/10, func() bool {
		agents = m.agentsIn(dir)
		return len(agents) == 0
	})

	var ending sync.WaitGroup
	for _, p := range agents {
		ending.Go(func() { p.terminate(byZorilla, 2*time.Second) })
	}
	ending.Wait()
	w.await(context.Background(), func() bool { return !slices.ContainsFunc(agents, func(p *Process) bool { return !p.exited }) })

	if args[3] != "true" && len(held.Paths(dir)) > 0 {
		fmt.Fprintln(out, "kept")
	} else {
		m.removeSessionDir(dir)
	}
	fmt.Fprintln(out, "end")
}
