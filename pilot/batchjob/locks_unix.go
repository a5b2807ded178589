//go:build unix

package batchjob

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
func (j *Job) registerTask() error {
	fd, err := openForLocks(filepath.Join(j.file(tasksName), strconv.Itoa(os.Getpid())))
	if err != nil {
		return err
	}
	return lockByte(fd, unix.F_SETLK, unix.F_WRLCK, 0)
}

// taskProcesses lists the processes of srun that run now.
func (j *Job) taskProcesses() (pids []int) {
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

// reserve waits until other steps leave so many of the job's cores and devices free, and keeps them
// until this process ends. It returns the devices of the step. Each is one byte of a file; byte 0 lets
// one step wait at a time.
func (j *Job) reserve(cores, gpus int, devices []string) ([]string, error) {
	fd, err := openForLocks(j.file("reserved"))
	if err == nil {
		err = lockByte(fd, unix.F_SETLKW, unix.F_WRLCK, 0)
	}
	if err != nil {
		return nil, err
	}
	take := func(first, all, want int) []int {
		for ; ; time.Sleep(reserveEvery) {
			var got []int
			for i := 0; i < all && len(got) < want; i++ {
				if lockByte(fd, unix.F_SETLK, unix.F_WRLCK, first+i) == nil {
					got = append(got, i)
				}
			}
			if len(got) == want {
				return got
			}
		}
	}
	take(1, j.Cores, cores)
	if gpus > 0 {
		var own []string
		for _, i := range take(1+j.Cores, len(devices), gpus) {
			own = append(own, devices[i])
		}
		devices = own
	}
	return devices, lockByte(fd, unix.F_SETLK, unix.F_UNLCK, 0)
}
