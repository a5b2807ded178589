package executor

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// reserveGPUs reserves the worker's GPUs. A job script that asks for a whole host gets all that are free.
func reserveGPUs(_ context.Context, l *launch) (func(), error) {
	allocator, p := l.x.gpus, l.program
	want := int(p.GPUs)
	if p.Script != nil && p.Script.Exclusive {
		want = max(want, allocator.free())
	}
	gpus, err := allocator.reserve(want)
	if err != nil {
		return nil, err
	}
	l.gpus = gpus
	return func() { allocator.release(gpus) }, nil
}

// exposeGPUs sets the variables that restrict the worker to its own GPUs.
func exposeGPUs(_ context.Context, l *launch) (func(), error) {
	l.spec.Env = l.x.gpus.environ(l.spec.Env, l.gpus)
	if l.plan.Mounts.Anonymous && len(l.gpus) > 0 { // CUDA numbers only the devices that it can open
		numbers := make([]string, len(l.gpus))
		for i := range numbers {
			numbers[i] = strconv.Itoa(i)
		}
		l.spec.Env = mergeEnv(l.spec.Env, []string{"CUDA_VISIBLE_DEVICES=" + strings.Join(numbers, ",")})
	}
	return nil, nil
}

// A gpuAllocator holds the GPUs of one pilot. Each GPU belongs to one worker at a time, from
// before its process starts until all of its processes have ended.
type gpuAllocator struct {
	all []process.GPU

	mu   sync.Mutex
	used []bool // whether each GPU is reserved by a worker; same indexes as the field all
	busy []bool // whether each GPU is in use according to SetBusyGPUs; nil means none
}

func newGPUAllocator(all []process.GPU) *gpuAllocator {
	return &gpuAllocator{all: all, used: make([]bool, len(all))}
}

// reserve reserves n free devices for a worker and returns their indexes. The pilot has enough devices for
// all workers to which it has promised slots.
func (p *gpuAllocator) reserve(n int) ([]int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var got []int
	for i, used := range p.used {
		if len(got) < n && !used && (p.busy == nil || !p.busy[i]) {
			got = append(got, i)
		}
	}
	if len(got) < n {
		return nil, fmt.Errorf("%d of %d GPUs are free, the worker needs %d", len(got), len(p.all), n)
	}
	for _, i := range got {
		p.used[i] = true
	}
	return got, nil
}

// SetBusyGPUs records which of the pilot's devices are in use, so that they are not given to workers. It
// returns the number of busy devices, not counting those that the pilot's own workers have reserved.
func (x *Executor) SetBusyGPUs(inUse []bool) (n int) {
	p := x.gpus
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy = inUse
	for i, is := range inUse {
		if is && !p.used[i] {
			n++
		}
	}
	return n
}

// free returns the number of devices available to workers.
func (p *gpuAllocator) free() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, used := range p.used {
		if !used && (p.busy == nil || !p.busy[i]) {
			n++
		}
	}
	return n
}

// release releases a worker's devices.
func (p *gpuAllocator) release(devices []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, i := range devices {
		p.used[i] = false
	}
}

// environ returns env with the variables that restrict a worker's program to the given devices. On a pilot
// without GPUs it returns env unchanged.
func (p *gpuAllocator) environ(env []string, devices []int) []string {
	if len(p.all) == 0 {
		return env
	}
	env = slices.DeleteFunc(env, selectsGPUs)
	var cuda, rocr []string
	for _, i := range devices {
		cuda, rocr = append(cuda, p.all[i].CUDA), append(rocr, p.all[i].ROCR)
	}
	join := func(ids []string) string {
		return strings.Join(slices.DeleteFunc(ids, func(id string) bool { return id == "" }), ",")
	}
	return append(env, "CUDA_VISIBLE_DEVICES="+join(cuda), "ROCR_VISIBLE_DEVICES="+join(rocr))
}

// selectsGPUs reports whether a variable, given as K=V, restricts a program to some of the host's GPUs.
func selectsGPUs(kv string) bool {
	name, _, _ := strings.Cut(kv, "=")
	return slices.Contains([]string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "GPU_DEVICE_ORDINAL"}, name)
}
