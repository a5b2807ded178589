package executor

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

func TestGPUPool(t *testing.T) {
	t.Parallel()
	r := newGPUAllocator([]process.GPU{{CUDA: "0"}, {CUDA: "1"}, {ROCR: "0"}})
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
	env := []string{"A=b", "CUDA_VISIBLE_DEVICES=7", "HIP_VISIBLE_DEVICES=7"}
	if d := cmp.Diff([]string{"A=b", "CUDA_VISIBLE_DEVICES=0,1", "ROCR_VISIBLE_DEVICES="}, r.environ(append([]string(nil), env...), a)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if d := cmp.Diff([]string{"A=b", "CUDA_VISIBLE_DEVICES=", "ROCR_VISIBLE_DEVICES=0"}, r.environ(append([]string(nil), env...), b)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	r.release(a, wholeGPU)
	if again, err := r.reserve(2, wholeGPU); err != nil || cmp.Diff(a, again) != "" {
		t.Errorf("the next worker has %v, %v; want %v", again, err, a)
	}
	if d := cmp.Diff(env, newGPUAllocator(nil).environ(env, nil)); d != "" {
		t.Errorf("without devices (-want +got):\n%s", d)
	}
}

func TestSharedGPUs(t *testing.T) {
	const third = wholeGPU / 3
	r := newGPUAllocator([]process.GPU{{CUDA: "0"}, {CUDA: "1"}})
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
