package executor

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
)

// reserveGPUs reserves the worker's GPUs. A job script that asks for a whole host gets all that are free.
func reserveGPUs(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	allocator := l.x.gpus
	p := w.program
	want := int(p.GPUs)
	if p.Script != nil && p.Script.Exclusive {
		want = max(want, allocator.free())
	}
	part := wholeGPU / max(1, p.PerGPU)
	gpus, err := allocator.reserve(want, part)
	if err != nil {
		return nil, err
	}
	w.gpus = gpus
	return func() { allocator.release(gpus, part) }, nil
}

// exposeGPUs sets the variables that restrict the worker to its own GPUs.
func exposeGPUs(_ context.Context, w workerSettings, l *launch) (func(), error) {
	l.spec.Env = l.assignedGPUs(w).Environ(l.spec.Env)
	if w.program.PerGPU > 1 { // otherwise TensorFlow and JAX take most of a device's memory at their start
		l.spec.Env = mergeEnv([]string{"TF_FORCE_GPU_ALLOW_GROWTH=true", "XLA_PYTHON_CLIENT_PREALLOCATE=false"}, l.spec.Env)
	}
	return nil, nil
}

// assignedGPUs returns the devices that the worker has reserved, as its processes name them.
func (l *launch) assignedGPUs(w workerSettings) gpu.Assignment {
	reach := gpu.PilotDevices
	d, hasEngine := l.driver.(engineDriver)
	switch {
	case l.plan.Mounts.Anonymous:
		reach = gpu.OwnDevices
	case hasEngine && d.engine.HasDaemon(): // its containers are outside the scheduler's control group
		reach = gpu.HostDevices
	}

	allocator := l.x.gpus
	return gpu.Assign(allocator.all, allocator.devices(w.gpus), reach)
}

// wholeGPU is the number of parts into which a device is divided.
const wholeGPU = 1 << 20

// A gpuAllocator holds the GPUs of one pilot. Each part of a GPU belongs to one worker at a time, from
// before its process starts until all of its processes have ended.
type gpuAllocator struct {
	all []gpu.Device

	mu   sync.Mutex
	used []int  // the parts of each GPU that workers have reserved; same indexes as the field all
	busy []bool // whether each GPU is in use according to SetBusyGPUs; nil means none
	err  error  // why it is unknown which GPUs are in use
}

func newGPUAllocator(all []gpu.Device) *gpuAllocator {
	return &gpuAllocator{all: all, used: make([]int, len(all))}
}

// reserve reserves the given parts of each of n devices for a worker, and returns the devices' indexes. It prefers
// the fullest devices, so that others stay free. The pilot has enough devices for all workers to which it has
// promised slots.
func (g *gpuAllocator) reserve(n, parts int) ([]int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n > 0 && g.err != nil {
		return nil, g.err
	}

	got := g.withRoom(parts)
	if len(got) < n {
		return nil, fmt.Errorf("%d of %d GPUs are free, the worker needs %d", len(got), len(g.all), n)
	}

	slices.SortStableFunc(got, func(a, b int) int { return g.used[b] - g.used[a] })
	for _, i := range got[:n] {
		g.used[i] += parts
	}
	return got[:n], nil
}

// withRoom returns the devices that have the given parts free. A device that the pilot's own workers keep busy
// can take more of them. The caller holds g.mu.
func (g *gpuAllocator) withRoom(parts int) (devices []int) {
	for i, used := range g.used {
		usedByOthers := used == 0 && g.busy != nil && g.busy[i]
		if used+parts <= wholeGPU && !usedByOthers {
			devices = append(devices, i)
		}
	}
	return devices
}

// SetBusyGPUs records which of the pilot's devices are in use, so that they are not given to workers. It
// returns the number of busy devices, not counting those that the pilot's own workers have reserved.
//
// A non-nil err says why that is unknown. Workers that need a GPU then fail with it.
func (e *Executor) SetBusyGPUs(inUse []bool, err error) (n int) {
	p := e.gpus
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy = inUse
	p.err = err
	for i, is := range inUse {
		if is && p.used[i] == 0 {
			n++
		}
	}
	return n
}

// free returns the number of devices available to workers.
func (g *gpuAllocator) free() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.withRoom(wholeGPU))
}

// release releases a worker's devices.
func (g *gpuAllocator) release(devices []int, parts int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, i := range devices {
		g.used[i] -= parts
	}
}

// devices returns the devices with the given indexes.
func (g *gpuAllocator) devices(indexes []int) (devices []gpu.Device) {
	for _, i := range indexes {
		devices = append(devices, g.all[i])
	}
	return devices
}
