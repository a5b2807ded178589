package process_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// groupsOf lists the control groups that the pilot with the given process ID has created.
func groupsOf(pid int) []string {
	place := process.GroupPlace()
	if place == "" {
		return nil
	}
	list, _ := filepath.Glob(filepath.Join(place, fmt.Sprintf("zorilla-%d-*", pid)))
	return list
}

func noGroups(pid int) func() bool { return func() bool { return len(groupsOf(pid)) == 0 } }

// With a control group, the kernel enforces the memory limit. Only processes that are being killed may
// exceed it.
func TestMemoryGroup(t *testing.T) {
	if process.GroupPlace() == "" {
		t.Skip("this user cannot create memory control groups here")
	}
	sup := open(t, 1)
	for _, tt := range []struct {
		name, script string
		limit        int64
		over         bool
	}{
		{"one", `"$0" memory touch - 300`, 100, true},
		{"all together", `"$0" memory touch - 80 & "$0" memory touch - 80 & "$0" memory touch - 80 & wait`, 200, true},
		{"only a child exceeds", `setsid "$0" memory touch - 300 & sleep 1000`, 100, true},
		{"enough", `"$0" memory touch - 100`, 200, false},
		{"files", `head -c 150000000 /dev/zero >f && cat f f >/dev/null`, 100, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := sh(strings.ReplaceAll(tt.name, " ", "-"), "export HOLD=1s; cat /proc/self/cgroup; "+tt.script)
			s.Argv = append(s.Argv, self())
			s.Memory = tt.limit * mib
			p := start(t, sup, s)
			out, serr := drain(p)
			e := exit(t, p)
			if most := s.Memory + s.Memory/2; e.OverMemory != tt.over || (tt.over && e.Memory < s.Memory) || e.Memory > most || (!tt.over && !e.Success()) {
				t.Errorf("%v, over %v with %d MiB of %d; it printed %q, %q", e, e.OverMemory, e.Memory/mib, tt.limit, out, serr)
			}
			if tt.name == "enough" && e.Memory < 100*mib {
				t.Errorf("peak memory is %d MiB, want at least 100", e.Memory/mib)
			}
			if !strings.Contains(out, fmt.Sprintf("/zorilla-%d-", os.Getpid())) {
				t.Errorf("the worker did not start in its control group: %s", out)
			}
			if left := groupsOf(os.Getpid()); len(left) > 0 {
				t.Errorf("control groups remain: %v", left)
			}
		})
	}
}

