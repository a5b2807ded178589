package process

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"golang.org/x/sys/unix"
)

// A group is the control group of one worker that has a memory limit. The kernel enforces the limit
// immediately, whereas the memory watch has to poll. A group is created only where this process already
// has the necessary permissions. If any step fails, the watch still enforces the limit.
type group struct {
	dir   string
	v2    bool
	limit int64
}

const (
	groupMount  = "/sys/fs/cgroup"
	groupPrefix = "zorilla-"           // followed by the pilot's process ID and a number
	pilotsGroup = groupPrefix + "main" // cgroup v2: the subgroup that the pilot moves itself to; see moveToSubgroup
	nearLimit   = 1 << 20              // bytes below the limit from which a peak counts as reaching it; more than the kernel charges at a time
	removePause = 50 * time.Millisecond
	moveRounds  = 10 // retries, for processes that fork while they are moved
)

// groups creates the control groups of one pilot.
type groups struct {
	mount, self string // self is the content of /proc/self/cgroup

	mu       sync.Mutex
	searched bool
	parent   string // parent directory of the groups; "" if none can be created
	v2       bool
	made     int
}

func newGroups() *groups {
	self, _ := os.ReadFile("/proc/self/cgroup") // on error, no groups are used
	return &groups{mount: groupMount, self: string(self)}
}

// own returns the directory of this process's memory control group, assuming the usual mount points.
func (gr *groups) own() (dir string, v2 bool) {
	for line := range strings.Lines(gr.self) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch {
		case len(f) != 3 || isOutsideNamespace(f[2]): // the group has no directory
		case has(f[1], "memory"):
			return filepath.Join(gr.mount, f[1], f[2]), false
		case f[1] == "":
			dir = filepath.Join(gr.mount, f[2])
			v2 = true
		}
	}
	return dir, v2
}

// find returns the directory in which groups can be created, or "" if there is none.
func (gr *groups) find() string {
	own, v2 := gr.own()
	gr.v2 = v2
	top := filepath.Dir(own)

	switch {
	case own == "":
		return ""
	case !v2:
		// Without use_hierarchy, a worker would escape the limits that apply to the pilot. The oom_kill
		// counter exists from Linux 4.13 on.
		if readValue(own, "memory.use_hierarchy") != "0" && writable(own, "tasks") && table(own, "memory.oom_control")["oom_kill"] != nil {
			return own
		}
		return ""
	// In version 2 a group has either processes or subgroups with controllers. Only the root group can
	// have both.
	case hasMemory(own, "cgroup.subtree_control") && writable(own, "cgroup.procs"):
		return own
	// A sibling of the pilot's group, such as one below systemd's user@.service, works too if the pilot's
	// group has no limits.
	case own != gr.mount && hasMemory(top, "cgroup.subtree_control") && writable(top, "cgroup.procs") && !hasLimits(own):
		return top
	// The pilot's control group was delegated to a service or job (Delegate=yes, HTCondor), so the pilot
	// may create subgroups in it.
	case os.Geteuid() != 0 && hasMemory(own, "cgroup.controllers") && writable(own, "cgroup.subtree_control") && moveToSubgroup(own):
		return own
	}
	return ""
}

// moveToSubgroup moves the processes of a group into a new subgroup, so that the group can have subgroups with
// limits. The new subgroup is removed with the service or job that owns the group.
func moveToSubgroup(own string) bool {
	leaf := filepath.Join(own, pilotsGroup)
	if err := os.Mkdir(leaf, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return false
	}
	for range moveRounds {
		move(own, leaf)
		if writeValue(own, "cgroup.subtree_control", "+memory") == nil {
			return true
		}
	}
	for range moveRounds {
		move(leaf, own)
		if unix.Rmdir(leaf) == nil {
			break
		}
	}
	return false
}

func move(from, to string) {
	for pid := range strings.FieldsSeq(readValue(from, "cgroup.procs")) {
		writeValue(to, "cgroup.procs", pid) //nolint:errcheck // the process may have exited
	}
}

