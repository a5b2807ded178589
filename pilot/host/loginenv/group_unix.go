//go:build unix

package loginenv

import (
	"errors"
	"io"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// alone gives a shell a session, so that it does not take a terminal of another and stop.
func alone(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }

// watch has the group of a shell end with this process, should that be killed meanwhile. A shell
// that hangs in a start file would stay for good. It gets the same time as from [Shells.run].
func watch(shell *exec.Cmd) (unwatch func()) {
	const script = `read -r over && exit
group=-$1
await() { n=$1; while kill -s 0 -- "$group"; do [ $((n -= 1)) -ge 0 ] || return; sleep 1; done; }
await "$2" || { kill -s HUP -- "$group"; await "$3"; } || kill -s KILL -- "$group"`
	seconds := func(d time.Duration) string { return strconv.Itoa(int(d / time.Second)) }
	cmd := exec.Command("/bin/sh", "-c", script, "sh", strconv.Itoa(shell.Process.Pid), seconds(patience), seconds(endTime))
	alone(cmd)
	pipe, err := cmd.StdinPipe()
	if err != nil || cmd.Start() != nil {
		return func() {}
	}
	return func() {
		io.WriteString(pipe, "over\n") //nolint:errcheck // it may have been killed
		cmd.Wait()                     //nolint:errcheck // as above
	}
}

// endings are ways to end a shell and its group. Interactive shells end when their terminal
// closes, and ignore SIGTERM, by which programs end that ignore that.
var endings = []func(*exec.Cmd){
	func(cmd *exec.Cmd) { syscall.Kill(-cmd.Process.Pid, syscall.SIGHUP) },  //nolint:errcheck // gone is as good
	func(cmd *exec.Cmd) { syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }, //nolint:errcheck // as above
	func(cmd *exec.Cmd) { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }, //nolint:errcheck // as above
}

// gone reports whether nothing is left of the group of a shell that has ended. What the
// shell left may have become this process's own, to be waited for.
func gone(cmd *exec.Cmd) bool {
	for {
		if pid, err := syscall.Wait4(-cmd.Process.Pid, nil, syscall.WNOHANG, nil); err != nil || pid <= 0 {
			break
		}
	}
	return errors.Is(syscall.Kill(-cmd.Process.Pid, 0), syscall.ESRCH)
}
