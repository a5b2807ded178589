package access

import (
	"cmp"
	"context"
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
	"github.com/zorilla-grid/zorilla/pilot/command"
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
//
// A request without arguments runs the user's shell. Its variables are changes to the server's environment: K=V
// to set, K to unset, or results of [EnvChanges]. If its directory does not exist, the server's is used.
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
	s.running.RLock()
	defer s.running.RUnlock()
	_ = command.Serve(conn, s.start) // the client sees a broken connection
}

// start implements [command.Starter].
func (s *server) start(r command.Request, stdout, stderr io.Writer) (_ *command.Process, err error) {
	if len(r.Argv) == 0 {
		r.Argv = []string{cmp.Or(os.Getenv("SHELL"), "sh")}
	}
	// Env would mistake this path for a variable assignment.
	if before, _, ok := strings.Cut(r.Argv[0], "="); ok && strings.Contains(before, "/") {
		r.Argv = append([]string{"/bin/sh", "-c", `exec "$0" "$@"`}, r.Argv...)
	}
	// Start the program through env, which searches for it with the command's own PATH, directory and
	// namespace.
	cmd := exec.Command("/usr/bin/env", r.Argv...)
	cmd.Dir = s.directory(r.Dir)
	cmd.Env = append(applyEnvChanges(r.Env), "PWD="+cmd.Dir)
	ownGroup(cmd)

	var tty *terminal
	p := new(command.Process)
	if r.Terminal == nil {
		cmd.Stdout = stdout
		cmd.Stderr = stderr
		p.Stdin, err = cmd.StdinPipe()
	} else {
		tty, err = openTerminal(cmd, *r.Terminal, stdout)
		p.Stdin = tty
		p.Resize = tty.resize
	}
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		tty.finish()
		return nil, err
	}

	p.Signal = func(sig syscall.Signal) { _ = cmd.Process.Signal(sig) } // the command may have exited
	p.Wait = func(connected context.Context) (command.Exit, error) {
		defer tty.finish()
		return wait(cmd, s.stopping, connected.Done())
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

// killWait is the time between SIGTERM and SIGKILL for a command whose client has disconnected. MPI
// daemons use it to stop their ranks.
const killWait = 3 * time.Second

// wait waits for the exit of cmd. It stops cmd if one of the channels is closed.
func wait(cmd *exec.Cmd, stopping, disconnected <-chan struct{}) (command.Exit, error) {
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	var kill <-chan time.Time
	for {
		select {
		case <-stopping:
			stopping = nil
			signalGroup(cmd, syscall.SIGTERM)
		case <-disconnected:
			disconnected = nil
			kill = time.After(killWait)
			signalGroup(cmd, syscall.SIGTERM)
		case <-kill:
			signalGroup(cmd, syscall.SIGKILL)
		case err := <-ended:
			if cmd.ProcessState == nil {
				return command.Exit{}, err
			}
			return command.ExitOf(cmd.ProcessState.Sys().(syscall.WaitStatus)), nil
		}
	}
}
