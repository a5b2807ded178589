//go:build !unix

package loginenv

import "os/exec"

func setNewSession(*exec.Cmd) {}

func startWatchdog(*exec.Cmd) (unwatch func()) { return func() {} }

var terminationSteps = []func(*exec.Cmd){
	func(cmd *exec.Cmd) { cmd.Process.Kill() }, //nolint:errcheck // the process may have exited
}

func groupExited(*exec.Cmd) bool { return true }
