package access

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// ServerSubcommand is the first argument with which the pilot's binary must call [ServerMain].
const ServerSubcommand = "commands"

type server struct {
	root     string        // the job's directory, as commands see it
	stopping chan struct{} // closed after SIGTERM
	running  sync.RWMutex  // each command holds a read lock
}

// ServerMain is the command server. Its standard input is a listening socket, and $PWD is the
// default directory of its commands. Root is the job's directory.
//
// The pilot starts the server as it starts a worker. So the commands inherit the worker's
// environment, network and mounts, and the guard kills what they leave behind. The server trusts
// every client; the pilot decides who may connect. After SIGTERM the server forwards the signal
// to its commands, and returns when they have exited.
func ServerMain(root string) error {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	l, err := net.FileListener(os.Stdin)
	if err != nil {
		return err
	}
	s := &server{root: root, stopping: make(chan struct{})}
	go Serve(l, wire.MaxSlots, s.serve)
	<-stop
	close(s.stopping)
	s.running.Lock()
	return l.Close()
}

func (s *server) serve(conn net.Conn) {
	var first start
	if wire.ReadValue(conn, wire.MaxFrame, &first) != nil {
		return
	}
	s.running.RLock()
	defer s.running.RUnlock()
	l, disconnected := &link{conn: conn}, make(chan struct{})
	status := uint8(127)
	p, err := s.start(l, &first)
	go func() { defer close(disconnected); handleClientFrames(l, p) }()
	if err != nil {
		fmt.Fprintln(output{l, true}, err)
	} else {
		status = p.wait(s.stopping, disconnected)
	}
	l.send(frame{Exit: &status}) //nolint:errcheck // fails only if the client has disconnected
	// Wait for the client to disconnect. Closing with unread input would reset the connection, and could
	// lose the last frames.
	select {
	case <-disconnected:
	case <-time.After(RequestTimeout):
	}
}

// A child is a command that the server has started.
type child struct {
	cmd      *exec.Cmd
	stdin    io.WriteCloser
	terminal *terminal // nil if the command uses pipes
}

func (s *server) start(l *link, first *start) (*child, error) {
	arguments, err := wire.DecodeArguments(first.Arguments)
	if err != nil {
		return nil, err
	}
	if len(arguments.Args) == 0 {
		arguments.Args = []string{cmp.Or(os.Getenv("SHELL"), "sh")}
	}
	// Env would mistake this path for a variable assignment.
	if before, _, ok := strings.Cut(arguments.Args[0], "="); ok && strings.Contains(before, "/") {
		arguments.Args = append([]string{"/bin/sh", "-c", `exec "$0" "$@"`}, arguments.Args...)
	}
	// Start the program through env, which searches for it with the command's own PATH, directory and
	// namespace.
	cmd := exec.Command("/usr/bin/env", arguments.Args...)
	cmd.Dir = s.directory(string(first.Dir))
	cmd.Env = append(applyEnvChanges(arguments.Env), "PWD="+cmd.Dir)
	p := &child{cmd: cmd}
	ownGroup(cmd)
	if first.Terminal == nil {
		cmd.Stdout, cmd.Stderr = output{l, false}, output{l, true}
		p.stdin, err = cmd.StdinPipe()
	} else if p.terminal, err = openTerminal(cmd, *first.Terminal, output{l, false}); err == nil {
		p.stdin = p.terminal
	}
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		p.terminal.finish()
		return nil, err
	}
	return p, nil
}

// directory returns the working directory for a command. A script may have created a directory
// inside the job's directory on another host, so such a directory is created here too.
func (s *server) directory(wanted string) string {
	if strings.HasPrefix(wanted+"/", s.root+"/") && os.MkdirAll(wanted, 0o777) == nil {
		return wanted
	}
	if info, err := os.Stat(wanted); err == nil && info.IsDir() {
		return wanted
	}
	return os.Getenv("PWD")
}

// handleClientFrames applies the client's input, signals and resizes to p until the client disconnects. p
// is nil if the command did not start.
func handleClientFrames(l *link, p *child) {
	input := make(chan frame, window)
	defer close(input)
	go func() {
		for f := range input {
			_, err := p.stdin.Write(f.Stdin)
			if f.EOF {
				p.stdin.Close()
			} else if err == nil {
				l.send(frame{Taken: true}) //nolint:errcheck // receive reports a broken connection
			}
		}
	}()
	for {
		switch f, err := l.receive(); {
		case err != nil:
			return
		case p == nil:
		case f.Signal != 0:
			p.cmd.Process.Signal(syscall.Signal(f.Signal)) //nolint:errcheck // the command may have exited
		case f.Resize != nil:
			p.terminal.resize(*f.Resize)
		case len(input) == window: // the client sent more unacknowledged input frames than allowed
			return
		default:
			input <- f
		}
	}
}

// killWait is the time between SIGTERM and SIGKILL for a command whose client has disconnected. MPI
// daemons use it to stop their ranks.
const killWait = 3 * time.Second

func (p *child) wait(stopping, disconnected <-chan struct{}) uint8 {
	ended := make(chan error, 1)
	go func() { ended <- p.cmd.Wait() }()
	var kill <-chan time.Time
	for {
		select {
		case <-stopping:
			stopping = nil
			signalGroup(p.cmd, syscall.SIGTERM)
		case <-disconnected:
			disconnected, kill = nil, time.After(killWait)
			signalGroup(p.cmd, syscall.SIGTERM)
		case <-kill:
			signalGroup(p.cmd, syscall.SIGKILL)
		case err := <-ended:
			p.terminal.finish()
			return statusOf(err)
		}
	}
}

func statusOf(err error) uint8 {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return 0 // success, or sending output failed and the status will not arrive either
	}
	return uint8(process.ShellStatus(exit.ProcessState))
}

// output sends a command's output as frames. It relies on io.Copy to write at most maxData bytes at a
// time.
type output struct {
	link   *link
	stderr bool
}

func (o output) Write(p []byte) (int, error) {
	if o.stderr {
		return len(p), o.link.send(frame{Stderr: p})
	}
	return len(p), o.link.send(frame{Stdout: p})
}
