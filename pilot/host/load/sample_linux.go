package load

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
)

// ReadSample samples the CPU time of this host. It reports false if the system does not provide it.
func ReadSample() (Sample, bool) { return readSample("/proc", os.Getuid()) }

// Average returns the one-minute load average.
func Average() float64 {
	b, _ := os.ReadFile("/proc/loadavg")
	first, _, _ := strings.Cut(string(b), " ")
	load, _ := strconv.ParseFloat(first, 64)
	return load
}

func readSample(proc string, uid int) (s Sample, ok bool) {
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
	s.Niced = ticks(f[2])

	groups := newAutogroups(proc)
	for _, p := range processes(proc, uid) {
		used := p.CPU + p.ChildCPU
		switch {
		case p.ours:
			s.Ours += used
		// SCHED_BATCH is not a low priority: it gets a full share of the CPU.
		case p.Nice > 0, p.Policy == unix.SCHED_IDLE, used > 0 && groups.isNiced(p.Process):
			s.Low += used
		}
	}
	return s, true
}

// autogroups caches by process session whether its autogroup has a positive nice value; see sched(7).
type autogroups struct {
	proc  string
	niced map[int]bool // nil if the kernel does not use autogroups
}

func newAutogroups(proc string) autogroups {
	enabled, err := os.ReadFile(filepath.Join(proc, "sys/kernel/sched_autogroup_enabled"))
	if err != nil || !bytes.HasPrefix(enabled, []byte("1")) {
		return autogroups{}
	}
	return autogroups{proc: proc, niced: make(map[int]bool)}
}

func (a autogroups) isNiced(p procstat.Process) bool {
	niced, known := a.niced[p.Session]
	if known || a.niced == nil {
		return niced
	}
	line, err := os.ReadFile(filepath.Join(a.proc, strconv.Itoa(p.PID), "autogroup"))
	if err != nil {
		return false
	}
	_, value, _ := strings.Cut(string(line), " nice ") // such as "/autogroup-42 nice 10"
	nice, err := strconv.Atoi(strings.TrimSpace(value))
	a.niced[p.Session] = err == nil && nice > 0
	return a.niced[p.Session]
}

// A procEntry describes one process in /proc.
type procEntry struct {
	procstat.Process
	ours  bool
	known bool // the field ours has been determined
}

// ours returns the pilots of user uid and their descendants, by process ID.
func ours(proc string, uid int) map[int]*procEntry {
	all := processes(proc, uid)
	maps.DeleteFunc(all, func(_ int, p *procEntry) bool { return !p.ours })
	return all
}

// processes returns all visible processes by ID, and marks the pilots of user uid and their descendants.
func processes(proc string, uid int) map[int]*procEntry {
	all := make(map[int]*procEntry)
	list, _ := procstat.List(proc) // without /proc the list is empty
	for _, stat := range list {
		p := &procEntry{Process: stat}
		all[stat.PID] = p
		name := strconv.Itoa(stat.PID)
		if info, err := os.Stat(filepath.Join(proc, name)); err == nil {
			if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) == uid && isPilot(filepath.Join(proc, name, "cmdline")) {
				p.ours = true
				p.known = true
			}
		}
	}
	for pid := range all {
		descendsFromPilot(all, pid, 0)
	}
	return all
}

// descendsFromPilot reports whether a process is a pilot or descends from one, and caches the answer in all.
func descendsFromPilot(all map[int]*procEntry, pid, depth int) bool {
	p := all[pid]
	if p == nil || depth > 1000 {
		return false
	}
	if !p.known {
		p.known = true
		p.ours = descendsFromPilot(all, p.Parent, depth+1)
	}
	return p.ours
}

// isPilot reports whether the cmdline file at path belongs to a pilot or hub, or to a guard process that
// supervises a pilot's workers.
func isPilot(path string) bool {
	b, err := os.ReadFile(path)
	args := strings.Split(string(b), "\x00")
	if err != nil || len(args) < 2 {
		return false
	}
	if args[1] != "agent" && args[1] != "guard" {
		return false
	}
	name := filepath.Base(args[0])
	return strings.HasPrefix(name, "zorilla") || strings.HasPrefix(name, "pilot-")
}

func ticks(text string) time.Duration {
	n, _ := strconv.ParseInt(text, 10, 64)
	return time.Duration(n) * procstat.Tick
}
