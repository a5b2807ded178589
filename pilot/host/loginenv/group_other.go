//go:build !unix

package loginenv

import "os/exec"

func alone(*exec.Cmd) {}

func watch(*exec.Cmd) (unwatch func()) { return func() {} }

var endings = []func(*exec.Cmd){
	func(cmd *exec.Cmd) { cmd.Process.Kill() }, //nolint:errcheck // gone is as good
}

func gone(*exec.Cmd) bool { return true }