// hasLimits reports whether a group has limits of its own, which a process in a sibling would escape. The limit on
// processes does not count, because systemd sets it everywhere; [groups.make] copies it.
func hasLimits(dir string) bool {
	for _, name := range []string{"memory.max", "memory.high", "memory.swap.max", "cpu.max", "cpuset.cpus", "cpuset.mems", "io.max"} {
		if w := readValue(dir, name); w != "" && !strings.HasPrefix(w, "max") {
			return true
		}
	}
	return false
}

// make returns a new group with a memory limit in bytes, or nil if it cannot create one.
func (gr *groups) make(limit int64) *group {
	gr.mu.Lock()
	defer gr.mu.Unlock()
	if !gr.searched {
		gr.parent = gr.find()
		gr.searched = true
	}
	if gr.parent == "" {
		return nil
	}

	gr.made++
	g := &group{dir: filepath.Join(gr.parent, fmt.Sprintf("%s%d-%d", groupPrefix, os.Getpid(), gr.made)), v2: gr.v2, limit: limit}
	if os.Mkdir(g.dir, 0o755) != nil {
		return nil
	}

	text := strconv.FormatInt(limit, 10)
	var err error
	// Ignore errors from the optional settings: not every kernel supports swap limits or killing a group
	// as a whole.
	if g.v2 {
		err = writeValue(g.dir, "memory.max", text)
		writeValue(g.dir, "memory.swap.max", "0")  //nolint:errcheck // not every kernel has this setting
		writeValue(g.dir, "memory.oom.group", "1") //nolint:errcheck // not every kernel has this setting
		own, _ := gr.own()
		if processes := readValue(own, "pids.max"); processes != "" {
			writeValue(g.dir, "pids.max", processes) //nolint:errcheck // only a sibling of the pilot's group needs this setting
		}
	} else {
		err = writeValue(g.dir, "memory.limit_in_bytes", text)
		writeValue(g.dir, "memory.memsw.limit_in_bytes", text) //nolint:errcheck // not every kernel has this setting
		writeValue(g.dir, "memory.swappiness", "0")            //nolint:errcheck // not every kernel has this setting
	}

	if err != nil {
		removeGroups(g.dir)
		return nil
	}
	return g
}

// removeStale removes the groups that dead pilots have left in the directories that this pilot would use.
func (gr *groups) removeStale() {
	own, v2 := gr.own()
	if own == "" {
		return
	}

	dirs := []string{own}
	if v2 && own != gr.mount {
		dirs = append(dirs, filepath.Dir(own))
	}

	var dead []string
	for _, dir := range dirs {
		found, _ := filepath.Glob(filepath.Join(dir, groupPrefix+"*-*"))
		for _, path := range found {
			pid, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(path), groupPrefix), "-")
			if n, err := strconv.Atoi(pid); err == nil && unix.Kill(n, 0) == unix.ESRCH {
				dead = append(dead, path)
			}
		}
	}
	removeGroups(dead...)
}

// exceeded reports whether the kernel has killed processes because the group reached its limit.
func (g *group) exceeded() bool {
	if g == nil {
		return false
	}
	if g.v2 {
		t := table(g.dir, "memory.events")
		return t.number("oom") > 0 && t.number("oom_kill") > 0
	}
	// Also check the peak use, because oom_kill counts kills that happen when the whole machine runs out
	// of memory too.
	return table(g.dir, "memory.oom_control").number("oom_kill") > 0 && number(g.dir, "memory.max_usage_in_bytes") >= g.limit-nearLimit
}

// end removes the group. It returns the peak memory use of its processes, excluding the remaining page
// cache, and whether the group exceeded its limit.
func (g *group) end() (peak int64, over bool) {
	defer removeGroups(g.dir)
	if g.exceeded() {
		return g.limit, true
	}
	most := "memory.peak"
	files := "file"
	if !g.v2 {
		most = "memory.max_usage_in_bytes"
		files = "cache"
	}
	stat := table(g.dir, "memory.stat")
	cache := stat.number(files) - stat.number("shmem") // shared memory is listed as cache, but the kernel cannot drop it
	peak = number(g.dir, most) - cache
	return min(max(0, peak), g.limit), false
}

