//go:build !linux

package tool

import "os/exec"

// runChild runs cmd. If this process is killed, cmd continues until it has finished.
func runChild(cmd *exec.Cmd, _ bool) error { return cmd.Run() }
