package engine

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A container is the decoded arguments of [Engine.Command].
type container struct {
	Resources
	argv   []string
	mounts []mountns.Bind
}

// A request describes the program that the init process must start. The stub first sends one byte with its three
// standard streams, and then the request as JSON. After that it sends the numbers of signals.
type request struct {
	Argv, Env [][]byte
	Dir       []byte
	GID       int
	Umask     int
	Nice      int
	CPUs      unix.CPUSet
	Writable  bool // the image must have a writable layer
	Shielded  bool
}

// A result is the only reply of the init process.
type result struct {
	Status syscall.WaitStatus
	Error  string // why the program could not be started, or empty
}

// forwarded lists the signals that the stub sends to the program's process group.
var forwarded = []os.Signal{unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGCONT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGXCPU}

// stubMain runs a container with the engine whose settings are in dir, and returns the exit status of its program.
func stubMain(dir string, c container) (int, error) {
	var s settings
	data, err := os.ReadFile(filepath.Join(dir, settingsName))
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	if err != nil {
		return 0, fmt.Errorf("read the settings of the container engine: %w", err)
	}
	r, err := s.run(c)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%s: %w", s.Name, err)
	case r.Error != "":
		return 0, errors.New(r.Error)
	case r.Status.Signaled():
		process.DieOf(r.Status.Signal())
		return 128 + int(r.Status.Signal()), nil
	}
	return r.Status.ExitStatus(), nil
}

// run starts the engine, and returns the program's result when the container has been removed.
func (s *settings) run(c container) (result, error) {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, forwarded...)
	if s.Shielded {
		signal.Ignore(unix.SIGUSR1, unix.SIGUSR2)
	}
	if err := process.AdoptOrphans(); err != nil {
		return result{}, err
	}
	state, err := os.MkdirTemp(s.Dir, "")
	if err != nil {
		return result{}, err
	}
	defer disk.Remove(state)        //nolint:errcheck // Engine.Close tries again
	defer process.KillDescendants() // Podman leaves a pause process

	// An abstract socket leaves no file. It also proves that the container has the host's network.
	address := &net.UnixAddr{Net: "unix", Name: "@zorilla-" + rand.Text()}
	listener, err := net.ListenUnix("unix", address)
	if err != nil {
		return result{}, err
	}
	defer listener.Close()
	cmd, err := s.engineCommand(state, c, []string{s.Program, Subcommand, roleInit, address.Name, strconv.Itoa(os.Getuid())})
	if err != nil {
		return result{}, err
	}
	log, err := os.Create(filepath.Join(state, "output"))
	if err != nil {
		return result{}, err
	}
	defer log.Close()
	cmd.Stdout = log
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return result{}, err
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_, _ = waitFor(cmd.Process.Pid) // an error also means that the engine has gone
	}()
	connected := make(chan *net.UnixConn, 1)
	go accept(listener, connected)

	var r result
	select {
	case conn := <-connected:
		r, err = s.serve(conn, c.argv, signals)
	case <-exited:
		output, _ := os.ReadFile(log.Name())
		return r, failure(string(output), errors.New("the container did not start"))
	case sig := <-signals:
		r.Status = syscall.WaitStatus(sig.(syscall.Signal)) // the program has not started, so it cannot handle the signal
	case <-time.After(startTimeout):
		return r, fmt.Errorf("the container did not start within %v", startTimeout)
	}
	listener.Close() // an init process that starts from now on exits at once
	if s.Name == podman {
		abandonPodman(cmd, exited)
	}
	select {
	case <-exited:
	case <-time.After(stopTimeout):
	}
	return r, err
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

// serve makes the init process at conn start argv, and forwards signals until the program has ended. It closes
// conn.
func (s *settings) serve(conn *net.UnixConn, argv []string, signals <-chan os.Signal) (result, error) {
	defer conn.Close()
	req, err := s.newRequest(argv)
	if err != nil {
		return result{}, err
	}
	encoder := json.NewEncoder(conn)
	_, _, err = conn.WriteMsgUnix([]byte{0}, unix.UnixRights(0, 1, 2), nil)
	if err == nil {
		err = encoder.Encode(req)
	}
	if err != nil {
		return result{}, fmt.Errorf("send the command to the container: %w", err)
	}
	ended := make(chan result, 1)
	go func() {
		var r result
		if json.NewDecoder(io.LimitReader(conn, 1<<16)).Decode(&r) != nil {
			r = result{Status: syscall.WaitStatus(unix.SIGKILL)} // the container was killed, for example at its memory limit
		}
		ended <- r
	}()
	for {
		select {
		case sig := <-signals:
			_ = encoder.Encode(sig) // the program may have ended
		case r := <-ended:
			return r, nil
		}
	}
}

// newRequest returns the request that starts argv with the attributes of this process.
func (s *settings) newRequest(argv []string) (*request, error) {
	dir, dirErr := os.Getwd()
	priority, priorityErr := unix.Getpriority(unix.PRIO_PROCESS, 0)
	r := &request{
		Argv:     convert[[]byte](argv),
		Env:      convert[[]byte](os.Environ()),
		Dir:      []byte(dir),
		GID:      os.Getgid(),
		Umask:    unix.Umask(0o077),
		Nice:     20 - priority, // the system call returns no negative numbers
		Writable: s.Layer != LayerNone,
		Shielded: s.Shielded,
	}
	_ = unix.SchedGetaffinity(0, &r.CPUs) // fails on a host with more than 1024 CPUs, where the set remains empty
	return r, cmp.Or(dirErr, priorityErr)
}

// convert converts between lists of strings and lists of byte slices.
func convert[To, From string | []byte](list []From) []To {
	converted := make([]To, len(list))
	for i, text := range list {
		converted[i] = To(text)
	}
	return converted
}
