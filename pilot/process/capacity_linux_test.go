package process_test

import (
	"math"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

func TestCapacity(t *testing.T) {
	dir := t.TempDir()
	for _, p := range []string{dir, filepath.Join(dir, "not-yet")} {
		c, err := process.MeasureCapacity(p)
		if err != nil || c.Cores < 1 || c.Cores > runtime.NumCPU() || c.Machine < c.Cores || c.Memory < 1<<24 || c.MemoryFree <= 0 || c.MemoryFree > c.Memory || c.Disk <= 0 {
			t.Errorf("MeasureCapacity(%s) = %+v, %v", p, c, err)
		}
	}
	if c, err := process.MeasureCapacity("/no/such/directory"); err == nil || c.Cores < 1 {
		t.Errorf("without a disk: %+v, %v", c, err)
	}
}

// A pilot must not offer the host's free memory if its own group has less.
func TestGroupLimitsFreeMemory(t *testing.T) {
	files := map[string]string{
		"/proc/meminfo":                 "MemTotal: 64 kB\nMemAvailable: 32 kB\n",
		"/proc/self/cgroup":             "0::/\n",
		"/sys/fs/cgroup/memory.max":     "1000\n",
		"/sys/fs/cgroup/memory.current": "300\n",
	}
	c := process.MeasureFrom(func(name string) ([]byte, error) { return []byte(files[name]), nil })
	if c.Memory != 1000 || c.MemoryFree != 700 {
		t.Errorf("got %d bytes with %d free, want 1000 with 700 free", c.Memory, c.MemoryFree)
	}
}

// The quoted sections are those of Documentation/admin-guide/cgroup-v2.rst in Linux.
func TestCgroupLimits(t *testing.T) {
	const unlimited = math.MaxInt64
	for _, tt := range []struct {
		name, self   string
		files        map[string]string
		cores        float64
		memory, free int64
	}{
		{"none", "0::/\n", nil, 0, 0, unlimited},
		{"v2 unlimited", "0::/user\n", map[string]string{"/sys/fs/cgroup/user/cpu.max": "max 100000\n", "/sys/fs/cgroup/user/memory.max": "max\n"}, 0, 0, unlimited},
		{"v2, the tightest counts", "0::/a/b\n", map[string]string{
			"/sys/fs/cgroup/a/b/cpu.max": "400000 100000\n", "/sys/fs/cgroup/a/cpu.max": "150000 100000\n",
			"/sys/fs/cgroup/a/b/memory.max": "1000\n", "/sys/fs/cgroup/a/b/memory.current": "300\n", "/sys/fs/cgroup/a/memory.max": "2000\n",
		}, 1.5, 1000, 700},
		{"v1", "5:cpu,cpuacct:/slurm/job\n3:memory:/slurm/job\n", map[string]string{
			"/sys/fs/cgroup/cpu,cpuacct/slurm/job/cpu.cfs_quota_us": "200000\n", "/sys/fs/cgroup/cpu,cpuacct/slurm/job/cpu.cfs_period_us": "100000\n",
			"/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us":           "-1\n",
			"/sys/fs/cgroup/memory/slurm/job/memory.limit_in_bytes": "5000\n", "/sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
		}, 2, 5000, 5000},
		// "Memory": memory.current includes the page cache, and the key "file" also includes shared memory.
		{"v2, full of cache", "0::/\n", map[string]string{
			"/sys/fs/cgroup/memory.max": "1000\n", "/sys/fs/cgroup/memory.current": "1000\n",
			"/sys/fs/cgroup/memory.stat": "anon 100\nfile 900\nshmem 200\ninactive_file 400\nactive_file 300\n",
		}, 0, 1000, 700},
		{"v1, full of cache", "3:memory:/\n", map[string]string{
			"/sys/fs/cgroup/memory/memory.limit_in_bytes": "1000\n", "/sys/fs/cgroup/memory/memory.usage_in_bytes": "1000\n",
			"/sys/fs/cgroup/memory/memory.stat": "inactive_file 1\ntotal_inactive_file 400\ntotal_active_file 300\n",
		}, 0, 1000, 700},
		// "Limits": the limits of children can exceed what their parent has.
		{"v2, siblings fill the parent", "0::/a/b\n", map[string]string{
			"/sys/fs/cgroup/a/b/memory.max": "1000\n", "/sys/fs/cgroup/a/memory.max": "2000\n", "/sys/fs/cgroup/a/memory.current": "1900\n",
		}, 0, 1000, 100},
		// "Memory Interface Files": above memory.high, processes are throttled.
		{"v2, throttled", "0::/a\n", map[string]string{"/sys/fs/cgroup/a/memory.high": "500\n", "/sys/fs/cgroup/a/memory.current": "100\n"}, 0, 0, 400},
		// "The Root and Views": such a path is outside the namespace, whose limits do not apply.
		{"v2, outside the namespace", "0::/../a\n", map[string]string{"/sys/fs/cgroup/a/memory.max": "1000\n", "/sys/fs/cgroup/cpu.max": "1 1\n"}, 0, 0, unlimited},
		{"nonsense", "x\n0::/\n7:cpu:\n", map[string]string{"/sys/fs/cgroup/cpu.max": "a b\n"}, 0, 0, unlimited},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cores, memory, free := process.CgroupLimits(tt.files, tt.self)
			if cores != tt.cores || memory != tt.memory || free != tt.free {
				t.Errorf("limits of %q: %v cores, %d bytes, %d free; want %v, %d, %d", tt.self, cores, memory, free, tt.cores, tt.memory, tt.free)
			}
		})
	}
}
