package load

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/procstat"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
)

// Look samples the CPU time of this host. It reports false if the system does not provide it.
func Look() (Sample, bool) { return look("/proc", os.Getuid()) }

// Load returns the one-minute load average.
func Load() float64 {
	b, _ := os.ReadFile("/proc/loadavg")
	first, _, _ := strings.Cut(string(b), " ")
	load, _ := strconv.ParseFloat(first, 64)
	return load
}

func look(proc string, uid int) (s Sample, ok bool) {
	b, err := os.ReadFile(filepath.Join(proc, "stat"))
	line, _, _ := bytes.Cut(b, []byte("\n"))
	f := strings.Fields(string(line))
	if err != nil || len(f) < 8 || f[0] != "cpu" {
		return s, false
	}
	s.At = clock.Now()
	for _, i := range []int{1, 2, 3, 6, 7} { // user, nice, system, irq and softirq; not idle or iowait
		s.All += ticks(f[i])
	}
	for _, p := range ours(proc, uid) {
		s.Ours += p.used
	}
	return s, true
}

// A procEntry describes one process in /proc.
type procEntry struct {
	parent int
	used   time.Duration // CPU time of the process and of its exited children
	ours   bool
	known  bool // the field ours has been determined
}

// ours returns the pilots of user uid and their descendants, by process ID.
func ours(proc string, uid int) map[int]*procEntry {
	all := make(map[int]*procEntry)
	list, _ := procstat.List(proc) // without /proc no process counts as ours
	for _, stat := range list {
		p := &procEntry{parent: stat.Parent, used: stat.CPU + stat.ChildCPU}
		all[stat.PID] = p
		name := strconv.Itoa(stat.PID)
		if info, err := os.Stat(filepath.Join(proc, name)); err == nil {
			if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) == uid && isPilot(filepath.Join(proc, name, "cmdline")) {
				p.ours, p.known = true, true
			}
		}
	}
	for pid := range all {
		if !decide(all, pid, 0) {
			delete(all, pid)
		}
	}
	return all
}

// decide reports whether a process is a pilot or descends from one, and caches the answer in all.
func decide(all map[int]*procEntry, pid, depth int) bool {
	p := all[pid]
	if p == nil || depth > 1000 {
		return false
	}
	if !p.known {
		p.known, p.ours = true, decide(all, p.parent, depth+1)
	}
	return p.ours
}

// isPilot reports whether the cmdline file at path belongs to an agent or to the guard of its workers.
func isPilot(path string) bool {
	b, err := os.ReadFile(path)
	args := strings.Split(string(b), "\x00")
	if err != nil || len(args) < 2 || args[1] != "agent" && args[1] != "guard" {
		return false
	}
	name := filepath.Base(args[0])
	return strings.HasPrefix(name, "zorilla") || strings.HasPrefix(name, "pilot-")
}

func ticks(text string) time.Duration {
	n, _ := strconv.ParseInt(text, 10, 64)
	return time.Duration(n) * procstat.Tick
}
