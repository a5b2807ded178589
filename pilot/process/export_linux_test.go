package process

import (
	"fmt"
	"os"
)

// GuardMainOld is a guard as on a kernel without process descriptors.
func GuardMainOld(args []string) int {
	if err := guardMain(args, false); err != nil {
		fmt.Fprintln(os.Stderr, "guard:", err)
		return 1
	}
	return 0
}

// GuardPIDs returns the process ids of the live guards.
func (sup *Supervisor) GuardPIDs() []int {
	sup.spawner.mu.Lock()
	defer sup.spawner.mu.Unlock()
	var pids []int
	for pid := range sup.spawner.guards {
		pids = append(pids, pid)
	}
	return pids
}

// CgroupLimits reads limits from files that are given instead of the system's.
func CgroupLimits(files map[string]string, self string) (cores float64, memory, used int64) {
	l := cgroups(func(name string) ([]byte, error) {
		if s, ok := files[name]; ok {
			return []byte(s), nil
		}
		return nil, os.ErrNotExist
	}, self)
	return l.cores, l.memory, l.used
}

// OnlyWatch makes the supervisor do without control groups.
func (sup *Supervisor) OnlyWatch() { sup.spawner.groups = &groups{} }

// GroupPlace returns where control groups are made; "" if they cannot be.
func GroupPlace() string { return newGroups().find() }

// FindGroups is GroupPlace below another directory, for what /proc/self/cgroup would say.
func FindGroups(mount, self string) string { return (&groups{mount: mount, self: self}).find() }

// ForkIn, MakeRoom and RemoveGroups act on groups.
var ForkIn, MakeRoom, RemoveGroups = forkIn, makeRoom, removeGroups

// PilotsGroup is where MakeRoom moves processes.
const PilotsGroup = pilotsGroup

// MakeGroup makes a group below another directory than the system's.
func MakeGroup(mount, self string, limit int64) (dir string, end func() (peak int64, over bool)) {
	g := (&groups{mount: mount, self: self}).make(limit)
	if g == nil {
		return "", nil
	}
	return g.dir, g.end
}
