package disk_test

import (
	"errors"
	"os"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestChmodUnderOldSeccompProfile(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := errors.Join(root.Mkdir("dir", 0), root.Symlink(t.TempDir(), "outside")); err != nil {
		t.Fatal(err)
	}
	refuseFchmodat2(t)

	if err := disk.Chmod(root, "dir", 0o750); err != nil {
		t.Fatal(err)
	}
	if info, err := root.Stat("dir"); err != nil || info.Mode().Perm() != 0o750 {
		t.Errorf("got %v, %v; want the mode 0750", info, err)
	}
	if disk.Chmod(root, "outside", 0o750) == nil {
		t.Error("Chmod followed a link out of the root")
	}
}

// refuseFchmodat2 makes that system call fail with EPERM on the test's thread, which ends with the test.
func refuseFchmodat2(t *testing.T) {
	runtime.LockOSThread()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FCHMODAT2, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Skipf("needs seccomp: %v", err)
	}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		t.Skipf("needs seccomp: %v", errno)
	}
}
