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

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// The processes of srun hold record locks (fcntl(2)). Such a lock survives exec, and is released when its
// process exits for any reason.

// openForLocks opens a file with a descriptor that remains open across exec.
func openForLocks(path string) (uintptr, error) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CREAT, 0o600)
	if err != nil {
		return 0, fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	const high = 100 // shell scripts use the low descriptors themselves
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

// registerTask registers this process to receive the signals meant for the processes of srun.
func (d jobDir) registerTask() error {
	fd, err := openForLocks(filepath.Join(d.file(tasksName), strconv.Itoa(os.Getpid())))
	if err != nil {
		return err
	}
	if err := lockByte(fd, unix.F_SETLK, unix.F_WRLCK, 0); !filelock.Unsupported(err) {
		return err
	}
	return nil // without locks, the process runs but gets no such signals
}

// taskProcesses lists the processes of srun that run now.
func (d jobDir) taskProcesses() (pids []int) {
	list, _ := os.ReadDir(d.file(tasksName))
	for _, entry := range list {
		f, err := os.Open(filepath.Join(d.file(tasksName), entry.Name()))
		if err != nil {
			continue
		}
		lock := unix.Flock_t{Type: unix.F_WRLCK, Len: 1}
		isLocked := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
		if isLocked && strconv.Itoa(int(lock.Pid)) == entry.Name() {
			pids = append(pids, int(lock.Pid))
		}
		f.Close()
	}
	return pids
}

// reservePollInterval is the polling interval while waiting for free cores.
const reservePollInterval = 50 * time.Millisecond

// reserve waits until the given number of allowed nodes each have the given numbers of cores and GPUs
// free. Each node has nodeCores cores and devices GPUs in all. It holds the reservation until this
// process exits, and calls got for each chosen node in order.
//
// Each core or GPU is a lock on one byte of a file. The lock on byte 0 ensures that only one step searches
// at a time.
func (d jobDir) reserve(allowed []int, nodes, cores, gpus, nodeCores, devices int, got func(i, node int, gpus []int)) error {
	fd, err := openForLocks(d.file("reserved"))
	if err == nil {
		err = lockByte(fd, unix.F_SETLKW, unix.F_WRLCK, 0)
	}

	if filelock.Unsupported(err) {
		fmt.Fprintln(os.Stderr, hint.Add("srun: the scratch directory has no file locks, so steps do not wait for free cores or GPUs, and get no signals from scancel",
			"choose another directory with --set scratch=DIR"))
		var first []int
		for gpu := range min(gpus, devices) {
			first = append(first, gpu)
		}
		for i, node := range allowed[:min(nodes, len(allowed))] {
			got(i, node, first)
		}
		return nil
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
	start := func(node int) int { return 1 + node*(nodeCores+devices) }
	busy := func(node int) bool {
		return len(free(start(node), nodeCores, cores)) < cores || len(free(start(node)+nodeCores, devices, gpus)) < gpus
	}

	for ; ; time.Sleep(reservePollInterval) { //nolint:forbidigo // locks of other processes can only be polled
		if found := slices.DeleteFunc(slices.Clone(allowed), busy); len(found) >= nodes {
			for i, node := range found[:nodes] {
				take(start(node), nodeCores, cores)
				got(i, node, take(start(node)+nodeCores, devices, gpus))
			}
			return errors.Join(err, lockByte(fd, unix.F_SETLK, unix.F_UNLCK, 0))
		}
	}
}
