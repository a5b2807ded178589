package process

import (
	"fmt"
	"os"
)

// GuardMainOld is like GuardMain, but behaves as on a kernel without pidfds.
func GuardMainOld(args []string) int {
	if err := guardMain(args, false); err != nil {
		fmt.Fprintln(os.Stderr, "guard:", err)
		return 1
	}
	return 0
}

// GuardPIDs returns the process ids of the live guards.
func (sup *Supervisor) GuardPIDs() []int {
	sup.spawner.(*spawner).mu.Lock()
	defer sup.spawner.(*spawner).mu.Unlock()
	var pids []int
	for pid := range sup.spawner.(*spawner).guards {
		pids = append(pids, pid)
	}
	return pids
}

// CgroupLimits reads control group limits from the given files instead of the file system.
func CgroupLimits(files map[string]string, self string) (cores float64, memory, free int64) {
	l := cgroups(func(name string) ([]byte, error) {
		if s, ok := files[name]; ok {
			return []byte(s), nil
		}
		return nil, os.ErrNotExist
	}, self)
	return l.cores, l.memory, l.free
}

// MeasureFrom measures the capacity that the given files describe.
var MeasureFrom = measureFrom

// OnlyWatch disables control groups, so that only polling enforces memory limits.
func (sup *Supervisor) OnlyWatch() { sup.spawner.(*spawner).groups = &groups{} }

// GroupPlace returns the directory in which control groups are created, or "" if there is none.
func GroupPlace() string { return newGroups().find() }

// FindGroups is like GroupPlace, for the given mount point and content of /proc/self/cgroup.
func FindGroups(mount, self string) string { return (&groups{mount: mount, self: self}).find() }

// These export functions of group_linux.go to the tests.
var ForkIn, MoveToSubgroup, RemoveGroups = forkIn, moveToSubgroup, removeGroups

// PilotsGroup is the name of the subgroup to which MoveToSubgroup moves processes.
const PilotsGroup = pilotsGroup

// MakeGroup creates a control group below the given mount point.
func MakeGroup(mount, self string, limit int64) (dir string, end func() (peak int64, over bool)) {
	g := (&groups{mount: mount, self: self}).make(limit)
	if g == nil {
		return "", nil
	}
	return g.dir, g.end
}

// SampledMemory returns the highest memory use that a sample has found so far.
func (p *Process) SampledMemory() int64 {
	p.memory.mu.Lock()
	defer p.memory.mu.Unlock()
	return p.memory.peak
}