// The parent directory for new groups depends on the pilot's own group, its limits and its controllers.
func TestFindGroups(t *testing.T) {
	const memory = "cpuset cpu memory pids"
	for _, tt := range []struct {
		name, self, want string
		files            map[string]string
	}{
		{"nothing", "0::/a/b", "", nil},
		{"sibling of a desktop terminal", "0::/user/app/term", "user/app", map[string]string{
			"user/app/cgroup.subtree_control": memory, "user/app/cgroup.procs": "", "user/app/term/memory.max": "max", "user/app/term/cpu.max": "max 100000"}},
		{"own group has a limit", "0::/user/app/term", "", map[string]string{
			"user/app/cgroup.subtree_control": memory, "user/app/cgroup.procs": "", "user/app/term/memory.max": "4294967296"}},
		// "IO Interface Files" and "Cpuset Interface Files" in Linux's cgroup-v2.rst.
		{"own group limits its disk", "0::/app/term", "", map[string]string{
			"app/cgroup.subtree_control": memory, "app/cgroup.procs": "", "app/term/io.max": "8:16 rbps=2097152 wbps=max riops=max wiops=120"}},
		{"own group has some memory nodes", "0::/app/term", "", map[string]string{
			"app/cgroup.subtree_control": memory, "app/cgroup.procs": "", "app/term/cpuset.mems": "0-1,3"}},
		{"without the controller", "0::/user/app/term", "", map[string]string{
			"user/app/cgroup.subtree_control": "cpu pids", "user/app/cgroup.procs": "", "user/app/term/memory.max": "max"}},
		{"root group", "0::/", ".", map[string]string{"cgroup.subtree_control": memory, "cgroup.procs": "1"}},
		{"outside the visible hierarchy", "0::/../a", "", map[string]string{"a/cgroup.subtree_control": memory, "a/cgroup.procs": "1"}},
		{"version 1", "4:memory:/job\n0::/", "memory/job", map[string]string{
			"memory/job/tasks": "", "memory/job/memory.use_hierarchy": "1\n", "memory/job/memory.oom_control": "under_oom 0\noom_kill 0\n"}},
		{"version 1 without hierarchy", "4:memory:/job\n0::/", "", map[string]string{
			"memory/job/tasks": "", "memory/job/memory.use_hierarchy": "0\n", "memory/job/memory.oom_control": "under_oom 0\noom_kill 0\n"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			mount := t.TempDir()
			for name, text := range tt.files {
				name = filepath.Join(mount, name)
				if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			want := tt.want
			if want != "" {
				want = filepath.Join(mount, want)
			}
			if got := process.FindGroups(mount, tt.self+"\n"); got != want {
				t.Errorf("%q, want %q", got, want)
			}
		})
	}
}

// A process starts in a version 2 group. MoveToSubgroup moves it to a subgroup if the memory controller is
// available, and otherwise leaves it in place.
func TestGroupOfVersion2(t *testing.T) {
	dir := ""
	for _, mount := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		if _, err := os.Stat(mount + "/cgroup.controllers"); err == nil {
			dir = filepath.Join(mount, fmt.Sprintf("zorilla-test-%d", os.Getpid()))
		}
	}
	if dir == "" || os.Mkdir(dir, 0o755) != nil {
		t.Skip("this user cannot make control groups of version 2 here")
	}
	leaf := filepath.Join(dir, process.PilotsGroup)
	t.Cleanup(func() {
		process.RemoveGroups(leaf)
		process.RemoveGroups(dir)
		if !gone(dir)() {
			t.Errorf("%s still exists", dir)
		}
	})
	pid, err := process.ForkIn(dir, "/bin/sleep", []string{"sleep", "1000"}, &syscall.ProcAttr{Sys: &syscall.SysProcAttr{}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		syscall.Kill(pid, syscall.SIGKILL)
		syscall.Wait4(pid, nil, 0, nil)
	}()
	has := func(dir string) bool {
		b, _ := os.ReadFile(dir + "/cgroup.procs")
		return string(bytes.TrimSpace(b)) == strconv.Itoa(pid)
	}
	if !has(dir) {
		t.Skip("this kernel does not start processes in a group")
	}
	if made := process.MoveToSubgroup(dir); made != has(leaf) || made == has(dir) || made == gone(leaf)() {
		t.Errorf("MoveToSubgroup = %v; the process is in the group: %v, in the subgroup: %v", made, has(dir), has(leaf))
	}
}

// The test checks the limits written to a version 2 group, and how its counters are interpreted at the
// end.
func TestFilesOfVersion2(t *testing.T) {
	for _, tt := range []struct {
		name, events string
		peak         int64
		over         bool
	}{
		{"enough", "max 12\noom 0\noom_kill 0", 70, false}, // a peak of 90 minus 20 of page cache
		{"group out of memory", "max 40\noom 1\noom_kill 3", 100, true},
		{"machine out of memory", "max 0\noom 0\noom_kill 3", 70, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			mount := t.TempDir()
			write := func(dir, name, text string) {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			write(mount, "cgroup.subtree_control", "cpu memory")
			write(mount, "cgroup.procs", "1")
			dir, end := process.MakeGroup(mount, "0::/\n", 100)
			if dir == "" {
				t.Fatal("no group was made")
			}
			for name, want := range map[string]string{"memory.max": "100", "memory.swap.max": "0", "memory.oom.group": "1"} {
				if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
					t.Errorf("%s has %q, want %q (%v)", name, got, want, err)
				}
			}
			write(dir, "memory.events", "low 0\nhigh 0\n"+tt.events)
			write(dir, "memory.peak", "90")
			write(dir, "memory.stat", "anon 0\nfile 50\nshmem 30") // cgroup-v2.rst: "file" includes tmpfs and shared memory
			if peak, over := end(); peak != tt.peak || over != tt.over {
				t.Errorf("peak %d, over %v; want %d, %v", peak, over, tt.peak, tt.over)
			}
		})
	}
}

// A limit on processes covers only a group and its descendants ("PID" in Linux's cgroup-v2.rst), so a worker in a
// sibling of the pilot's group needs its own.
func TestSiblingKeepsProcessLimit(t *testing.T) {
	mount := t.TempDir()
	if err := os.Mkdir(filepath.Join(mount, "term"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"cgroup.subtree_control": "memory pids", "cgroup.procs": "", "term/pids.max": "512\n"} {
		if err := os.WriteFile(filepath.Join(mount, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	dir, _ := process.MakeGroup(mount, "0::/term\n", 100)
	if got, err := os.ReadFile(filepath.Join(dir, "pids.max")); string(got) != "512" {
		t.Errorf("pids.max has %q, %v; want 512", got, err)
	}
}

// Only a group without children can be removed ("Processes" in Linux's cgroup-v2.rst).
func TestRemoveGroupWithSubgroups(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "worker")
	if err := os.MkdirAll(filepath.Join(dir, "engine", "container"), 0o700); err != nil {
		t.Fatal(err)
	}
	process.RemoveGroups(dir)
	if !gone(dir)() {
		t.Errorf("%s still exists", dir)
	}
}
