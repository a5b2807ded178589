package daemon

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// A hostLock is a lock shared by all processes of one user on a host, regardless of session and scratch
// directory. It is the name of an abstract unix socket that carries no data. It creates no file, and the
// kernel releases it when the process exits.
//
// A container with its own network namespace counts as a separate host. Another user can bind these names
// and so block this user's pilots, but gains nothing by it.
type hostLock struct {
	fd     int
	number int
}

// lockOnHost acquires the lock with the given kind and number. It returns nil if another process holds it.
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

// bindToCores pins this process and its children to one CPU per lock number. Pilots of one user get different
// CPUs, and pilots of different users usually do.
func bindToCores(numbers []int) {
	var all, mine unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil || all.Count() <= len(numbers) {
		return
	}

	var cpus []int
	for cpu := 0; len(cpus) < all.Count(); cpu++ {
		if all.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}

	first := os.Getuid() * 7
	for _, number := range numbers {
		mine.Set(cpus[(first+number)%len(cpus)])
	}
	eachThread(func(tid int) error { return unix.SchedSetaffinity(tid, &mine) }) //nolint:errcheck // the offer is limited even without pinning
}
