//go:build linux && (amd64 || arm64)

package seccomp

import (
	"errors"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// handle makes a connect or listen for a sandbox, or refuses it. It passes other calls to the kernel.
func (s *Scope) handle(c *call) error {
	isRestricted := c.number == unix.SYS_CONNECT || (c.number == unix.SYS_LISTEN && len(s.Ports) > 0)
	if !isRestricted {
		return errPass
	}
	if c.socket.cookie == 0 && !c.fetchSocket() {
		return unix.EPERM
	}

	family := c.socket.option(unix.SOL_SOCKET, unix.SO_DOMAIN)
	if c.number == unix.SYS_LISTEN {
		if family != unix.AF_UNIX {
			return unix.EPERM
		}
		return unix.Listen(c.socket.fd, int(int32(c.args[1])))
	}

	raw, to := c.readAddr(c.args[1], c.args[2])
	isInternet := family == unix.AF_INET || family == unix.AF_INET6
	switch {
	case len(raw) < 2:
		return unix.EINVAL
	case family == unix.AF_UNIX:
		return s.connectToFile(c, unix.ByteSliceToString(raw[2:]))
	case !isInternet || (len(s.Ports) > 0 && !slices.Contains(s.Ports, to.Port())):
		return unix.EACCES
	}
	blocks := c.socket.blocks()
	connect := func() error { return c.socket.startConnect(raw) }
	return awaitConnect(connect(), blocks, connect)
}

// connectToFile connects the call's socket to the socket file at path, if the sandbox can write that file.
func (s *Scope) connectToFile(c *call, path string) error {
	if path == "" { // an abstract address
		return unix.EACCES
	}
	try := func() error {
		file, err := c.openPath(path)
		if err != nil {
			return err
		}
		defer unix.Close(file)

		// The descriptor keeps referring to the file that is checked here, whatever happens to its path.
		link := "/proc/self/fd/" + strconv.Itoa(file)
		if real, err := os.Readlink(link); err != nil || !s.Files.CanWrite(real) {
			return unix.EACCES
		}
		return c.socket.startConnect(append([]byte{unix.AF_UNIX, 0}, link...))
	}

	err := try()
	if errors.Is(err, unix.EAGAIN) && c.socket.blocks() { // the listener's queue is full
		return &blocked{unix.EPOLLOUT, unix.SO_SNDTIMEO, unix.EAGAIN, try}
	}
	return err
}

// openPath opens a path of the calling thread with O_PATH. It does not follow the links of /proc, which can lead to
// another mount namespace, where the same path names another file.
func (c *call) openPath(path string) (int, error) {
	dir, err := unix.Open("/proc/"+strconv.Itoa(int(c.thread))+"/cwd", unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(dir)
	return unix.Openat2(dir, path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS})
}
