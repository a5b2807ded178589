//go:build !linux

package transport

import "syscall"

// sharePort does nothing, because ports are not shared between sockets on this system.
func sharePort(string, string, syscall.RawConn) error { return nil }

const sharesPorts = false

// loopbackKey returns nil, so nodes on this system never connect over the loopback interface.
func loopbackKey() []byte { return nil }
