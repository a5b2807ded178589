package process_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// New shared memory objects are reported as leftovers once no process uses them.
func TestSharedMemory(t *testing.T) {
	before := process.ListSharedMemory()
	f, err := os.CreateTemp("/dev/shm", "test-")
	if err != nil {
		t.Skip(err)
	}
	defer os.Remove(f.Name())
	id, err := unix.SysvShmGet(unix.IPC_PRIVATE, 4096, unix.IPC_CREAT|0o600)
	if err != nil {
		t.Skip(err)
	}
	defer unix.SysvShmCtl(id, unix.IPC_RMID, nil)
	semaphores, _, no := unix.Syscall(unix.SYS_SEMGET, unix.IPC_PRIVATE, 2, unix.IPC_CREAT|0o600)
	if no != 0 {
		t.Skip(no)
	}
	defer unix.Syscall6(unix.SYS_SEMCTL, semaphores, 0, unix.IPC_RMID, 0, 0, 0)
	queue, _, no := unix.Syscall(unix.SYS_MSGGET, unix.IPC_PRIVATE, unix.IPC_CREAT|0o600, 0)
	if no != 0 {
		t.Skip(no)
	}
	defer unix.Syscall(unix.SYS_MSGCTL, queue, unix.IPC_RMID, 0)
	file := "rm " + f.Name()
	if slices.Contains(before.Leftovers(), file) {
		t.Error("an open file is reported as a leftover")
	}
	f.Close()
	left := before.Leftovers()
	for _, want := range []string{file, "ipcrm -m " + strconv.Itoa(id), fmt.Sprint("ipcrm -s ", semaphores), fmt.Sprint("ipcrm -q ", queue)} {
		if !slices.Contains(left, want) {
			t.Errorf("the leftovers are %q, want %q among them", left, want)
		}
	}
	if left := process.ListSharedMemory().Leftovers(); slices.Contains(left, file) {
		t.Errorf("an object that existed before is reported as a leftover: %q", left)
	}
}
