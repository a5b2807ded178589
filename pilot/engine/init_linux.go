package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// initMain is the first process of a container. It starts the program that the stub at address requests, and
// returns when the program has ended or the stub has closed the connection. User is the stub's user ID.
func initMain(address, user string) error {
	uid, err := strconv.Atoi(user)
	if err != nil {
		return err
	}
	// A batch scheduler may signal every process of a job. The signals are caught, because the program would
	// inherit an ignored signal.
	signal.Notify(make(chan os.Signal, 1), forwarded...)
	runtime.LockOSThread() // the program inherits the CPUs and the priority of this thread
	if err := process.AdoptOrphans(); err != nil {
		return err
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: address})
	if err != nil {
		return fmt.Errorf("the container does not have the host's network: %w", err)
	}
	defer conn.Close()
	streams, err := receiveStreams(conn)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(conn)
	var req request
	if err := decoder.Decode(&req); err != nil {
		return fmt.Errorf("read the command: %w", err)
	}
	var r result
	pid, err := req.start(conn, uid, streams)
	if err == nil {
		go forwardSignals(decoder, pid)
		r.Status, err = waitFor(pid)
		process.KillDescendants()
	}
	if err != nil {
		r.Error = err.Error()
	}
	return json.NewEncoder(conn).Encode(r)
}

// receiveStreams returns the descriptors of the stub's standard input, output and error.
func receiveStreams(conn *net.UnixConn) ([]uintptr, error) {
	control := make([]byte, unix.CmsgSpace(3*4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, fmt.Errorf("receive the standard streams: %w", err)
	}
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) == 1 {
		fds, _ = unix.ParseUnixRights(&messages[0]) // the count is checked below
	}
	if len(fds) != 3 {
		return nil, errors.New("the engine blocks the standard streams")
	}
	return []uintptr{uintptr(fds[0]), uintptr(fds[1]), uintptr(fds[2])}, nil
}

// start starts the program in a new process group, and returns its process ID.
func (r *request) start(stub *net.UnixConn, uid int, streams []uintptr) (pid int, err error) {
	// Apptainer only prints a warning if it cannot create the writable layer.
	var root unix.Statfs_t
	if r.Writable && unix.Statfs("/", &root) == nil && root.Flags&unix.ST_RDONLY != 0 {
		return 0, errors.New("the container has no writable layer")
	}
	attr := &syscall.ProcAttr{
		Dir:   string(r.Dir),
		Env:   convert[string](r.Env),
		Files: streams,
		Sys:   &syscall.SysProcAttr{Setpgid: true},
	}
	if err := becomeUser(stub, uid, r.GID, attr.Sys); err != nil {
		return 0, err
	}
	if r.Shielded {
		signal.Ignore(unix.SIGUSR1, unix.SIGUSR2)
	}
	unix.Umask(r.Umask)
	// These calls matter only for Docker, and fail only if its daemon has fewer CPUs or a lower priority.
	_ = unix.SchedSetaffinity(0, &r.CPUs)
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, r.Nice)

	argv := convert[string](r.Argv)
	path, err := process.Find(argv[0], attr.Dir, attr.Env)
	if err != nil {
		return 0, err
	}
	pid, err = syscall.ForkExec(path, argv, attr)
	if err != nil {
		return 0, fmt.Errorf("start %s in the container: %w", argv[0], err)
	}
	return pid, nil
}

// becomeUser makes the program run with the host's user ID uid, by changing either this process or attr. It
// returns an error if the stub belongs to another user.
func becomeUser(stub *net.UnixConn, uid, gid int, attr *syscall.SysProcAttr) error {
	peer, err := peerOf(stub)
	switch self := os.Getuid(); {
	case err != nil:
		return err
	case peer == self && self == uid: // Apptainer, or the user is root
		return nil
	case peer == self:
		// Rootless Podman shows the user as root. Its option --userns=keep-id needs subordinate user IDs,
		// which the accounts of most clusters lack.
		attr.Cloneflags = unix.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: self, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: os.Getgid(), Size: 1}}
		return nil
	case peer == uid && self == 0: // Docker, whose root directory belongs to root
		return errors.Join(os.Chown("/", uid, gid), syscall.Setgid(gid), syscall.Setuid(uid))
	}
	return fmt.Errorf("the engine does not run containers as user %d", uid)
}

// forwardSignals sends each signal that the stub reports to a process group. It kills the group when the
// connection closes.
func forwardSignals(stub *json.Decoder, group int) {
	for {
		var sig syscall.Signal
		if stub.Decode(&sig) != nil {
			_ = unix.Kill(-group, unix.SIGKILL) // the program may have ended
			_ = unix.Kill(group, unix.SIGKILL)  // the program may have left its group
			return
		}
		_ = unix.Kill(-group, sig)
	}
}

// waitFor reaps children until the process pid has ended, and returns its status.
func waitFor(pid int) (syscall.WaitStatus, error) {
	for {
		var status syscall.WaitStatus
		reaped, err := syscall.Wait4(-1, &status, 0, nil)
		if reaped == pid || err != nil && !errors.Is(err, unix.EINTR) {
			return status, err
		}
	}
}
