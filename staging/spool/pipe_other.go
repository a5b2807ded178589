//go:build !linux

package spool

import "os"

// WidenPipe does nothing on this system.
func WidenPipe(*os.File) {}
