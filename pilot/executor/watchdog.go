package executor

import (
	"context"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/internal/quota"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Timing of a guest's watchdog.
const (
	watchInterval    = 100 * time.Millisecond // shortest pause between two polls
	maxWatchInterval = time.Second            // longest pause between two polls of the processes; shortest between routine scans of the disk
	watchFactor      = 20                     // the pause after a poll or scan is this multiple of its duration
)

// A measurement is one of the two kinds of polls.
type measurement int

const (
	processPoll measurement = iota
	diskScan
	measurements
)

// A watchdog enforces a guest's limits on all jobs together; see package quota. It is safe for concurrent use. On
// other pilots it is nil, and records nothing.
type watchdog struct {
	limits   quota.Limits
	diskUsed atomic.Int64 // bytes at the last scan

	mu       sync.Mutex
	jobs     map[wire.JobID]bool
	dirs     map[string]wire.JobID
	slots    map[int]wire.JobID // the job that has used each slot last
	guards   map[int]int        // the process ID of each slot's guard, from which all processes of the slot descend
	exceeded [measurements]bool // whether the last measurement of each kind found an excess
}

func newWatchdog(cfg *Config) *watchdog {
	if cfg.Policy.Limits == (isolation.Limits{}) {
		return nil
	}
	return &watchdog{
		limits: quota.LimitsOf(cfg.Offer),
		jobs:   make(map[wire.JobID]bool),
		dirs:   make(map[string]wire.JobID),
		slots:  make(map[int]wire.JobID),
		guards: make(map[int]int),
	}
}

// trackUsage registers the worker's slot and directories with the watchdog.
func trackUsage(_ context.Context, w workerSettings, l *launch) (func(), error) {
	dog := l.x.watchdog
	if dog == nil {
		return nil, nil
	}

	job := l.attempt.start.Key.Job
	dog.mu.Lock()
	defer dog.mu.Unlock()
	dog.slots[l.spec.Slot] = job
	dog.dirs[w.dir.Own()] = job
	dog.dirs[l.x.temps.of(l.spec.Slot)] = job
	dog.dirs[l.x.temps.homeOf(l.spec.Slot)] = job
	if tasks := l.attempt.tasks; tasks != nil {
		dog.dirs[tasks.results.dir] = job
	}
	return nil, nil
}

// track records the guard of a process that has started in a slot.
func (w *watchdog) track(slot int, p *process.Process) {
	if w == nil {
		return
	}
	started, err := procstat.Read(p.PID())
	if err != nil || started.Parent == os.Getpid() { // the process or its guard has ended
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.guards[slot] = started.Parent
}

// apply records the jobs that arrive at the pilot and those that leave it.
func (w *watchdog) apply(fx core.Effects) {
	if w == nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range fx.Fetches {
		w.jobs[f.Job] = true
	}
	for _, s := range fx.Starts {
		w.jobs[s.Key.Job] = true
	}
	for _, job := range fx.DroppedJobs {
		delete(w.jobs, job)
	}
}

func (w *watchdog) hasJobs() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.jobs) > 0
}

// owners returns the job of each directory, and of each process of the pilot.
func (w *watchdog) owners() (dirs map[string]wire.JobID, pids map[int]wire.JobID) {
	w.mu.Lock()
	dirs = maps.Clone(w.dirs)
	slots := maps.Clone(w.slots)
	guards := maps.Clone(w.guards)
	w.mu.Unlock()

	pids = map[int]wire.JobID{os.Getpid(): {}}
	for _, pid := range process.Descendants(os.Getpid()) {
		pids[pid] = wire.JobID{}
	}
	for slot, guard := range guards {
		if _, alive := pids[guard]; !alive {
			continue
		}
		for _, pid := range process.Descendants(guard) {
			pids[pid] = slots[slot]
		}
	}
	return dirs, pids
}

// forgetRemoved forgets the directories of dropped jobs once they no longer exist. Until then their files must not
// count against other jobs.
func (w *watchdog) forgetRemoved() {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.dirs, func(dir string, job wire.JobID) bool {
		if w.jobs[job] {
			return false
		}
		_, err := os.Lstat(dir)
		return err != nil
	})
}

