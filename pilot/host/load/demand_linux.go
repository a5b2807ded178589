package load

import (
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
)

// NewDemand returns a function that measures how many cores other programs have needed since its previous call.
// It ignores this process, its descendants, the kernel's threads and programs at idle priority.
//
// Workers that compete with a program reduce its CPU time. So a program that has run in the interval needs at
// least one core for each of its threads that is runnable.
func NewDemand() func() float64 {
	var last mono.Instant
	var previous map[int]time.Duration

	measure := func() float64 {
		now := clock.Now()
		cpu := make(map[int]time.Duration, len(previous))
		var used time.Duration
		runnable := 0
		for _, p := range otherProcesses() {
			cpu[p.PID] = p.CPU + p.ChildCPU
			if more := cpu[p.PID] - previous[p.PID]; more > 0 && previous != nil {
				used += more
				runnable += runnableThreads(p.PID)
			}
		}
		cores := float64(used) / float64(max(now.Sub(last), 1))
		last = now
		previous = cpu
		return max(cores, float64(runnable))
	}

	measure()
	return measure
}

// otherProcesses returns the processes that [NewDemand] measures.
func otherProcesses() (others []procstat.Process) {
	list, _ := procstat.List("/proc") // a guest cannot start without /proc
	all := make(map[int]*procEntry, len(list))
	for _, p := range list {
		isRoot := p.PID == os.Getpid() || (p.Parent == 0 && p.Name == "kthreadd") // the kernel's threads also work for the workers
		all[p.PID] = &procEntry{Process: p, ours: isRoot, known: isRoot}
	}
	for _, p := range list {
		if !descendsFromPilot(all, p.PID, 0) && p.Policy != unix.SCHED_IDLE {
			others = append(others, p)
		}
	}
	return others
}

// runnableThreads counts the threads of a process that run or wait for a core.
func runnableThreads(pid int) (n int) {
	threads, _ := procstat.List("/proc/" + strconv.Itoa(pid) + "/task") // the process may have ended
	for _, t := range threads {
		if t.Runnable {
			n++
		}
	}
	return n
}
