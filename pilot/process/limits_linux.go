package process

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// amplyMany processes are more than anybody needs to count.
const amplyMany = 8192

// RoomToBegin returns an error where a user may have few processes and has most of them. It is for
// the first moment of a program: later the runtime of Go may have died for want of a thread.
func RoomToBegin() error {
	const few, need = 64, 12
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NPROC, &l) != nil || l.Cur >= few {
		return nil
	}
	return RoomForProcesses(need)
}

// RoomForProcesses returns an error unless this user may start so many more processes and
// threads. Without them a program dies in the middle of its work, with words that are
// nobody's. Root has no such limit.
func RoomForProcesses(need int) error {
	var l unix.Rlimit
	if os.Geteuid() == 0 || unix.Getrlimit(unix.RLIMIT_NPROC, &l) != nil || l.Cur >= amplyMany {
		return nil
	}
	if used := threads(os.Getuid()); used+need > int(l.Cur) {
		return fmt.Errorf("%w: it has %d of %d, and some %d more are needed", errProcesses, used, l.Cur, need)
	}
	return nil
}

// leastAddresses is the address space that a program of ours with its C library and threads
// has, in bytes. The runtime of Go reserves much that it never touches.
const leastAddresses = 1900 << 20

// RoomForAddresses returns an error where the limit of address space is too small for that.
func RoomForAddresses() error {
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_AS, &l) != nil || l.Cur >= leastAddresses {
		return nil
	}
	return fmt.Errorf("the limit of address space is %d MB (ulimit -v), and this program needs 2 GB, most of which it never uses; raise it", l.Cur>>20)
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
