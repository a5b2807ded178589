// Package errno recognizes system errors on every system.
//
// On Windows, package syscall invents values for constants such as ECONNREFUSED, and no system call returns them.
// A comparison with [errors.Is] therefore compiles there, but is always false.
package errno

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
)

// Is reports whether err matches one of the Unix errors in targets. On Windows, it also matches their equivalents.
func Is(err error, targets ...syscall.Errno) bool { return is(runtime.GOOS, err, targets) }

func is(goos string, err error, targets []syscall.Errno) bool {
	matches := func(target syscall.Errno) bool { return errors.Is(err, target) }
	return slices.ContainsFunc(targets, func(target syscall.Errno) bool {
		return matches(target) || (goos == "windows" && slices.ContainsFunc(onWindows(target), matches))
	})
}

// onWindows returns the errors of Windows and Winsock that correspond to a Unix error.
func onWindows(unix syscall.Errno) []syscall.Errno {
	switch unix {
	case syscall.ECONNREFUSED:
		return []syscall.Errno{10061, 1225} // WSAECONNREFUSED, ERROR_CONNECTION_REFUSED
	case syscall.ECONNRESET:
		return []syscall.Errno{10054, 10053, 64} // WSAECONNRESET, WSAECONNABORTED, ERROR_NETNAME_DELETED
	case syscall.EHOSTUNREACH:
		return []syscall.Errno{10065, 1232} // WSAEHOSTUNREACH, ERROR_HOST_UNREACHABLE
	case syscall.ENETUNREACH:
		return []syscall.Errno{10051, 1231} // WSAENETUNREACH, ERROR_NETWORK_UNREACHABLE
	case syscall.EPIPE:
		return []syscall.Errno{10058, 109, 232} // WSAESHUTDOWN, ERROR_BROKEN_PIPE, ERROR_NO_DATA
	case syscall.EACCES:
		return []syscall.Errno{10013, 5} // WSAEACCES, ERROR_ACCESS_DENIED
	case syscall.EMFILE:
		return []syscall.Errno{10024, 4} // WSAEMFILE, ERROR_TOO_MANY_OPEN_FILES
	case syscall.ENOMEM:
		return []syscall.Errno{8, 14, 1455} // ERROR_NOT_ENOUGH_MEMORY, ERROR_OUTOFMEMORY, ERROR_COMMITMENT_LIMIT
	case syscall.ENOEXEC:
		return []syscall.Errno{193, 216} // ERROR_BAD_EXE_FORMAT, ERROR_EXE_MACHINE_TYPE_MISMATCH
	case syscall.ENOSPC:
		return []syscall.Errno{112, 39} // ERROR_DISK_FULL, ERROR_HANDLE_DISK_FULL
	case syscall.EDQUOT:
		return []syscall.Errno{1295} // ERROR_DISK_QUOTA_EXCEEDED
	}
	return nil
}
