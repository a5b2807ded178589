package process

import (
	"bytes"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/procstat"
)

// A worker's memory is polled, even if a control group also limits it. Per-process resource limits are
// unsuitable, because they count memory that was never touched, or cover only one process. The pilot is
// seldom allowed to create control groups, and a control group may kill one process of a worker and leave
// the others.
const (
	maxGrowthRate   = 4 << 30               // assumed maximum growth of a program's memory, in bytes per second
	minPollInterval = 10 * time.Millisecond // shortest polling interval
	maxPollInterval = time.Second           // longest polling interval
	listAge         = 50 * time.Millisecond // how long a list of processes is cached, at least
	pollFactor      = 20                    // the pause after a poll is this multiple of the poll's duration
)

// HasMemoryWatch reports whether Spec.Memory is enforced on this system.
const HasMemoryWatch = true

var pageSize = int64(os.Getpagesize())

// processCache caches the list of the host's processes for the memory polls of all workers.
type processCache struct {
	mu   sync.Mutex
	all  []procstat.Process
	next time.Time // when the list expires
}

func (c *processCache) get() []procstat.Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.After(c.next) {
		if all, err := processes(); err == nil {
			c.all = all
		}
		c.next = time.Now().Add(max(listAge, pollFactor*time.Since(now)))
	}
	return c.all
}

// worker returns a worker's main process, and the other descendants of its guard that are in the list.
func (c *processCache) worker(main, guard int) []int {
	pids := []int{main}
	for _, q := range descendantsOf(c.get(), func(q procstat.Process) bool { return q.PID == guard }, false) {
		if q.PID != main {
			pids = append(pids, q.PID)
		}
	}
	return pids
}

// watch kills a worker whose processes exceed its memory limit.
func (sp *spawner) watch(p *Process, guard int, in *group) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-p.done:
			return
		case <-timer.C:
		}

		began := time.Now()
		used, files := memoryOf(sp.seen.worker(p.pid, guard), p.spec.Memory)

		p.memory.mu.Lock()
		p.memory.files = max(p.memory.files, files)
		over := used > p.spec.Memory || in.exceeded()
		if over {
			p.memory.peak = max(p.memory.peak, used)
			p.memory.over = true
		}
		p.memory.mu.Unlock()

		if over {
			p.Kill(0)
			return
		}

		could := time.Duration(float64(p.spec.Memory-used) / maxGrowthRate * float64(time.Second))
		timer.Reset(min(max(could, minPollInterval, pollFactor*time.Since(began)), maxPollInterval))
	}
}

// memoryOf returns the memory that the processes use, excluding file-backed pages. files is the largest
// amount of such pages in any one process.
//
// Pages that the processes share are counted once only if the total may exceed limit, because that
// measurement takes some milliseconds per GB.
func memoryOf(pids []int, limit int64) (used, files int64) {
	resident := int64(0)
	for _, pid := range pids {
		r, shared := statm(pid)
		resident += r
		used += r - shared
		files = max(files, shared)
	}
	if resident <= limit {
		return used, files
	}

	used = 0
	for _, pid := range pids {
		n, ok := proportional(pid)
		if !ok {
			r, shared := statm(pid)
			n = r - shared
		}
		used += n
	}
	return used, files
}

// statm returns the resident bytes of a process, and how many of them are file-backed or explicitly
// shared. It returns zeros if the process is gone.
func statm(pid int) (resident, shared int64) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/statm")
	if err != nil {
		return 0, 0
	}
	f := bytes.Fields(b)
	if len(f) < 3 {
		return 0, 0
	}
	r, _ := strconv.ParseInt(string(f[1]), 10, 64)
	s, _ := strconv.ParseInt(string(f[2]), 10, 64)
	return r * pageSize, s * pageSize
}

// proportional returns a process's proportional share of its anonymous and shared memory, excluding
// file-backed pages. It needs Linux 5.9.
func proportional(pid int) (n int64, ok bool) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/smaps_rollup")
	if err != nil {
		return 0, false
	}
	for line := range bytes.Lines(b) {
		f := bytes.Fields(line)
		if len(f) == 3 && (string(f[0]) == "Pss_Anon:" || string(f[0]) == "Pss_Shmem:") {
			kib, _ := strconv.ParseInt(string(f[1]), 10, 64)
			n = n + kib<<10
			ok = true
		}
	}
	return n, ok
}
