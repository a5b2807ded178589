package enter

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
)

// limitedNice is the nice value of a program with [Limits]. It keeps the program's threads from starving the pilot,
// which measures them.
const limitedNice = 10

// preferForOOMKiller makes this process and its descendants the first that the kernel kills when the host is out of
// memory. They cannot undo that, because a sandbox cannot write to /proc.
func preferForOOMKiller() error {
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0); err != nil {
		return fmt.Errorf("set the OOM score: %w", err)
	}
	return nil
}

// applyLimits applies s.Limits to the calling thread, which must have set no_new_privs.
func (s Spec) applyLimits() error {
	limits := map[int]uint64{
		unix.RLIMIT_NICE:   0,
		unix.RLIMIT_RTPRIO: 0,
		unix.RLIMIT_CORE:   1, // unlike 0, this also stops dumps to a program, which stores them outside the sandbox
	}
	// Before Linux 5.14, RLIMIT_NPROC counts all threads of the user, not only those in a user namespace.
	if s.Sandbox.HasNamespaces() && restrict.KernelIsAtLeast(5, 14) {
		limits[unix.RLIMIT_NPROC] = uint64(s.Limits.Threads)
	}

	for resource, limit := range limits {
		var old unix.Rlimit
		err := unix.Getrlimit(resource, &old)
		if err == nil {
			limit = min(limit, old.Max)
			err = unix.Setrlimit(resource, &unix.Rlimit{Cur: limit, Max: limit})
		}
		if err != nil {
			return fmt.Errorf("set resource limit %d: %w", resource, err)
		}
	}

	if err := s.Limits.lowerPriority(); err != nil {
		return fmt.Errorf("lower the priority: %w", err)
	}
	return restrict.KeepLimits()
}

// lowerPriority lowers the CPU and I/O priority of the calling thread.
func (l Limits) lowerPriority() error {
	err := unix.Setpriority(unix.PRIO_PROCESS, 0, limitedNice)
	if errors.Is(err, unix.EACCES) { // the priority is already lower
		err = nil
	}
	if err != nil || !l.Idle {
		return err
	}
	const process, idleClass = 1, 3 << 13 // see ioprio_set(2)
	if _, _, errno := unix.Syscall(unix.SYS_IOPRIO_SET, process, 0, idleClass); errno != 0 {
		return errno
	}
	return unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_IDLE, Nice: lowestPriority}, 0)
}
