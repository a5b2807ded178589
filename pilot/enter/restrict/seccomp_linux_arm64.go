package restrict

import "golang.org/x/sys/unix"

// architectureCalls returns the ordinary system calls that only this architecture has.
func architectureCalls() []uint32 { return nil }

// openCalls maps the system calls that open a path to the index of their argument with the flags.
func openCalls() map[uint32]uint32 { return map[uint32]uint32{unix.SYS_OPENAT: 2} }
