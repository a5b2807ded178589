//go:build !linux

package conda

import "os/exec"

// runChild runs cmd. If this process is killed, cmd continues until it has finished.
func runChild(cmd *exec.Cmd) error { return cmd.Run() }
