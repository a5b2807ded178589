package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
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
	command.CatchSignals()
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
	var a attributes
	if err := wire.ReadValue(conn, 0, &a); err != nil {
		return fmt.Errorf("read the command: %w", err)
	}

	return command.Serve(conn, func(r command.Request, _, _ io.Writer) (*command.Process, error) {
		attr := &syscall.ProcAttr{Dir: r.Dir, Env: r.Env, Files: streams, Sys: &syscall.SysProcAttr{Setpgid: true}}
		if err := a.apply(conn, uid, attr.Sys); err != nil {
			return nil, err
		}
		return start(r, attr)
	})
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

// apply makes the program get the attributes and the user ID uid, by changing either the calling thread or attr.
func (a *attributes) apply(stub *net.UnixConn, uid int, attr *syscall.SysProcAttr) error {
	// Apptainer only prints a warning if it cannot create the writable layer.
	var root unix.Statfs_t
	if a.Writable && unix.Statfs("/", &root) == nil && root.Flags&unix.ST_RDONLY != 0 {
		return errors.New("the container has no writable layer")
	}
	if err := becomeUser(stub, uid, a.GID, attr); err != nil {
		return err
	}

	if a.Shielded {
		signal.Ignore(unix.SIGUSR1, unix.SIGUSR2)
	}
	// These calls matter only for Docker, and fail only if its daemon has fewer CPUs or a lower priority.
	_ = unix.SchedSetaffinity(0, &a.CPUs)
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, a.Nice)
	return nil
}

// start starts the program of a request.
func start(r command.Request, attr *syscall.ProcAttr) (*command.Process, error) {
	if err := os.MkdirAll(r.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("create the working directory in the container: %w", err)
	}
	path, err := process.Find(r.Argv[0], r.Dir, r.Env)
	if err != nil {
		return nil, err
	}

	var began unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &began) // the clock of files' time stamps, which always exists
	var pid int
	r.Umask.During(func() { pid, err = syscall.ForkExec(path, r.Argv, attr) })
	if err != nil {
		return nil, fmt.Errorf("start %s in the container: %w", r.Argv[0], err)
	}

	signalGroup := func(sig syscall.Signal) { _ = unix.Kill(-pid, sig) } // the program may have ended
	wait := func(connected context.Context) (command.Exit, error) {
		stop := context.AfterFunc(connected, func() {
			signalGroup(unix.SIGKILL)
			_ = unix.Kill(pid, unix.SIGKILL) // the program may have left its group
		})
		status, err := waitFor(pid)
		stubWaits := stop()
		process.KillDescendants()

		exit := command.ExitOf(status)
		if r.FindDiscarded && stubWaits {
			exit.Discarded = reportLayer(time.Unix(began.Unix()))
		}
		return exit, err
	}
	return &command.Process{Signal: signalGroup, Wait: wait}, nil
}

// reportLayer returns a report of the files that were written to the container's layer since a time. It searches the
// root directory, because each engine stores the layer in another way, and some hide it from the user.
func reportLayer(since time.Time) []byte {
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil
	}

	isMountPoint := make(map[string]bool)
	for _, m := range mounts {
		isMountPoint[m.Mountpoint] = true
	}
	return discarded.ReportRoot("/", since, func(name string) bool { return isMountPoint[name] })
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
	case peer == uid && self == 0: // Docker
		return errors.Join(chownMountParents(uid, gid), syscall.Setgid(gid), syscall.Setuid(uid))
	}
	return fmt.Errorf("the engine does not run containers as user %d", uid)
}

// chownMountParents gives the user the directories that Docker has created as root: the root directory, and the
// parents of the mount points in it.
func chownMountParents(uid, gid int) error {
	mounts, err := mountinfo.GetMounts(nil)
	root := slices.IndexFunc(mounts, func(m *mountinfo.Info) bool { return m.Mountpoint == "/" })
	if err != nil || root < 0 {
		return cmp.Or(err, errors.New("the container has no root mount"))
	}

	dirs := map[string]bool{"/": true}
	for _, m := range mounts {
		for dir := filepath.Dir(m.Mountpoint); m.Parent == mounts[root].ID && !dirs[dir]; dir = filepath.Dir(dir) {
			dirs[dir] = true
		}
	}
	for dir := range dirs {
		err = cmp.Or(err, os.Lchown(dir, uid, gid))
	}
	return err
}

// waitFor reaps children until the process pid has ended, and returns its status.
func waitFor(pid int) (syscall.WaitStatus, error) {
	for {
		var status syscall.WaitStatus
		reaped, err := syscall.Wait4(-1, &status, 0, nil)
		if reaped == pid || (err != nil && !errors.Is(err, unix.EINTR)) {
			return status, err
		}
	}
}
