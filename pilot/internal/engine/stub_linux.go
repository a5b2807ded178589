package engine

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A container is the decoded arguments of [Engine.Command].
type container struct {
	Resources
	stub   command.Stub
	mounts []mountns.Bind
}

// attributes are the properties of the program that only a container needs. The stub first sends one byte with its
// three standard streams, and then the attributes. The protocol of package command follows.
type attributes struct {
	GID      int
	Nice     int
	CPUs     unix.CPUSet
	Writable bool // the image must have a writable layer
	Shielded bool
}

// stubMain runs a container with the engine whose settings are in dir, and ends as its program does. The other
// arguments are those of [Engine.Command].
func stubMain(dir, resources string, mounts, stubArgs []string) (int, error) {
	stub, stubErr := command.ParseStub(stubArgs)
	c := container{stub: stub, mounts: parseMounts(mounts)}
	_, resourcesErr := fmt.Sscan(resources, &c.Memory, &c.GPUs)
	if err := cmp.Or(stubErr, resourcesErr); err != nil {
		return 0, err
	}

	var s settings
	data, err := os.ReadFile(filepath.Join(dir, settingsName))
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	if err != nil {
		return 0, fmt.Errorf("read the settings of the container engine: %w", err)
	}

	exit, err := s.run(c)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", s.Name, err)
	}
	return exit.Imitate(), nil
}

// run starts the engine, and returns the program's exit when the container has been removed.
func (s *settings) run(c container) (exit command.Exit, err error) {
	signals := command.CatchSignals()
	if s.Shielded {
		signal.Ignore(unix.SIGUSR1, unix.SIGUSR2)
	}
	if err := process.AdoptOrphans(); err != nil {
		return exit, err
	}

	state, err := os.MkdirTemp(s.Dir, "")
	if err != nil {
		return exit, err
	}
	defer disk.Remove(state)        //nolint:errcheck // Engine.Close tries again
	defer process.KillDescendants() // Podman leaves a pause process

	// An abstract socket leaves no file. It also proves that the container has the host's network.
	address := &net.UnixAddr{Net: "unix", Name: "@zorilla-" + rand.Text()}
	listener, err := net.ListenUnix("unix", address)
	if err != nil {
		return exit, err
	}
	defer listener.Close()

	cmd, err := s.engineCommand(state, c, []string{s.Program, Subcommand, roleInit, address.Name, strconv.Itoa(os.Getuid())})
	if err != nil {
		return exit, err
	}

	log, err := os.Create(filepath.Join(state, "output"))
	if err != nil {
		return exit, err
	}
	defer log.Close()
	cmd.Stdout = log
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return exit, err
	}

	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_, _ = waitFor(cmd.Process.Pid) // an error also means that the engine has gone
	}()
	connected := make(chan *net.UnixConn, 1)
	go accept(listener, connected)

	select {
	case conn := <-connected:
		exit, err = s.runProgram(conn, c.stub, signals)
	case <-exited:
		output, _ := os.ReadFile(log.Name())
		return exit, failure(string(output), errors.New("the container did not start"))
	case sig := <-signals:
		exit.Signal = uint8(sig.(syscall.Signal)) // the program has not started, so it cannot handle the signal
	case <-time.After(startTimeout):
		return exit, fmt.Errorf("the container did not start within %v", startTimeout)
	}

	listener.Close() // an init process that starts from now on exits at once
	if s.Name == podman {
		abandonPodman(cmd, exited)
	}
	select {
	case <-exited:
	case <-time.After(stopTimeout):
	}
	return exit, err
}

// accept sends the first connection from this user or from root to connected. Any user of the host can connect
// to an abstract socket.
func accept(listener *net.UnixListener, connected chan<- *net.UnixConn) {
	for {
		conn, err := listener.AcceptUnix()
		if err != nil {
			return
		}
		peer, err := peerOf(conn)
		if err == nil && (peer == 0 || peer == os.Getuid()) {
			connected <- conn
			return
		}
		conn.Close()
	}
}

// peerOf returns the user ID of the other end of conn, as this process's user namespace maps it.
func peerOf(conn *net.UnixConn) (uid int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	var peer *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err := cmp.Or(controlErr, err); err != nil {
		return 0, err
	}
	return int(peer.Uid), nil
}

// runProgram makes the init process at conn run the stub's program, and closes conn.
func (s *settings) runProgram(conn *net.UnixConn, stub command.Stub, signals <-chan os.Signal) (command.Exit, error) {
	defer conn.Close()
	priority, err := unix.Getpriority(unix.PRIO_PROCESS, 0)
	if err != nil {
		return command.Exit{}, err
	}
	a := attributes{
		GID:      os.Getgid(),
		Nice:     20 - priority, // the system call returns no negative numbers
		Writable: s.Layer != LayerNone,
		Shielded: s.Shielded,
	}
	_ = unix.SchedGetaffinity(0, &a.CPUs) // fails on a host with more than 1024 CPUs, where the set remains empty

	_, _, err = conn.WriteMsgUnix([]byte{0}, unix.UnixRights(0, 1, 2), nil)
	if err == nil {
		err = wire.WriteValue(conn, a)
	}
	if err != nil {
		return command.Exit{}, fmt.Errorf("send the command to the container: %w", err)
	}

	exit, err := stub.Run(conn, command.Client{Signals: signals})
	if errors.Is(err, command.ErrBroken) { // the container was killed, for example at its memory limit
		return command.Exit{Signal: uint8(unix.SIGKILL)}, nil
	}
	return exit, err
}
