package process

import (
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/procstat"
)

// At a worker's exit the kernel reports only the memory of its largest process, and only the CPU time of
// processes that were waited for. The processes of a worker that runs for a while are therefore also sampled.
const (
	firstSample    = 100 * time.Millisecond // age of a worker at its first sample
	samplesPerAge  = 4                      // the pause after a sample is this fraction of the worker's age, up to maxPollInterval
	sampleFactor   = 100                    // the pause is also at least this multiple of the sample's duration
	maxSamplePause = 30 * time.Second
)

// measure records the peak memory use and the CPU time of a worker's processes until the worker has ended. It
// is called when the worker has run for pipeAge.
func (sp *spawner) measure(p *Process, guard int) {
	started := time.Now().Add(-pipeAge)
	timer := time.NewTimer(firstSample - pipeAge)
	defer timer.Stop()
	for {
		select {
		case <-p.done:
			return
		case <-timer.C:
		}
		began := time.Now()
		pids := childrenBelow(guard)
		p.polledCPU.Store(max(p.polledCPU.Load(), int64(cpuOf(pids))))
		if len(pids) == 0 { // the kernel may not list children
			pids = sp.seen.worker(p.pid, guard)
		}
		p.sampleMemory(pids)
		pause := min(time.Since(started)/samplesPerAge, maxPollInterval)
		timer.Reset(min(max(pause, sampleFactor*time.Since(began)), maxSamplePause))
	}
}

// sampleMemory raises the worker's peak to the present memory use of its processes.
func (p *Process) sampleMemory(pids []int) {
	m := &p.memory
	m.mu.Lock()
	peak := m.peak
	m.mu.Unlock()
	used, files := memoryOf(pids, peak)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.peak = max(m.peak, used)
	m.files = max(m.files, files)
}

// cpuOf returns the CPU time of processes and of the children that they have waited for. Parents must precede
// their children in pids, or a child that ends meanwhile is counted twice.
func cpuOf(pids []int) (total time.Duration) {
	for _, pid := range pids {
		if q, err := procstat.Read(pid); err == nil {
			total += q.CPU + q.ChildCPU
		}
	}
	return total
}

// isInherited reports whether a worker's peak resident set may be that of the guard. The kernel's figure for a
// process starts at the peak of the process that forked it.
func (g *guardState) isInherited(maxRSS uint64) bool {
	const slack = 1 << 20 // the kernel's counters are approximate
	if maxRSS > g.ownPeak+slack {
		g.ownPeak = ownPeakRSS()
	}
	return maxRSS <= g.ownPeak+slack
}

// ownPeakRSS returns the peak resident set of this process in bytes, or 0 if it is unknown. The figure of
// getrusage(2) would include the peak of this process's parent.
func ownPeakRSS() uint64 {
	status, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	text, _, _ := strings.Cut(rest, "kB")
	kib, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	return kib << 10
}