// removeGroups removes control groups. It retries briefly, because dead processes leave a group only a
// moment after they exit. Groups that still have live processes are left for the next cleanup.
func removeGroups(dirs ...string) {
	retry := backoff.Policy{First: time.Millisecond, Max: removePause}
	for pause := retry.First; ; pause = retry.Next(pause) {
		dirs = slices.DeleteFunc(dirs, func(dir string) bool { return !errors.Is(removeTree(dir), unix.EBUSY) })
		if len(dirs) == 0 || pause == retry.Max {
			return
		}
		time.Sleep(pause) //nolint:forbidigo // it retries a limited number of times
	}
}

// removeTree removes a group after its subgroups, which a worker's program may have created.
func removeTree(dir string) error {
	entries, _ := os.ReadDir(dir) // Rmdir reports the error
	for _, e := range entries {
		if e.IsDir() {
			_ = removeTree(filepath.Join(dir, e.Name())) // a remaining subgroup makes dir busy
		}
	}
	return unix.Rmdir(dir)
}

// forkIn is like syscall.ForkExec, but the new process starts in the control group dir. If dir is "" or
// the group cannot be used, the process starts without it.
func forkIn(dir, program string, argv []string, attr *syscall.ProcAttr) (int, error) {
	if dir == "" {
		return syscall.ForkExec(program, argv, attr)
	}

	if unix.Access(filepath.Join(dir, "tasks"), unix.F_OK) == nil { // only cgroup v1 has the file "tasks"
		// A child starts in the group of the thread that forks it. The caller is locked to this thread.
		if writeValue(dir, "tasks", "0") == nil {
			defer writeValue(filepath.Dir(dir), "tasks", "0") //nolint:errcheck // the thread was in that group before, so this is permitted
		}
		return syscall.ForkExec(program, argv, attr)
	}

	if fd, err := unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err == nil {
		defer unix.Close(fd)
		into := *attr.Sys
		into.UseCgroupFD = true
		into.CgroupFD = fd
		with := *attr
		with.Sys = &into
		if pid, err := syscall.ForkExec(program, argv, &with); err == nil {
			return pid, nil
		}
	}
	// Start without the control group: Linux is older than 5.7, or the group is not permitted.
	return syscall.ForkExec(program, argv, attr)
}

// groupTable holds the lines of a file such as memory.stat, each of which has a name and a number.
type groupTable map[string][]byte

func (t groupTable) number(name string) int64 {
	n, _ := strconv.ParseInt(string(t[name]), 10, 64)
	return n
}

func table(dir, name string) groupTable { return parseTable(readValue(dir, name)) }

func parseTable(text string) groupTable {
	t := make(groupTable)
	for line := range strings.Lines(text) {
		if f := bytes.Fields([]byte(line)); len(f) == 2 {
			t[string(f[0])] = f[1]
		}
	}
	return t
}

// readValue returns the trimmed content of a group's file, or "" if the file cannot be read.
func readValue(dir, name string) string {
	b, _ := os.ReadFile(filepath.Join(dir, name)) // an error yields ""
	return strings.TrimSpace(string(b))
}

// number returns the number in a group's file, or 0 if there is none. For example, memory.peak exists only
// from Linux 5.19 on.
func number(dir, name string) int64 {
	n, _ := strconv.ParseInt(readValue(dir, name), 10, 64)
	return n
}

func writeValue(dir, name, text string) error {
	return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644)
}

func writable(dir, name string) bool {
	return unix.Access(dir, unix.W_OK) == nil && unix.Access(filepath.Join(dir, name), unix.W_OK) == nil
}

// hasMemory reports whether a version 2 list of controllers includes the memory controller.
func hasMemory(dir, name string) bool {
	return has(strings.ReplaceAll(readValue(dir, name), " ", ","), "memory")
}
