package record

import "os"

// A MachineID identifies one boot of one machine.
//
// The login nodes of a cluster share a home directory, but not always its locks. A process ID, a free lock
// or a directory in /tmp is meaningful on one machine only, and only until it reboots. Host names are not
// enough to distinguish machines: many containers are called localhost.
type MachineID struct {
	Name string `json:"name"`           // the host name
	Key  string `json:"key,omitempty"`  // the system's machine ID; clones of a system may share it
	Boot string `json:"boot,omitempty"` // the ID of the last boot, which is unique
}

// OnThisMachine returns the machine that this program runs on.
func OnThisMachine() MachineID {
	name, _ := os.Hostname()
	return MachineID{Name: name, Key: systemID(), Boot: bootID()}
}

// MayBe reports whether m and o may be the same machine, which may have rebooted.
func (m MachineID) MayBe(o MachineID) bool { return m.Name == o.Name && m.Key == o.Key }
