package process

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// highProcessLimit is a process limit so high that counting the user's processes is unnecessary.
const highProcessLimit = 8192

// CheckStartupLimit returns an error if the user has a low process limit and has nearly reached it. A program
// should call it first, because the Go runtime crashes when it cannot create a thread.
func CheckStartupLimit() error {
	const few, need = 64, 12
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NPROC, &l) != nil || l.Cur >= few {
		return nil
	}
	return CheckProcessLimit(need)
}

// CheckProcessLimit returns an error unless this user may start need more processes and threads. Without
// them, a program would crash in the middle of its work with an obscure message. Root has no such limit.
func CheckProcessLimit(need int) error {
	var l unix.Rlimit
	if os.Geteuid() == 0 || unix.Getrlimit(unix.RLIMIT_NPROC, &l) != nil || l.Cur >= highProcessLimit {
		return nil
	}
	if used := threads(os.Getuid()); used+need > int(l.Cur) {
		return fmt.Errorf("zorilla needs about %d more threads, and %d of %d are in use: %w", need, used, l.Cur, errProcesses)
	}
	return nil
}

// minAddressSpace is the address space in bytes that a Zorilla program needs, including its C library and
// threads. The Go runtime reserves much address space that it never uses.
const minAddressSpace = 1900 << 20

// CheckAddressSpace returns an error if the limit on address space is too low for a Zorilla program.
func CheckAddressSpace() error {
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_AS, &l) != nil || l.Cur >= minAddressSpace {
		return nil
	}
	err := fmt.Errorf("virtual memory is limited to %d MB, but zorilla needs to reserve 2 GB", l.Cur>>20)
	return hint.Errorf(err, "raise the limit with ulimit -v")
}

// Restricts reports whether the limit permits less memory or fewer processes than this process has.
func (l Limit) Restricts() bool {
	switch l.Resource {
	case unix.RLIMIT_AS, unix.RLIMIT_DATA, unix.RLIMIT_NPROC:
		var own unix.Rlimit
		return unix.Getrlimit(l.Resource, &own) != nil || l.Soft < own.Cur
	}
	return false
}

// Allowed reports whether a worker can get the limit. Its guard and helper processes get the limit too, and the Go
// runtime crashes without enough address space or threads.
func (l Limit) Allowed() bool {
	const spareThreads = 256

	switch {
	case !l.Restricts():
		return true
	case l.Resource == unix.RLIMIT_NPROC:
		return l.Soft >= uint64(threads(os.Getuid())+spareThreads)
	}
	return l.Soft >= minAddressSpace
}

// set gives this process the limit, or the nearest one that its hard limit permits.
func (l Limit) set() {
	var own unix.Rlimit
	if unix.Getrlimit(l.Resource, &own) == nil {
		own.Cur = min(l.Soft, own.Max)
		unix.Setrlimit(l.Resource, &own) //nolint:errcheck // any soft limit up to the hard one is permitted
	}
}

// threads counts the visible threads of a user.
func threads(uid int) (n int) {
	all, _ := processes() // without /proc none is visible
	for _, p := range all {
		var st unix.Stat_t
		if unix.Stat("/proc/"+strconv.Itoa(p.PID), &st) == nil && int(st.Uid) == uid {
			n += p.Threads
		}
	}
	return n
}
