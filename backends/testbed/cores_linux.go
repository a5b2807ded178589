package testbed

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"unsafe"

	"golang.org/x/sys/unix"
)

// execWithCores runs a program on the host as root. The program and all its descendants appear to have the given number of
// processors: a seccomp filter passes their calls of sched_getaffinity to this process. See seccomp_unotify(2).
func (h *Host) execWithCores(ctx context.Context, cores int, program string) error {
	cmd := exec.CommandContext(ctx, program)
	cmd.Env = environment("root", "/root")
	cmd.Dir = "/"
	ownSession(cmd)

	// The filter applies only to the thread that starts the program, and that thread exits afterwards.
	err := h.inside(func() error {
		listener, err := interceptAffinity()
		if err != nil {
			return err
		}
		go answerAffinity(listener, cores) // returns when the host stops, at the latest
		return cmd.Start()
	})
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("exec %s on %s with %d cores: %w", program, h.Name, cores, err)
	}
	return nil
}

// interceptAffinity installs the filter on the calling thread, and returns the descriptor that receives the intercepted calls.
func interceptAffinity() (listener int, err error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offCall},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, Jf: 1, K: unix.SYS_SCHED_GETAFFINITY},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
		allowCall,
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	// Without SPEC_ALLOW, some kernels slow the filtered processes down with mitigations for Spectre.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, os.NewSyscallError("seccomp", errno)
	}
	return int(fd), nil
}

// seccompCall is struct seccomp_notif.
type seccompCall struct {
	id   uint64
	pid  uint32
	_    [5]uint32 // flags, number of the call, architecture and instruction pointer
	args [6]uint64
}

// seccompReply is struct seccomp_notif_resp.
type seccompReply struct {
	id    uint64
	value int64
	errno int32 // negative
	_     uint32
}

// answerAffinity answers the intercepted calls until no process has the filter. It then closes the listener.
func answerAffinity(listener, cores int) {
	defer unix.Close(listener)
	mask := binary.NativeEndian.AppendUint64(nil, 1<<cores-1)

	for {
		events := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		_, err := unix.Poll(events, -1)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || events[0].Revents&unix.POLLHUP != 0 {
			return
		}

		var call seccompCall
		if !seccompIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) {
			continue // a signal has interrupted the caller
		}
		reply := seccompReply{id: call.id, value: int64(len(mask))}
		if !call.writeMask(mask) {
			reply.errno = -int32(unix.EINVAL)
		}
		seccompIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&reply))
	}
}

// writeMask copies mask to the buffer of a call of sched_getaffinity, and reports whether it has succeeded.
func (c *seccompCall) writeMask(mask []byte) bool {
	size := c.args[1]
	address := c.args[2]
	if size < uint64(len(mask)) {
		return false
	}

	from := unix.Iovec{Base: &mask[0]}
	from.SetLen(len(mask))
	to := unix.RemoteIovec{Base: uintptr(address), Len: len(mask)}
	_, err := unix.ProcessVMWritev(int(c.pid), []unix.Iovec{from}, []unix.RemoteIovec{to}, 0)
	return err == nil
}

// seccompIoctl sends a request to a listener, and reports whether it has succeeded.
func seccompIoctl(listener int, request uintptr, argument unsafe.Pointer) bool {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(argument))
		if errno != unix.EINTR {
			return errno == 0
		}
	}
}
