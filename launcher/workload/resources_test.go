package workload_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func TestParseMemory(t *testing.T) {
	for text, want := range map[string][2]int64{
		"4GB":         {4e9, 0},
		"2GB..16GB":   {2e9, 16e9},
		"0.5GB..3GB":  {5e8, 3e9},
		"1GB..1000MB": {1e9, 0},
	} {
		if low, high, err := workload.ParseMemory(text); err != nil || [2]int64{low, high} != want {
			t.Errorf("ParseMemory(%q) = %d, %d, %v; want %v", text, low, high, err, want)
		}
	}
	for _, text := range []string{"", "..", "2GB..", "..2GB", "2..16GB", "2GB..16", "16GB..2GB", "0GB..1GB", "1GB..2GB..4GB", "1GB...5GB", "1GB-2GB", "-1GB..1GB", "1GB..9999TB"} {
		if low, high, err := workload.ParseMemory(text); err == nil {
			t.Errorf("ParseMemory(%q) = %d, %d; want an error", text, low, high)
		}
	}
}

func TestParseGPUs(t *testing.T) {
	for text, want := range map[string]workload.GPURequest{
		"0":             {},
		"2":             {Count: 2},
		"0.25":          {Count: 1, PerGPU: 4},
		".1":            {Count: 1, PerGPU: 10},
		"0.3":           {Count: 1, PerGPU: 3},
		"0.01":          {Count: 1, PerGPU: 100},
		"a100:0.5":      {Count: 1, PerGPU: 2, Model: "a100"},
		"a100_1g.5gb:1": {Count: 1, Model: "a100_1g.5gb"},
		"2080ti:4":      {Count: 4, Model: "2080ti"},
	} {
		if got, err := workload.ParseGPUs(text); err != nil || got != want {
			t.Errorf("ParseGPUs(%q) = %+v, %v; want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{"", ":", ":1", "a100", "a100:", "a100:0", "1.5", "0.0", "0.001", "-1", "-0.5", "NaN", "Inf", "1e0", "0x1", "65", "a b:1", "-x:1", "$(id):1", "gpu:a100:1"} {
		if got, err := workload.ParseGPUs(text); err == nil {
			t.Errorf("ParseGPUs(%q) = %+v, want an error", text, got)
		}
	}
}

func TestGPUModelNeedsItsOwnPilots(t *testing.T) {
	spec := workload.Spec{Dir: t.TempDir(), Command: []string{"true"}, Resources: sites.Resources{GPUs: 1, GPUModel: "a100"}}
	for model, ok := range map[string]bool{"": false, "v100": false, "A100": true} {
		_, err := workload.Resolve(workload.FullSpec{Spec: spec}, workload.Target{Running: true, Size: sites.Size{Resources: sites.Resources{GPUs: 1, GPUModel: model}}})
		if (err == nil) != ok {
			t.Errorf("in a session with the model %q: error %v, want success: %v", model, err, ok)
		}
	}
}