// EnforceLimits polls the usage of a guest until ctx ends. While a limit is exceeded, it evicts the jobs that use
// most and offers no slots. It calls evicted for each of those jobs, possibly several times and concurrently.
// It calls leave while the pilot alone exceeds the limit of memory, because no eviction may free that memory.
func (e *Executor) EnforceLimits(ctx context.Context, evicted func(wire.JobID, error), leave func(wire.Reason)) {
	var disks sync.WaitGroup
	defer disks.Wait()
	disks.Go(func() { e.watchDisk(ctx, evicted) }) // a scan of many files is slow
	for pause := watchInterval; backoff.Sleep(ctx, pause); {
		began := time.Now()
		_, pids := e.watchdog.owners()
		limit := e.watchdog.limits[quota.Memory]
		e.enforce(processPoll, quota.Processes(pids, limit), quota.Reserves(e.Dir.Path), evicted)
		if own := quota.Processes(map[int]wire.JobID{os.Getpid(): {}}, limit).Total(quota.Memory); own > limit {
			leave(wire.ReasonOf(&quota.Excess{Resource: quota.Memory, Used: own, Limit: limit}))
		}
		pause = min(max(watchInterval, watchFactor*time.Since(began)), maxWatchInterval)
	}
}

// watchDisk scans the session's directory until ctx ends. It scans early if the file system has lost more free
// space than the limit had left.
func (e *Executor) watchDisk(ctx context.Context, evicted func(wire.JobID, error)) {
	w := e.watchdog
	var next time.Time
	var minFree int64
	var loss quota.DiskLoss
	var scanner quota.Scanner

	for backoff.Sleep(ctx, watchInterval) {
		began := time.Now()
		free, freeErr := disk.Free(e.Dir.Path) // without this figure only the routine scans remain
		if began.Before(next) && free >= minFree {
			continue
		}

		w.forgetRemoved()
		dirs, pids := w.owners()
		usage := scanner.Files(began, e.Dir.Path, dirs, pids)
		usage.Add(wire.JobID{}, quota.Disk, -e.programSize())
		w.diskUsed.Store(usage.Total(quota.Disk))

		var shortage *quota.Excess
		if freeErr == nil {
			shortage = loss.Check(free, usage.Total(quota.Disk), w.limits[quota.Disk], w.hasJobs())
		}
		e.enforce(diskScan, usage, shortage, evicted)

		minFree = free - max(0, w.limits[quota.Disk]-w.diskUsed.Load())
		next = time.Now().Add(max(maxWatchInterval, watchFactor*time.Since(began)))
	}
}

// diskFree is like the function [diskFree], but reports a full disk when three quarters of the limit are in use. A
// sweep then waits for its results to be delivered, and is not evicted.
func (w *watchdog) diskFree(dir string) (bytes, inodes int64) {
	bytes, inodes = diskFree(dir)
	if w.diskUsed.Load() > w.limits[quota.Disk]/4*3 {
		bytes = 0
	}
	return bytes, inodes
}

// programSize returns the size of the pilot's copy of its binary. The session does not cause that file, so it does
// not count.
func (e *Executor) programSize() int64 {
	path, err := e.programFile()
	if err != nil {
		return 0
	}
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// enforce acts on one measurement. If the host has a shortage that no job's usage explains, all jobs are
// evicted.
func (e *Executor) enforce(source measurement, usage quota.Usage, shortage *quota.Excess, evicted func(wire.JobID, error)) {
	w := e.watchdog
	w.mu.Lock()
	jobs := maps.Clone(w.jobs)
	for job := range usage {
		if job != (wire.JobID{}) { // a dropped job's processes and files are about to disappear
			jobs[job] = w.jobs[job]
		}
	}
	excess, stop := w.limits.Check(usage, jobs)
	if excess == nil && shortage != nil {
		excess = shortage
		stop = slices.Collect(maps.Keys(jobs))
	}
	wasExceeded := w.exceeded[source]
	w.exceeded[source] = excess != nil
	w.mu.Unlock()

	if excess == nil && !wasExceeded {
		return
	}
	if !wasExceeded {
		e.Log.Warn("a limit is exceeded, offering no slots", "error", excess, "used", excess.Used)
	}

	stop = slices.DeleteFunc(stop, func(job wire.JobID) bool { return !jobs[job] })
	e.Agent.Do(func(now mono.Instant, n *core.Node) {
		n.Occupy(now, w.withheld(e.Offer), 0)
		for _, job := range stop {
			n.Evict(now, job, wire.ReasonOf(excess))
		}
	})
	for _, job := range stop {
		evicted(job, excess)
	}
}

// withheld returns the number of slots that the pilot must not offer.
func (w *watchdog) withheld(offer wire.Offer) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.exceeded[:], true) {
		return int(offer.Slots)
	}
	return 0
}
