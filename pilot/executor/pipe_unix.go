//go:build unix

package executor

import (
	"io"
	"syscall"

	"golang.org/x/sys/unix"
)

// isDrained reports whether a pipe is open and has no unread data.
func isDrained(pipe io.Reader) bool {
	file, ok := pipe.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return false
	}
	drained := false
	err = raw.Control(func(fd uintptr) { // avoid file.Fd, which makes reads uninterruptible
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(fds, 0)
		drained = err == nil && fds[0].Revents&unix.POLLIN == 0
	})
	return err == nil && drained
}
