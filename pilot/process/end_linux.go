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

// A SignalPipe carries the death by a signal of process 1 of a PID namespace to its parent. The kernel does not let
// that process kill itself, so it calls [ReportSignal] and exits instead.
type SignalPipe struct{ read, write int }

// signalPipeFD is the descriptor at which process 1 inherits a [SignalPipe].
const signalPipeFD = 3

// NewSignalPipe returns a pipe that can serve successive children. It is never closed.
func NewSignalPipe() (SignalPipe, error) {
	var ends [2]int
	err := unix.Pipe2(ends[:], unix.O_CLOEXEC|unix.O_NONBLOCK)
	return SignalPipe{read: ends[0], write: ends[1]}, os.NewSyscallError("pipe2", err)
}

// Attach passes the pipe to a child if it gets a new PID namespace. The child must have only the three standard files.
func (p SignalPipe) Attach(attr *syscall.ProcAttr) {
	if attr.Sys.Cloneflags&unix.CLONE_NEWPID != 0 {
		attr.Files = append(attr.Files, uintptr(p.write))
	}
}

// Status returns how a child has ended, given the status that wait(2) has returned for it.
func (p SignalPipe) Status(status unix.WaitStatus) unix.WaitStatus {
	if status == 0 { // saves a system call for most workers
		return status
	}
	var sig [1]byte
	if n, _ := unix.Read(p.read, sig[:]); n == 1 {
		return unix.WaitStatus(sig[0])
	}
	return status
}

// ReportSignal writes to the [SignalPipe] that this process has inherited. The process must then exit with a status
// other than 0.
func ReportSignal(sig syscall.Signal) {
	_, _ = unix.Write(signalPipeFD, []byte{byte(sig)}) // after a failure, the parent sees the exit status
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
