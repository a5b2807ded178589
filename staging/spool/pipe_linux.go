package spool

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// WidenPipe enlarges a pipe to 256 KiB if the system's limits allow it. This reduces context switches
// between the worker and the reader.
func WidenPipe(f syscall.Conn) {
	raw, err := f.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, maxBlock) // fails above the user's quota; the default size works too
	})
}
