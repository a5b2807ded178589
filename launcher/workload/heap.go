package workload

import (
	"runtime/debug"
	"sync"
)

// By default the heap grows to twice the live data, which is about 90 bytes for each task. That data has few
// pointers, so more frequent collections are cheap. When the launcher reruns the last tasks of a million, as
// in BenchmarkMillion, they reduce its peak memory by 24 %, from 120 MB to 91 MB.
const (
	largeSweep          = 250_000 // tasks
	largeSweepGCPercent = 15
)

// heapLimit is the state of [Job.LimitHeap]. It is global because the garbage collector is.
var heapLimit struct {
	sync.Mutex
	sweeps   int // number of large sweeps that are running
	original int // the GC percentage before the first of them
}

// LimitHeap makes the garbage collector run more often if the job is a large sweep. The caller must call
// restore when the job has ended. The setting affects the whole process, so only zorilla's own programs use
// it. It is safe for concurrent use.
func (j *Job) LimitHeap() (restore func()) {
	if j.Sweep == nil || j.Sweep.Count() <= largeSweep {
		return func() {}
	}
	heapLimit.Lock()
	defer heapLimit.Unlock()
	if heapLimit.sweeps == 0 {
		heapLimit.original = debug.SetGCPercent(largeSweepGCPercent)
	}
	heapLimit.sweeps++
	return func() {
		heapLimit.Lock()
		defer heapLimit.Unlock()
		heapLimit.sweeps--
		if heapLimit.sweeps == 0 {
			debug.SetGCPercent(heapLimit.original)
		}
	}
}
