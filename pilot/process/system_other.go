//go:build !linux

package process

// This file has stubs for features that only Linux supports.

// CheckStartupLimit always returns nil on this system.
func CheckStartupLimit() error { return nil }

// CheckProcessLimit always returns nil on this system.
func CheckProcessLimit(int) error { return nil }

// CheckAddressSpace always returns nil on this system.
func CheckAddressSpace() error { return nil }

// SharedMemory is the set of a user's shared memory objects. On this system it is always empty.
type SharedMemory struct{}

// ListSharedMemory returns an empty set on this system.
func ListSharedMemory() SharedMemory { return SharedMemory{} }

// Leftovers always returns nil on this system.
func (SharedMemory) Leftovers() []string { return nil }

// Family returns only the worker's main process on this system.
func Family(pid int) []int { return []int{pid} }

// Descendants returns nil on this system.
func Descendants(int) []int { return nil }

// Restricts reports false on this system.
func (Limit) Restricts() bool { return false }

// Allowed reports false, because workers get limits only on Linux.
func (Limit) Allowed() bool { return false }
