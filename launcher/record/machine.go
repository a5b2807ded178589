package record

import "os"

// This file tells machines apart that share a home directory.
//
// The login nodes of a cluster see the same files, and not always the same locks. A process
// id, a lock that is free or a directory in /tmp means something on one of them only, and until
// that one starts anew. Names do not tell them apart: containers may all be called localhost.

// An MachineID is a machine between two starts.
type MachineID struct {
	Name string `json:"name"`           // for people
	Key  string `json:"key,omitempty"`  // what the system knows itself by; copies of a system may have the same
	Boot string `json:"boot,omitempty"` // its last start, which no other machine has
}

// OnThisMachine returns the machine that this program runs on.
func OnThisMachine() MachineID {
	name, _ := os.Hostname()
	return MachineID{Name: name, Key: key(), Boot: boot()}
}

// Same reports whether both are one machine that has not been started anew in between.
func (m MachineID) Same(o MachineID) bool { return m == o }

// MayBe reports whether both may be one machine, started anew or not.
func (m MachineID) MayBe(o MachineID) bool { return m.Name == o.Name && m.Key == o.Key }
