//go:build !linux

package spool

import "syscall"

// WidenPipe does nothing on this system.
func WidenPipe(syscall.Conn, int) {}
