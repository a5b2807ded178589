package process

import (
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// KillDescendants kills and reaps all descendants of this process, which must have called [AdoptOrphans]. It
// gives up after 10 seconds.
func KillDescendants() {
	var g guardState // a guard without a worker
	if g.reap() {
		g.killAll()
	}
}

// DieOf kills this process with a signal, without a core dump. It returns only if that fails.
func DieOf(sig syscall.Signal) {
	const sigsetBytes = 8
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	// Restore the signal's default action with a raw system call, because package signal cannot. The call
	// fails for SIGKILL, whose action cannot be changed anyway.
	var action [4]uint64 // a struct sigaction with SIG_DFL
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&action)), 0, sigsetBytes, 0, 0)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), sig)
}
