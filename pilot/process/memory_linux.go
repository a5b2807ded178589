package process

import (
	"bytes"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/procstat"
)

// A worker's memory is watched, also where a control group bounds it: limits of processes
// count memory that was never touched, or one process only, and control groups are seldom
// ours to make, and may end one process of a worker and leave the others.
const (
	growth     = 4 << 30               // bytes a second that a program takes at most: nobody is over a limit sooner
	leastLook  = 10 * time.Millisecond // between two looks
	mostLook   = time.Second           // likewise
	listAge    = 50 * time.Millisecond // of a list of processes
	pollFactor = 20                    // a look is followed by so many times what it took
)

// HasMemoryWatch tells that Spec.Memory is held to.
const HasMemoryWatch = true

var pageSize = int64(os.Getpagesize())

// listing is the processes of the host, for all watches together.
type listing struct {
	mu   sync.Mutex
	all  []procstat.Process
	next time.Time // to be made anew
}

func (l *listing) get() []procstat.Process {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); now.After(l.next) {
		if all, err := processes(); err == nil {
			l.all = all
		}
		l.next = time.Now().Add(max(listAge, pollFactor*time.Since(now)))
	}
	return l.all
}

// watch ends a worker whose processes have more memory than it may, and remembers the most
// that they had.
func (k *spawner) watch(p *Process, guard int, in *group) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-p.done:
			return
		case <-timer.C:
		}
		began := time.Now()
		pids := []int{p.pid}
		for _, q := range below(k.seen.get(), func(q procstat.Process) bool { return q.PID == guard }, false) {
			if q.PID != p.pid {
				pids = append(pids, q.PID)
			}
		}
		used, files := memoryOf(pids, p.spec.Memory)
		p.memory.mu.Lock()
		p.memory.peak, p.memory.files = max(p.memory.peak, used), max(p.memory.files, files)
		over := used > p.spec.Memory || in.over()
		p.memory.over = p.memory.over || over
		p.memory.mu.Unlock()
		if over {
			p.Kill(0)
			return
		}
		could := time.Duration(float64(p.spec.Memory-used) / growth * float64(time.Second))
		timer.Reset(min(max(could, leastLook, pollFactor*time.Since(began)), mostLook))
	}
}

// memoryOf returns the memory of processes, without what is only a copy of files. Files is the
// most of that which one of them has. Pages that processes share count once, but this is looked
// at only when they may have more than a limit: it takes some milliseconds for each GB.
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

// statm returns what a process has in memory, and how much of that lies in files or is shared
// by its wish; 0 for one that is gone.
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

// proportional returns a process's part of the memory that it and others use, without files
// (from Linux 5.9 on).
func proportional(pid int) (n int64, ok bool) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/smaps_rollup")
	if err != nil {
		return 0, false
	}
	for line := range bytes.Lines(b) {
		f := bytes.Fields(line)
		if len(f) == 3 && (string(f[0]) == "Pss_Anon:" || string(f[0]) == "Pss_Shmem:") {
			kib, _ := strconv.ParseInt(string(f[1]), 10, 64)
			n, ok = n+kib<<10, true
		}
	}
	return n, ok
}
