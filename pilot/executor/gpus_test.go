package executor

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

func TestGPUPool(t *testing.T) {
	t.Parallel()
	r := newGPUAllocator([]process.GPU{{CUDA: "0"}, {CUDA: "1"}, {ROCR: "0"}})
	a, err := r.reserve(2)
	if err != nil {
		t.Fatal(err)
	}
	b, err := r.reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := r.reserve(1); err == nil {
		t.Errorf("device %v was reserved twice", got)
	}
	env := []string{"A=b", "CUDA_VISIBLE_DEVICES=7", "HIP_VISIBLE_DEVICES=7"}
	if d := cmp.Diff([]string{"A=b", "CUDA_VISIBLE_DEVICES=0,1", "ROCR_VISIBLE_DEVICES="}, r.environ(append([]string(nil), env...), a)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if d := cmp.Diff([]string{"A=b", "CUDA_VISIBLE_DEVICES=", "ROCR_VISIBLE_DEVICES=0"}, r.environ(append([]string(nil), env...), b)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	r.release(a)
	if again, err := r.reserve(2); err != nil || cmp.Diff(a, again) != "" {
		t.Errorf("the next worker has %v, %v; want %v", again, err, a)
	}
	if d := cmp.Diff(env, newGPUAllocator(nil).environ(env, nil)); d != "" {
		t.Errorf("without devices (-want +got):\n%s", d)
	}
}
