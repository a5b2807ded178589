//go:build !linux

package process

import "os"

// What other systems than Linux lack.

// RoomToBegin is not known on this system.
func RoomToBegin() error { return nil }

// RoomForProcesses is not known on this system.
func RoomForProcesses(int) error { return nil }

// RoomForAddresses is not known on this system.
func RoomForAddresses() error { return nil }

// spare is nothing on this system: a used directory is not trusted.
type spare struct{}

func (*spare) take(string) *os.File                 { return nil }
func (*spare) keep(*os.Root, string, *os.File) bool { return false }
func (*spare) close()                               {}

func empty(*os.File) bool { return false }

// SharedMemory is what a user has in a host's shared memory, which is not known here.
type SharedMemory struct{}

// SeeSharedMemory looks at it now.
func SeeSharedMemory() SharedMemory { return SharedMemory{} }

// Left returns the commands that remove what is there now and was not when s was seen.
func (SharedMemory) Left() []string { return nil }

// Family knows only the main process of a worker on this system.
func Family(pid int) []int { return []int{pid} }
