package daemon

import (
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// eachThread calls do for every thread of this process. Linux stores priority and affinity per thread, and
// new threads inherit them. It lists the threads again until it finds no new one.
func eachThread(do func(tid int) error) error {
	done := make(map[int]bool)
	for {
		names, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return do(0) // the threads cannot be listed, so apply do to the current thread only
		}

		more := false
		for _, name := range names {
			tid, err := strconv.Atoi(name.Name())
			if err != nil || done[tid] {
				continue
			}
			done[tid] = true
			more = true
			if err := do(tid); err != nil && !errors.Is(err, unix.ESRCH) {
				return err
			}
		}
		if !more {
			return nil
		}
	}
}

// sessionNice is the highest nice value given to a process session (autogroup). With the maximum value, a
// hub on a busy host could get no CPU time for minutes and be declared dead.
const sessionNice = 10

// renice lowers the CPU priority of this process and its children. The I/O priority follows the CPU
// priority. With autogroup scheduling, a nice value applies only among the processes of one session, so
// renice also lowers the priority of the session.
func renice(nice int) error {
	err := eachThread(func(tid int) error { return unix.Setpriority(unix.PRIO_PROCESS, tid, nice) })
	if !reniceSession(nice) {
		go func() { // retry in the background, so that the pilot's start is not delayed; the goroutine ends with the process at the latest
			for range sessionTries {
				time.Sleep(sessionPause + rand.N(sessionPause)) //nolint:forbidigo // the kernel limits the rate of these changes
				if reniceSession(nice) {
					return
				}
			}
		}()
	}
	return err
}

// Linux lets users without privileges change the priority of a session only if no process on the
// host has done so in the last 100 ms.
const (
	sessionPause = 100 * time.Millisecond
	sessionTries = 300
)

// reniceSession lowers the priority of this process's session. It returns false if it should be
// tried again. Other errors are ignored, because not every kernel has autogroups.
func reniceSession(nice int) bool {
	err := os.WriteFile("/proc/self/autogroup", []byte(strconv.Itoa(min(nice, sessionNice))), 0)
	return !errors.Is(err, unix.EAGAIN)
}

// matchPeerPriority lowers this process's priority to that of the process at the other end of conn, if that process
// has a positive nice value.
func matchPeerPriority(conn *net.UnixConn) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return
	}
	raw.Control(func(fd uintptr) { //nolint:errcheck // lowering the priority is best effort
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err != nil {
			return
		}
		// The system call returns 20 minus the nice value, so that the result is never negative.
		if n, err := unix.Getpriority(unix.PRIO_PROCESS, int(peer.Pid)); err == nil && n < 20 {
			renice(20 - n) //nolint:errcheck // lowering the priority is best effort
		}
	})
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts); err != nil {
		return 0
	}
	return time.Duration(ts.Nano())
}
