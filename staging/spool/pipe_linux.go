package spool

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// WidenPipe enlarges a pipe to size bytes if the system's limits allow it. This reduces context switches
// between the worker and the reader.
func WidenPipe(f syscall.Conn, size int) {
	raw, err := f.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, size) // fails above the user's quota; the default size works too
	})
}
