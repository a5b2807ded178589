package process

import (
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// setBatch changes the scheduling policy of this process and its guards, see [Supervisor.SetBatch].
func (k *spawner) setBatch(on bool) {
	k.mu.Lock() // prevents guards from starting in the meantime
	defer k.mu.Unlock()
	if on == k.batch {
		return
	}
	policy := unix.SCHED_NORMAL
	if on {
		if now, _, _ := unix.RawSyscall(unix.SYS_SCHED_GETSCHEDULER, uintptr(os.Getpid()), 0, 0); now != unix.SCHED_NORMAL {
			return
		}
		policy = unix.SCHED_BATCH
	}
	k.batch = on
	setPolicy(os.Getpid(), policy)
	for pid := range k.guards {
		setPolicy(pid, policy)
	}
}

// setPolicy sets the scheduling policy of a process's threads. Their nice values do not change.
func setPolicy(pid, policy int) {
	threads, _ := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/task")
	for _, thread := range threads {
		if tid, err := strconv.Atoi(thread.Name()); err == nil {
			var priority int32                                                                                              // a struct sched_param
			unix.RawSyscall(unix.SYS_SCHED_SETSCHEDULER, uintptr(tid), uintptr(policy), uintptr(unsafe.Pointer(&priority))) //nolint:errcheck // a failure affects only performance
		}
	}
}
