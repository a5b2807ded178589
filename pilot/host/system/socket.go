package system

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// maxSocketPath is the length of the longest Unix socket path that works on every system. On some systems
// sun_path has only 104 bytes, including the final NUL.
const maxSocketPath = 103

// ListenUnix listens on a Unix socket of mode 0600. Unlike [net.Listen], it accepts a directory path of
// any length and replaces a stale socket. Closing the listener does not remove the socket.
//
// The socket appears at path only when it accepts connections. It is created under another name, because
// its first mode depends on the umask, which may deny access even to the owner.
func ListenUnix(path string) (*net.UnixListener, error) {
	unfinished := path + "~"
	short, done, err := shortSocket(unfinished)
	if err != nil {
		return nil, err
	}
	defer done()

	if err := os.Remove(unfinished); err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: short, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	l.SetUnlinkOnClose(false) // the socket is removed later, together with its directory

	err = os.Chmod(unfinished, 0o600)
	if err == nil {
		err = os.Rename(unfinished, path)
	}
	if err != nil {
		l.Close()
		os.Remove(unfinished)
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	return l, nil
}

// DialUnix connects to a Unix socket. Unlike [net.Dial], it accepts a directory path of any length.
func DialUnix(ctx context.Context, path string) (*net.UnixConn, error) {
	short, done, err := shortSocket(path)
	if err != nil {
		return nil, err
	}
	defer done()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", short)
	if err != nil {
		// Windows reports a missing socket as a refusal, and a missing directory as a dead network.
		if _, missing := os.Lstat(path); runtime.GOOS == "windows" && os.IsNotExist(missing) {
			return nil, missing
		}
		return nil, err
	}
	return conn.(*net.UnixConn), nil
}

// shortSocket returns a path for a socket that is short enough to bind or connect to.
// The path is valid until done is called.
func shortSocket(path string) (short string, done func(), err error) {
	if len(path) <= maxSocketPath {
		return path, func() {}, nil
	}
	if runtime.GOOS != "linux" {
		return linkedSocket(path)
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)), func() { dir.Close() }, nil
}

// linkedSocket is shortSocket for systems without /proc. It makes a temporary symbolic link to the
// socket's directory.
func linkedSocket(path string) (short string, done func(), err error) {
	dir, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return "", nil, err
	}
	tmp, err := os.MkdirTemp("", "z")
	if err != nil {
		return "", nil, err
	}

	link := filepath.Join(tmp, "s")
	done = func() {
		os.Remove(link)
		os.Remove(tmp)
	}
	if err := os.Symlink(dir, link); err != nil {
		done()
		err = fmt.Errorf("the path of socket %s is longer than %d bytes: %w", path, maxSocketPath, err)
		return "", nil, hint.Errorf(err, "set XDG_STATE_HOME and TMP to directories with short paths, such as C:\\tmp")
	}
	return filepath.Join(link, filepath.Base(path)), done, nil
}
