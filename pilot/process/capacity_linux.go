package process

import (
	"bytes"
	"cmp"
	"math"
	"os"
	"path"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

func measure() Capacity { return measureFrom(os.ReadFile) }

// measureFrom is like measure, but gets the kernel's files from read.
func measureFrom(read func(string) ([]byte, error)) Capacity {
	c := Capacity{Cores: runtime.NumCPU()} // reflects the CPU affinity when this process started
	var set unix.CPUSet
	if unix.SchedGetaffinity(0, &set) == nil && set.Count() > 0 {
		c.Cores = set.Count()
	}
	c.Machine = c.Cores
	if b, err := read("/sys/devices/system/cpu/online"); err == nil {
		c.Machine = max(c.Machine, countCPUs(string(b)))
	}

	if b, err := read("/proc/meminfo"); err == nil {
		c.Memory = meminfo(b, "MemTotal:")
		c.MemoryFree = meminfo(b, "MemAvailable:")
		if c.MemoryFree == 0 { // before Linux 3.14
			c.MemoryFree = meminfo(b, "MemFree:") + meminfo(b, "Cached:")
		}
	}

	b, err := read("/proc/self/cgroup")
	if err != nil {
		return c
	}
	g := cgroups(read, string(b))
	if g.cores > 0 {
		c.Cores = max(1, min(c.Cores, int(math.Floor(g.cores))))
	}
	if g.memory > 0 && (c.Memory == 0 || g.memory < c.Memory) {
		c.Memory = g.memory
		c.MemoryLimited = true
	}
	c.MemoryFree = min(c.MemoryFree, g.free)
	return c
}

// countCPUs counts the processors in a list such as "0-3,8".
func countCPUs(list string) int {
	n := 0
	for part := range strings.SplitSeq(strings.TrimSpace(list), ",") {
		first, last, ok := strings.Cut(part, "-")
		if !ok {
			last = first
		}
		a, err1 := strconv.Atoi(first)
		b, err2 := strconv.Atoi(last)
		if err1 == nil && err2 == nil && b >= a {
			n += b - a + 1
		}
	}
	return n
}

// meminfo reads one line of /proc/meminfo, in bytes.
func meminfo(b []byte, key string) int64 {
	for line := range bytes.Lines(b) {
		if rest, ok := bytes.CutPrefix(line, []byte(key)); ok {
			if f := bytes.Fields(rest); len(f) > 0 {
				n, _ := strconv.ParseInt(string(f[0]), 10, 64)
				return n << 10
			}
		}
	}
	return 0
}

// limits holds the limits of control groups.
type limits struct {
	cores  float64 // zero means no limit
	memory int64   // bytes; zero means no limit
	free   int64   // bytes that can be allocated before a group throttles or kills its processes
}

// cgroups returns the tightest limits of the groups listed in self, the content of /proc/self/cgroup, and
// of their ancestors. It reads the usual mount points of cgroup versions 2 and 1.
func cgroups(read func(string) ([]byte, error), self string) limits {
	l := limits{free: math.MaxInt64}
	number := func(file string) (int64, bool) {
		b, err := read(file)
		if err != nil {
			return 0, false
		}
		n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
		return n, err == nil && n > 0 && n < 1<<60 // version 1 uses a huge number for no limit
	}

	// The usage includes the page cache, which fills any limit, and which the kernel frees on demand.
	room := func(limit int64, dir, usage, statPrefix string) {
		used, _ := number(dir + usage)
		text, _ := read(dir + "/memory.stat") // without the file, nothing counts as cache
		stat := parseTable(string(text))
		cache := stat.number(statPrefix+"active_file") + stat.number(statPrefix+"inactive_file")
		l.free = min(l.free, max(0, limit-max(0, used-cache)))
	}

	memory := func(dir, limit, usage, statPrefix string) {
		if n, ok := number(dir + limit); ok {
			l.memory = min(cmp.Or(l.memory, n), n)
			room(n, dir, usage, statPrefix)
		}
	}

	cores := func(quota, period float64) {
		n := quota / period
		isTighter := l.cores == 0 || n < l.cores
		if quota > 0 && period > 0 && isTighter {
			l.cores = n
		}
	}

	for line := range strings.Lines(self) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) != 3 || isOutsideNamespace(f[2]) {
			continue
		}

		for dir := path.Clean("/" + f[2]); ; dir = path.Dir(dir) {
			switch {
			case f[1] == "":
				for _, base := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
					at := path.Join(base, dir)
					if b, err := read(at + "/cpu.max"); err == nil {
						if q, p, ok := strings.Cut(strings.TrimSpace(string(b)), " "); ok {
							quota, e1 := strconv.ParseFloat(q, 64)
							period, e2 := strconv.ParseFloat(p, 64)
							if e1 == nil && e2 == nil {
								cores(quota, period)
							}
						}
					}
					memory(at, "/memory.max", "/memory.current", "")
					if high, ok := number(at + "/memory.high"); ok {
						room(high, at, "/memory.current", "")
					}
				}
			case has(f[1], "cpu"):
				at := path.Join("/sys/fs/cgroup", f[1], dir)
				if quota, ok := number(at + "/cpu.cfs_quota_us"); ok {
					period, _ := number(at + "/cpu.cfs_period_us")
					cores(float64(quota), float64(period))
				}
			case has(f[1], "memory"):
				at := path.Join("/sys/fs/cgroup", f[1], dir)
				memory(at, "/memory.limit_in_bytes", "/memory.usage_in_bytes", "total_")
			}

			if dir == "/" {
				break
			}
		}
	}
	return l
}

// isOutsideNamespace reports whether a path in /proc/self/cgroup names a group that the mounted hierarchy lacks.
func isOutsideNamespace(group string) bool { return strings.HasPrefix(group+"/", "/../") }

func has(list, controller string) bool {
	for c := range strings.SplitSeq(list, ",") {
		if c == controller {
			return true
		}
	}
	return false
}
