package workload

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// isOpenForWriting reports whether this process is itself a writer of a pipe, which can then never end.
func isOpenForWriting(pipe *os.File) bool {
	flags, err := unix.FcntlInt(pipe.Fd(), unix.F_GETFL, 0)
	return err == nil && flags&unix.O_ACCMODE == unix.O_RDWR
}

// awaitData waits until a pipe has data or is closed, and reports whether it has data.
func awaitData(pipe *os.File) bool { return poll(pipe, unix.POLLIN, -1)&unix.POLLIN != 0 }

// getsData is like [awaitData], but waits no longer than timeout.
func getsData(pipe *os.File, timeout time.Duration) bool {
	return poll(pipe, unix.POLLIN, timeout)&unix.POLLIN != 0
}

// awaitPipe waits until a pipe is closed, but no longer than timeout. It reads nothing.
func awaitPipe(pipe *os.File, timeout time.Duration) pipeState {
	poll(pipe, 0, timeout) // a hangup is always reported
	events := poll(pipe, unix.POLLIN, 0)
	return pipeState{hasData: events&unix.POLLIN != 0, isClosed: events&unix.POLLHUP != 0}
}

// poll waits for events, and returns those that have occurred. A negative timeout means none.
func poll(f *os.File, events int16, timeout time.Duration) int16 {
	var left *unix.Timespec // the kernel updates it
	if timeout >= 0 {
		left = new(unix.NsecToTimespec(timeout.Nanoseconds()))
	}
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: events}}
	for {
		if _, err := unix.Ppoll(fds, left, nil); !errors.Is(err, unix.EINTR) {
			return fds[0].Revents
		}
	}
}

// copyOfPipe returns a pipe with the data that a closed pipe holds, without removing it there. It returns nil if that fails.
func copyOfPipe(pipe *os.File) *os.File {
	size, err := unix.FcntlInt(pipe.Fd(), unix.F_GETPIPE_SZ, 0)
	if err != nil {
		return nil
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil
	}
	defer w.Close()

	if _, err = unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, size); err == nil {
		_, err = unix.Tee(int(pipe.Fd()), int(w.Fd()), size, unix.SPLICE_F_NONBLOCK)
	}
	if err != nil {
		r.Close()
		return nil
	}
	return r
}
