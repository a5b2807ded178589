package process

import (
	"os"
	"runtime"
	"strings"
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
//
// The pipe also carries [Exit].Unfinished after a success, as the signal 0 and then the names, separated by zero bytes.
type SignalPipe struct{ read, write int }

// signalPipeFD is the descriptor at which process 1 inherits a [SignalPipe].
const signalPipeFD = 3

// NewSignalPipe returns a pipe that can serve successive children. It is never closed.
func NewSignalPipe() (SignalPipe, error) {
	var ends [2]int
	err := unix.Pipe2(ends[:], unix.O_CLOEXEC|unix.O_NONBLOCK)
	return SignalPipe{read: ends[0], write: ends[1]}, os.NewSyscallError("pipe2", err)
}

// Attach passes the pipe to a child, which must have only the three standard files.
func (p SignalPipe) Attach(attr *syscall.ProcAttr) {
	attr.Files = append(attr.Files, uintptr(p.write))
}

// Status returns how a child has ended, given the status that wait(2) has returned for it.
func (p SignalPipe) Status(status unix.WaitStatus) (_ unix.WaitStatus, unfinished []string) {
	if status == 0 { // saves a system call for most workers
		return status, nil
	}

	message := make([]byte, 1+maxUnfinished)
	n, _ := unix.Read(p.read, message)
	if n < 1 {
		return status, nil
	}
	return unix.WaitStatus(message[0]), strings.FieldsFunc(string(message[1:n]), func(r rune) bool { return r == 0 })
}

// ReportUnfinished is like [ReportSignal] for a program that has succeeded. It returns the status with which this process
// must exit, which is 0 if there are no names.
func ReportUnfinished(names []string) (status int) {
	if len(names) == 0 {
		return 0
	}
	_, _ = unix.Write(signalPipeFD, []byte("\x00"+strings.Join(names, "\x00"))) // after a failure, the parent sees the exit status
	return 1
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
