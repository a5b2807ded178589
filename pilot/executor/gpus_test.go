package executor

import (
	"runtime"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu/gputest"
	"github.com/zorilla-grid/zorilla/pilot/internal/engine"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

func TestGPUPool(t *testing.T) {
	t.Parallel()
	r := newGPUAllocator([]gpu.Device{{Name: "0"}, {Name: "1"}, {Name: "amd:0"}})
	a, err := r.reserve(2, wholeGPU)
	if err != nil {
		t.Fatal(err)
	}
	b, err := r.reserve(1, wholeGPU)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := r.reserve(1, wholeGPU); err == nil {
		t.Errorf("device %v was reserved twice", got)
	}
	host := gputest.Host{NVIDIA: []gputest.Card{{Model: "T400"}, {Model: "A100", Speed: 1}}, AMD: []gputest.Card{{Model: "MI210"}}}
	for want, reserved := range map[string][]int{"T400 A100": a, "MI210": b, "": nil} {
		l := &launch{}
		l.x = &Executor{gpus: r}
		l.spec.Env = []string{"CUDA_VISIBLE_DEVICES=7", "HIP_VISIBLE_DEVICES=7"}
		_, err := exposeGPUs(t.Context(), workerSettings{program: &wire.Program{}, gpus: reserved}, l)
		if got := host.Sees(l.spec.Env); err != nil || got != want {
			t.Errorf("the worker sees %q, %v; want %q", got, err, want)
		}
	}
	r.release(a, wholeGPU)
	if again, err := r.reserve(2, wholeGPU); err != nil || cmp.Diff(a, again) != "" {
		t.Errorf("the next worker has %v, %v; want %v", again, err, a)
	}
	env := []string{"CUDA_VISIBLE_DEVICES=7"}
	if d := cmp.Diff(env, gpu.Assign(nil, nil, gpu.PilotDevices).Environ(env)); d != "" {
		t.Errorf("without devices (-want +got):\n%s", d)
	}
}

// A runtime counts the devices that it can open, and a worker's enclosure may change which those are.
func TestEnclosureSeesItsGPU(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no device files")
	}
	withheld := gputest.Card{Model: "withheld", Minor: 0, Withheld: true}
	other := gputest.Card{Model: "other", Minor: 1}
	own := gputest.Card{Model: "own", Minor: 2}
	all, _ := gpu.Granted(gputest.Host{NVIDIA: []gputest.Card{withheld, other, own}}.Root(t), gpu.In([]string{"GAT_GPUS=0,1"}))
	withEngine := func(name string) driver {
		e := new(engine.Engine)
		e.Name = name
		return engineDriver{engine: e}
	}

	for name, test := range map[string]struct {
		driver    driver
		anonymous bool
		opens     []gputest.Card
	}{
		"guest":  {nativeDriver{}, true, []gputest.Card{own}},
		"Podman": {withEngine("podman"), false, []gputest.Card{other, own}},
		"Docker": {withEngine("docker"), false, []gputest.Card{{Model: "withheld"}, other, own}},
	} {
		l := &launch{}
		l.x = &Executor{gpus: newGPUAllocator(all)}
		l.driver = test.driver
		l.plan.Mounts.Anonymous = test.anonymous
		_, err := exposeGPUs(t.Context(), workerSettings{program: &wire.Program{}, gpus: []int{1}}, l)
		if got := (gputest.Host{NVIDIA: test.opens}).Sees(l.spec.Env); err != nil || got != "own" {
			t.Errorf("%s: the worker sees %q, %v; want own", name, got, err)
		}
	}
}

// The worker that runs a host's MPI daemon gets the devices of the host's other workers too.
func TestDaemonSeesGPUsOfItsRanks(t *testing.T) {
	t.Parallel()
	host := gputest.Host{AMD: []gputest.Card{{Model: "other"}, {Model: "first"}, {Model: "second"}}}
	l := &launch{}
	l.x = &Executor{gpus: newGPUAllocator([]gpu.Device{{Name: "amd:0"}, {Name: "amd:1"}})}
	l.spec.Env = []string{"ROCR_VISIBLE_DEVICES=1", "CUDA_VISIBLE_DEVICES=0"}
	o := &once{w: &workerSettings{program: &wire.Program{}, gpus: []int{1}, dir: &process.WorkDir{}}, l: l}
	o.applyPlace(mpi.Place{Workers: 2, GPUs: []gpu.Name{"amd:1", "amd:2"}})
	if got := host.Sees(l.spec.Env); got != "first second" {
		t.Errorf("the daemon sees %q, want the devices of both workers", got)
	}
}

func TestSharedGPUs(t *testing.T) {
	const third = wholeGPU / 3
	r := newGPUAllocator([]gpu.Device{{Name: "0"}, {Name: "1"}})
	var got []int
	for range 4 {
		devices, err := r.reserve(1, third)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, devices...)
		r.busy = []bool{true, false} // the first worker has begun to compute
	}
	if d := cmp.Diff([]int{0, 0, 0, 1}, got); d != "" {
		t.Errorf("devices of four workers with a third each (-want +got):\n%s", d)
	}

	if _, err := r.reserve(1, wholeGPU); err == nil {
		t.Error("a worker got the whole of a shared device")
	}
	r.release([]int{1}, third)
	if _, err := r.reserve(1, wholeGPU); err != nil {
		t.Error(err)
	}
}
