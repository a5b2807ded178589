package transport

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// sharePort lets a port be listened on and dialled from at the same time.
func sharePort(_, _ string, raw syscall.RawConn) error {
	var err error
	if e := raw.Control(func(fd uintptr) {
		if err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err == nil {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
		}
	}); e != nil {
		return e
	}
	return err
}

const sharesPorts = true

// loopbackKey returns the kernel's random boot ID and the name of the network namespace, or nil if either is
// unknown.
func loopbackKey() []byte {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || len(boot) == 0 {
		return nil
	}
	namespace, err := os.Readlink("/proc/thread-self/ns/net") // the main thread may be in another namespace
	if err != nil {
		return nil
	}
	return append(boot, namespace...)
}
