package record

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A MachineID identifies one boot of one machine. The ledger of each run stores it.
//
// The login nodes of a cluster share a home directory, but not always its locks. A process ID, a free lock
// or a directory in /tmp is meaningful on one machine only, and only until it reboots. Host names are not
// enough to identify machines: many containers are called localhost, and a Mac takes its name from the network.
type MachineID struct {
	Name string `json:"name"`           // the host name
	Key  string `json:"key,omitempty"`  // the system's machine ID; clones of a system may share it
	Boot string `json:"boot,omitempty"` // the ID of the last boot, which is unique

	// Disk identifies the state directory, if that is on the machine's own disk. A machine with the same Disk is the
	// same machine, whatever its name. It is empty on Windows, where only the user changes the name.
	Disk string `json:"disk,omitempty"`
}

// Machine returns the machine that this program runs on.
func (s *State) Machine() MachineID { return thisMachine(s.dir) }

// thisMachine returns the machine that this program runs on. Runs is the parent of the runs' directories.
func thisMachine(runs string) MachineID {
	m := MachineID{Disk: diskID(runs)}
	m.Name, _ = os.Hostname()
	if runtime.GOOS == "linux" {
		m.Key = firstText("/etc/machine-id", "/var/lib/dbus/machine-id")
		m.Boot = firstText("/proc/sys/kernel/random/boot_id")
	}
	return m
}

// diskID returns the value of [MachineID.Disk] for a directory.
//
// It uses the inode number, because a copy of the directory would also have a copy of an ID in a file. It adds the
// PID namespace, because containers may share a directory of their host. It omits the device number, which may change
// at a reboot.
func diskID(dir string) string {
	info, err := os.Stat(dir)
	if err != nil || isSharedFileSystem(dir) {
		return ""
	}
	inode, _ := disk.ChangeStamp(info)
	if inode == 0 {
		return ""
	}

	namespace, _ := os.Readlink("/proc/self/ns/pid") // only Linux has it
	return fmt.Sprint(inode, namespace)
}

// firstText returns the trimmed content of the first of the files that can be read.
func firstText(files ...string) string {
	for _, name := range files {
		if text, err := os.ReadFile(name); err == nil {
			return strings.TrimSpace(string(text))
		}
	}
	return ""
}

// MayBeHere reports whether m may be the machine that this program runs on, which may have rebooted. Run is the state
// directory of the run that has recorded m.
func (m MachineID) MayBeHere(run string) bool { return m.mayBe(thisMachine(filepath.Dir(run))) }

func (m MachineID) mayBe(o MachineID) bool {
	sameDisk := m.Disk != "" && m.Disk == o.Disk
	return m.Key == o.Key && (m.Name == o.Name || sameDisk)
}
