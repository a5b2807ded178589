//go:build !linux

package transport

import "syscall"

// sharePort does nothing, because ports are not shared between sockets on this system.
func sharePort(string, string, syscall.RawConn) error { return nil }

const sharesPorts = false
