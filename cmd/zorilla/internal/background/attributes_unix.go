//go:build unix

package background

import "syscall"

// Attributes returns the attributes of a process that outlives its terminal.
func Attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
