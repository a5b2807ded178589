package process

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Descriptors that a guard, the process that starts and supervises a slot's workers, inherits from the
// pilot.
const (
	guardOrders  = 3 + iota // socket on which the guard receives the pilot's requests
	guardReplies            // pipe on which the guard replies to the pilot
	guardLife               // pipe whose only writer is the guard; EOF means that the guard has exited
	guardPilotLock
	guardUseLock
)

const (
	useLockFD  = 100             // descriptor at which workers inherit the useLock file; high, to avoid those of scripts
	orphanTick = 5 * time.Second // interval for reaping orphans while a worker runs
)

// guardArgs returns the arguments that follow a guard's command.
func guardArgs(root string, slot int, shielded, overlayfs bool) []string {
	return []string{root, strconv.Itoa(slot), strconv.FormatBool(shielded), strconv.FormatBool(overlayfs)}
}

// GuardMain is the main function of a guard, the process that starts a slot's workers and cleans up after
// them. args are the arguments that follow the command in Config.Guard. It returns the exit status of the
// process. It must run on the main goroutine of a process that does nothing else.
func GuardMain(args []string) int {
	err := guardMain(args, true)
	if err != nil {
		fmt.Fprintln(os.Stderr, "guard:", err)
		return 1
	}
	return 0
}

func guardMain(args []string, pidfd bool) error {
	if len(args) != 4 {
		return errors.New("expected four arguments: only the pilot should run this command")
	}
	slot, err := strconv.Atoi(args[1])
	if err != nil {
		return fmt.Errorf("invalid slot number: %w", err)
	}

	// Fork all workers from one permanent thread, because the kernel kills a worker when the thread that
	// forked it ends.
	runtime.LockOSThread()

	// A batch scheduler may signal every process of a job, and the pilot decides how to react. The signals
	// are caught, not ignored, because workers would inherit an ignored signal.
	signal.Notify(make(chan os.Signal, 1), unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT,
		unix.SIGUSR1, unix.SIGUSR2, unix.SIGXCPU, unix.SIGPIPE)
	if args[2] == "true" {
		signal.Ignore(unix.SIGUSR1, unix.SIGUSR2) // workers inherit the ignored signals; see Config.Shielded
	}

	if args[3] == "true" {
		if err := mountns.PrepareForOverlayfs(); err != nil {
			return err
		}
	}
	if err := inheritOrphans(); err != nil {
		return err
	}

	SetName(filepath.Base(os.Args[0]))
	CloseOnExec()

	// Duplicate the lock's descriptor without close-on-exec, so that it stays open in the guard and in
	// every worker.
	if _, err = unix.FcntlInt(guardUseLock, unix.F_DUPFD, useLockFD); err != nil {
		_, err = unix.FcntlInt(guardUseLock, unix.F_DUPFD, 10) // fall back to a lower number if the limit on descriptors is low
	}
	if err != nil {
		return fmt.Errorf("duplicate the descriptor of the use lock: %w", err)
	}
	unix.Close(guardUseLock)

	null, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", os.DevNull, err)
	}
	deaths, err := NewSignalPipe()
	if err != nil {
		return err
	}

	g := &guardState{root: args[0], slot: slotPrefix + strconv.Itoa(slot), null: null, deaths: deaths, pidfd: pidfd, ended: -1,
		in: make([]byte, 64<<10), oob: make([]byte, unix.CmsgSpace(16*4))}
	err = g.loop()

	if g.reap() { // without children there are no descendants
		g.killAll()
	}
	if !g.leave {
		removeGroups(g.group)
		err = errors.Join(err, g.clean())
	}
	return err
}

// SetName sets the name of this process in process listings. By default that name comes from the path by
// which the process was started, which may not be the program's own.
func SetName(name string) {
	os.WriteFile("/proc/self/comm", []byte(name), 0) //nolint:errcheck // the name is only informative
}

// CloseOnExec marks all descriptors above 2 as close-on-exec, so that programs do not inherit any that this
// process's ancestors left open.
func CloseOnExec() {
	d, err := os.Open("/proc/self/fd")
	if err != nil {
		for fd := range 256 {
			if fd > 2 {
				unix.CloseOnExec(fd)
			}
		}
		return
	}

	defer d.Close()
	names, _ := d.Readdirnames(-1)
	for _, n := range names {
		if fd, err := strconv.Atoi(n); err == nil && fd > 2 {
			unix.CloseOnExec(fd)
		}
	}
}

// guardState is the state of a guard. It is used by a single goroutine that is locked to its thread.
type guardState struct {
	root, slot string
	null       int
	deaths     SignalPipe
	pidfd      bool // request a pidfd for each worker

	in   []byte // receive buffer; the first g.have bytes are not handled yet
	have int
	oob  []byte
	fds  []int // received descriptors that are not used yet
	out  []byte

	common []string // environment variables that the last worker got as Spec.Common, which the next may reuse
	limits []Limit  // the limits that this process has set last

	mount guardMount
	leave bool // the pilot is exiting cleanly

	ownPeak uint64 // the guard's own peak resident set in bytes, when it was last read

	pid      int // the worker's process ID; 0 if none runs
	seq      uint64
	group    string // control group of the last worker; "" if it had none
	outputs  outputs
	ended    int // descriptor that becomes readable when the worker has ended; -1 if none
	killed   bool
	killAt   time.Time // when to send SIGKILL; zero means never
	exit     exited
	reaped   bool      // the worker has been reaped
	behind   bool      // reap stopped at its limit, so more children may be dead
	reportAt time.Time // when to send the start report in out; zero if it has been sent
}

