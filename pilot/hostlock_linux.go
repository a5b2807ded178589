package pilot

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// A hostLock is a lock that all processes of a user on a host share, whatever their
// session and scratch directory: the name of a socket that nobody talks to. It
// leaves no file behind, and the system releases it when its process ends.
// Containers with a network of their own count as hosts of their own. Another user
// can take these names, and so keep this user's pilots away, but gains nothing by it.
type hostLock struct {
	fd     int
	number int
}

// lockOnHost takes the lock of a kind and number; nil when another process has it.
func lockOnHost(kind string, number int) *hostLock {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	name := "@" + kind + "-" + strconv.Itoa(number)
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: name}); err != nil {
		unix.Close(fd)
		return nil
	}
	return &hostLock{fd, number}
}

func (l *hostLock) release() { unix.Close(l.fd) }

// bindToCores binds this process, and what it starts, to as many processors as it has
// locks: pilots of one user get different ones, those of several users mostly do.
func bindToCores(locks []*hostLock) {
	var all, mine unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil || all.Count() <= len(locks) {
		return
	}
	var cpus []int
	for cpu := 0; len(cpus) < all.Count(); cpu++ {
		if all.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	first := os.Getuid() * 7
	for _, l := range locks {
		mine.Set(cpus[(first+l.number)%len(cpus)])
	}
	eachThread(func(tid int) error { return unix.SchedSetaffinity(tid, &mine) }) //nolint:errcheck // what is offered is bounded in any case
}
