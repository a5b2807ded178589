//go:build unix

package batchjob

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// The processes of srun hold record locks (fcntl(2)). Such a lock stays through exec and
// goes when its process ends, however that happens.

// openForLocks opens a file that stays open in the program that this process becomes.
func openForLocks(path string) (uintptr, error) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CREAT, 0o600)
	if err != nil {
		return 0, fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	const high = 100 // shell scripts use low numbers as their own
	moved, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD, high)
	return uintptr(moved), err
}

func lockByte(fd uintptr, command int, kind int16, at int) error {
	for {
		if err := unix.FcntlFlock(fd, command, &unix.Flock_t{Type: kind, Start: int64(at), Len: 1}); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// registerTask makes this process one that gets the signals for the processes of srun.
func (j *Allocation) registerTask() error {
	fd, err := openForLocks(filepath.Join(j.file(tasksName), strconv.Itoa(os.Getpid())))
	if err != nil {
		return err
	}
	return lockByte(fd, unix.F_SETLK, unix.F_WRLCK, 0)
}

// taskProcesses lists the processes of srun that run now.
func (j *Allocation) taskProcesses() (pids []int) {
	list, _ := os.ReadDir(j.file(tasksName))
	for _, entry := range list {
		f, err := os.Open(filepath.Join(j.file(tasksName), entry.Name()))
		if err != nil {
			continue
		}
		lock := unix.Flock_t{Type: unix.F_WRLCK, Len: 1}
		if unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK && strconv.Itoa(int(lock.Pid)) == entry.Name() {
			pids = append(pids, int(lock.Pid))
		}
		f.Close()
	}
	return pids
}

// reserveEvery is the time between two looks for free cores.
const reserveEvery = 50 * time.Millisecond

// reserve waits until other steps leave so many cores and GPUs free on enough of the allowed nodes, each
// of which has so many devices. It keeps them until this process ends, and calls got for each node in
// order. A core or device is one byte of a file; byte 0 lets one step wait at a time.
func (j *Allocation) reserve(allowed []int, nodes, cores, gpus, devices int, got func(i, node int, gpus []int)) error {
	fd, err := openForLocks(j.file("reserved"))
	if err == nil {
		err = lockByte(fd, unix.F_SETLKW, unix.F_WRLCK, 0)
	}
	if err != nil {
		return err
	}
	free := func(first, all, want int) (list []int) {
		for i := 0; i < all && len(list) < want; i++ {
			lock := unix.Flock_t{Type: unix.F_WRLCK, Start: int64(first + i), Len: 1}
			if unix.FcntlFlock(fd, unix.F_GETLK, &lock) == nil && lock.Type == unix.F_UNLCK {
				list = append(list, i)
			}
		}
		return list
	}
	take := func(first, all, want int) []int {
		list := free(first, all, want)
		for _, i := range list {
			err = errors.Join(err, lockByte(fd, unix.F_SETLK, unix.F_WRLCK, first+i))
		}
		return list
	}
	start := func(node int) int { return 1 + node*(j.Cores+devices) }
	busy := func(node int) bool {
		return len(free(start(node), j.Cores, cores)) < cores || len(free(start(node)+j.Cores, devices, gpus)) < gpus
	}
	for ; ; time.Sleep(reserveEvery) { //nolint:forbidigo // locks of other processes can only be polled
		if found := slices.DeleteFunc(slices.Clone(allowed), busy); len(found) >= nodes {
			for i, node := range found[:nodes] {
				take(start(node), j.Cores, cores)
				got(i, node, take(start(node)+j.Cores, devices, gpus))
			}
			return errors.Join(err, lockByte(fd, unix.F_SETLK, unix.F_UNLCK, 0))
		}
	}
}
