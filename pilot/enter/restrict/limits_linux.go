//go:build amd64 || arm64

package restrict

import (
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/internal/filter"
)

// The requests of ioctl(2) that allocate disk space as fallocate(2) does; see linux/falloc.h and xfs_fs.h.
const (
	reserveSpace    = 0x40305828
	reserveSpace64  = 0x4030582a
	zeroRange       = 0x40305839
	allocateSpace   = 0x4030580a
	allocateSpace64 = 0x40305824
)

// KeepLimits installs a filter on the calling thread that denies the system calls with which a program could evade
// a guest's limits. The caller must be locked to its thread, and must have set no_new_privs. It must also call
// [Seccomp], which denies the calls of other ABIs.
func KeepLimits() error {
	rules := []filter.Rule{
		// OpenMP and MPI programs pin their threads, and some exit if that fails.
		ignore(unix.SYS_SCHED_SETAFFINITY),
		ignore(unix.SYS_IOPRIO_SET),
		// The pilot cannot list the open files of a process that is not dumpable.
		ignore(unix.SYS_PRCTL, filter.Is(0, unix.PR_SET_DUMPABLE)),
		// The memory of these objects belongs to no process or mount. Libraries fall back to /dev/shm.
		absent(unix.SYS_MEMFD_CREATE),
		absent(unix.SYS_MEMFD_SECRET),
		absent(unix.SYS_SHMGET),
		absent(unix.SYS_MSGGET),
		absent(unix.SYS_SEMGET),
		// One call could fill the disk between two polls. The C library falls back to writing.
		fail(unix.SYS_FALLOCATE, unix.EOPNOTSUPP),
	}
	for _, request := range []uint32{reserveSpace, reserveSpace64, zeroRange, allocateSpace, allocateSpace64} {
		rules = append(rules, deny(unix.SYS_IOCTL, filter.Is(1, request)))
	}

	_, err := filter.Filter{Rules: rules, Default: filter.Allow}.Install(0)
	return err
}
