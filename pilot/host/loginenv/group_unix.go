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

// setNewSession makes a shell run in its own session, so that it does not try to take over another process's
// terminal and get stopped.
func setNewSession(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }

// startWatchdog starts a watchdog that kills the shell's process group if this process dies before it calls
// unwatch. Otherwise a shell that hangs in a startup file would remain forever. The watchdog uses the same
// timeouts as [Shells.run].
func startWatchdog(shell *exec.Cmd) (unwatch func()) {
	const script = `read -r over && exit
group=-$1
await() { n=$1; while kill -s 0 -- "$group"; do [ $((n -= 1)) -ge 0 ] || return; sleep 1; done; }
await "$2" || { kill -s HUP -- "$group"; await "$3"; } || kill -s KILL -- "$group"`
	seconds := func(d time.Duration) string { return strconv.Itoa(int(d / time.Second)) }
	cmd := exec.Command("/bin/sh", "-c", script, "sh", strconv.Itoa(shell.Process.Pid), seconds(startupGrace), seconds(signalTimeout))
	setNewSession(cmd)
	pipe, err := cmd.StdinPipe()
	if err != nil || cmd.Start() != nil {
		return func() {}
	}
	return func() {
		io.WriteString(pipe, "over\n") //nolint:errcheck // the watchdog may have been killed
		cmd.Wait()                     //nolint:errcheck // the watchdog may have been killed
	}
}

// terminationSteps lists the ways to end a shell's process group, mildest first. SIGHUP comes first because
// interactive shells exit on it and ignore SIGTERM. SIGTERM then ends the programs that ignore SIGHUP.
var terminationSteps = []func(*exec.Cmd){
	func(cmd *exec.Cmd) { syscall.Kill(-cmd.Process.Pid, syscall.SIGHUP) },  //nolint:errcheck // the group may have exited
	func(cmd *exec.Cmd) { syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }, //nolint:errcheck // the group may have exited
	func(cmd *exec.Cmd) { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }, //nolint:errcheck // the group may have exited
}

// groupExited reports whether the process group of an exited shell is empty. It first reaps the group's exited
// processes, which this process may have adopted.
func groupExited(cmd *exec.Cmd) bool {
	for {
		if pid, err := syscall.Wait4(-cmd.Process.Pid, nil, syscall.WNOHANG, nil); err != nil || pid <= 0 {
			break
		}
	}
	return errors.Is(syscall.Kill(-cmd.Process.Pid, 0), syscall.ESRCH)
}