var errPilotGone = errors.New("the pilot has exited")

// loop serves the pilot until it leaves or dies.
func (g *guardState) loop() error {
	for {
		fds := []unix.PollFd{{Fd: guardOrders, Events: unix.POLLIN}, {Fd: int32(g.ended), Events: unix.POLLIN}}
		var timeout time.Duration = -1
		if g.pid == 0 {
			fds = fds[:1]
		} else {
			timeout = orphanTick
			if g.behind {
				timeout = 0
			}
			for _, at := range []time.Time{g.killAt, g.reportAt} {
				if !at.IsZero() {
					timeout = max(0, min(timeout, time.Until(at)))
				}
			}
		}

		n, err := wait(fds, timeout)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("poll: %w", err)
		}
		if n > 0 && fds[0].Revents != 0 {
			if err := g.receive(); err != nil {
				if errors.Is(err, errPilotGone) {
					return nil
				}
				return err
			}
			if g.leave {
				return nil
			}
		}

		if g.pid == 0 {
			continue
		}
		if !g.killAt.IsZero() && !time.Now().Before(g.killAt) {
			g.killAt = time.Time{}
			(&killer{list: g.descendants}).pass() //nolint:errcheck // remaining processes are killed again when the worker exits
			if !g.reaped {                        // do not signal a reaped worker, whose process ID may have been reused
				unix.Kill(g.pid, unix.SIGKILL) //nolint:errcheck // the process may have exited already
			}
		}

		ready := len(fds) > 1 && fds[1].Revents != 0
		more := false
		if ready || n <= 0 || g.reaped {
			more = g.reap()
		}
		if g.reaped {
			if err := g.report(more); err != nil {
				return nil // the pilot has gone
			}
		} else if ready && g.pid != 0 {
			// The worker is still running, so this kernel creates pidfds but cannot poll them. Wait in a
			// thread instead.
			unix.Close(g.ended)
			g.pidfd = false
			g.watch()
		}

		if !g.reportAt.IsZero() && !time.Now().Before(g.reportAt) {
			if g.reportStart() != nil {
				return nil // the pilot has gone
			}
		}
	}
}

// reportStart sends the report of the worker's start, unless it has been sent.
func (g *guardState) reportStart() error {
	if g.reportAt.IsZero() {
		return nil
	}
	g.reportAt = time.Time{}
	return g.send(g.out)
}

// wait waits until one of the descriptors is ready. A negative timeout means no limit.
func wait(fds []unix.PollFd, timeout time.Duration) (int, error) {
	if timeout < 0 {
		return unix.Ppoll(fds, nil, nil)
	}
	limit := unix.NsecToTimespec(int64(timeout))
	return unix.Ppoll(fds, &limit, nil)
}

// receive reads the available orders and handles the complete frames.
func (g *guardState) receive() error {
	n, oobn, _, _, err := unix.Recvmsg(guardOrders, g.in[g.have:], g.oob, unix.MSG_CMSG_CLOEXEC)
	switch {
	case errors.Is(err, unix.EINTR):
		return nil
	case err != nil || n == 0:
		return errPilotGone
	}

	if oobn > 0 {
		msgs, err := unix.ParseSocketControlMessage(g.oob[:oobn])
		if err != nil {
			return fmt.Errorf("receive file descriptors from the pilot: %w", err)
		}
		for _, m := range msgs {
			if fds, err := unix.ParseUnixRights(&m); err == nil {
				g.fds = append(g.fds, fds...)
			}
		}
	}

	g.have += n
	rest := g.in[:g.have]
	for {
		size, err := frameLen(rest)
		if err != nil {
			return err
		}
		if size == 0 || size > len(rest) {
			if size > len(g.in) {
				bigger := make([]byte, size)
				g.have = copy(bigger, rest)
				g.in = bigger
				return nil
			}
			break
		}

		f := &fields{b: rest[frameHeader:size]}
		switch frameKind(rest[4]) {
		case frameLaunch:
			l := f.launch()
			if f.err != nil {
				return f.err
			}
			if l.keep {
				l.common = g.common
			}
			l.useViewName()
			g.common = l.common
			if err := g.launch(l); err != nil {
				return err
			}
		case frameKill:
			seq := f.number()
			grace := time.Duration(f.number())
			if f.err != nil {
				return f.err
			}
			g.kill(seq, grace)
		case frameLeave:
			g.leave = true
			return nil
		default:
			return fmt.Errorf("%w: kind %d", errFrame, rest[4])
		}
		rest = rest[size:]
	}

	g.have = copy(g.in, rest)
	return nil
}

// clean does the cleanup for a pilot that has died. It removes the slot's working directories. The last
// guard also removes the lock files.
func (g *guardState) clean() error {
	root, err := disk.OpenPrivate(g.root)
	if err != nil {
		return nil // another guard process has already removed the root, or another user has taken its path
	}
	defer root.Close()
	if err := removeSlot(root, g.slot); err != nil {
		return err
	}
	if names, err := slotDirs(root); err != nil || len(names) > 0 {
		return nil
	}
	return removeLocks(root)
}

func (g *guardState) send(b []byte) error {
	g.out = b
	for len(b) > 0 {
		n, err := unix.Write(guardReplies, b)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return errPilotGone
		}
		b = b[n:]
	}
	return nil
}
