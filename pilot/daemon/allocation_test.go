//go:build unix

package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu/gputest"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

func envOf(kv ...string) func(string) string {
	return func(name string) string {
		for i := 0; i < len(kv); i += 2 {
			if kv[i] == name {
				return kv[i+1]
			}
		}
		return ""
	}
}

func TestAllocationFromEnvironment(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		env  []string
		want allocation
	}{
		"nothing": {nil, allocation{}},
		"all": {[]string{"GAT_JOB", "4711_3", "GAT_CORES", " 8\n", "GAT_MEMORY", "1073741824", "GAT_LEFT", "3600", "GAT_NODE", "2"},
			allocation{job: "4711_3", part: 2, hasParts: true, cores: 8, memory: 1 << 30, left: time.Hour}},
		"nonsense":      {[]string{"GAT_JOB", "a b", "GAT_CORES", "many", "GAT_MEMORY", "-1", "GAT_LEFT", "UNLIMITED", "GAT_NODE", "x"}, allocation{hasParts: true}},
		"out of range":  {[]string{"GAT_JOB", strings.Repeat("j", 256), "GAT_CORES", "99999999", "GAT_MEMORY", "99999999999999999999", "GAT_LEFT", "9999999999"}, allocation{}},
		"invalid UTF-8": {[]string{"GAT_JOB", "1\xff"}, allocation{}},
	} {
		if got := allocationOf(envOf(c.env...)); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestWalltimeLimit(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]time.Duration{{0, 0, 0}, {time.Hour, 0, time.Hour}, {0, time.Minute, time.Minute}, {time.Hour, time.Minute, time.Minute}, {time.Minute, time.Hour, time.Minute}} {
		if got := (allocation{left: c[1]}).limit(&boot.Record{Walltime: boot.Duration(c[0])}); got != c[2] {
			t.Errorf("limit with wall time %v and %v left = %v, want %v", c[0], c[1], got, c[2])
		}
	}
}

func TestOffer(t *testing.T) {
	t.Parallel()
	const gb = 1 << 30
	unlimited := process.Capacity{Cores: 32, Machine: 32, Memory: 320 * gb, Disk: 7}
	bound := process.Capacity{Cores: 4, Machine: 32, Memory: 320 * gb, Disk: 7}
	capped := process.Capacity{Cores: 4, Machine: 32, Memory: 10 * gb, MemoryLimited: true}
	in := func(cores int, memory int64) allocation { return allocation{job: "1", cores: cores, memory: memory} }
	for name, c := range map[string]struct {
		given    allocation
		boot     boot.Record
		capacity process.Capacity
		gpus     int
		want     wire.Offer
	}{
		"no scheduler":                    {allocation{}, boot.Record{}, unlimited, 2, wire.Offer{Slots: 32, Cores: 32, Memory: 288 * gb, Disk: 7, GPUs: 2}},
		"boot record overrides":           {allocation{}, boot.Record{Slots: 64, Cores: 48, Memory: 500 * gb, Disk: 9}, unlimited, 0, wire.Offer{Slots: 64, Cores: 48, Memory: 500 * gb, Disk: 9}},
		"unknown capacity":                {allocation{}, boot.Record{}, process.Capacity{}, 0, wire.Offer{Slots: 1, Cores: 1}},
		"granted":                         {in(8, 16*gb), boot.Record{}, unlimited, 1, wire.Offer{Slots: 8, Cores: 8, Memory: 16 * gb, Disk: 7, GPUs: 1}},
		"allocation above capacity":       {in(8, 999*gb), boot.Record{}, bound, 0, wire.Offer{Slots: 4, Cores: 4, Memory: 288 * gb, Disk: 7}},
		"boot record below allocation":    {in(8, 16*gb), boot.Record{Cores: 4, Memory: 2 * gb, Slots: 2}, unlimited, 0, wire.Offer{Slots: 2, Cores: 4, Memory: 2 * gb, Disk: 7}},
		"boot record above allocation":    {in(8, 16*gb), boot.Record{Cores: 16, Memory: 99 * gb}, unlimited, 0, wire.Offer{Slots: 8, Cores: 8, Memory: 16 * gb, Disk: 7}},
		"unknown allocation":              {in(0, 0), boot.Record{}, unlimited, 0, wire.Offer{Slots: 1, Cores: 1, Memory: 9 * gb, Disk: 7}},
		"unknown allocation, 4 requested": {in(0, 0), boot.Record{Cores: 4}, unlimited, 0, wire.Offer{Slots: 4, Cores: 4, Memory: 36 * gb, Disk: 7}},
		"job with CPU affinity":           {in(0, 0), boot.Record{}, bound, 0, wire.Offer{Slots: 4, Cores: 4, Memory: 36 * gb, Disk: 7}},
		"job with a memory limit":         {in(0, 0), boot.Record{}, capped, 0, wire.Offer{Slots: 4, Cores: 4, Memory: 9 * gb}},
	} {
		got := c.given.offer(&c.boot, c.capacity, c.gpus)
		got.Memory = got.Memory / (gb / 8) * (gb / 8) // ignore rounding errors of the 90% share
		c.want.Memory = c.want.Memory / (gb / 8) * (gb / 8)
		if d := got.Memory - c.want.Memory; d < -gb/4 || d > gb/4 {
			t.Errorf("%s: %d bytes of memory, want about %d", name, got.Memory, c.want.Memory)
		}
		got.Memory = c.want.Memory
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestDevices(t *testing.T) {
	t.Parallel()
	root := gputest.Host{NVIDIA: []gputest.Card{{Minor: 0}, {Minor: 10}, {Minor: 2}}}.Root(t)
	job := allocation{job: "1"}
	for name, c := range map[string]struct {
		given allocation
		env   []string
		limit int
		want  string
	}{
		"no scheduler":                {allocation{}, nil, 0, "0 1 2"},
		"limited to two":              {allocation{}, nil, 2, "0 1"},
		"granted":                     {job, []string{"GAT_GPUS", "1,3", "CUDA_VISIBLE_DEVICES", "0"}, 0, "1 3"},
		"granted none":                {job, []string{"GAT_GPUS", ""}, 4, ""},
		"CUDA variable":               {job, []string{"CUDA_VISIBLE_DEVICES", "GPU-8932f937-d72c, MIG-GPU-1a/1/0"}, 0, "GPU-8932f937-d72c MIG-GPU-1a/1/0"},
		"ROCm variable":               {job, []string{"ROCR_VISIBLE_DEVICES", "2"}, 0, "2"},
		"Slurm's NoDevFiles":          {job, []string{"CUDA_VISIBLE_DEVICES", "NoDevFiles"}, 0, ""},
		"invalid entry ends the list": {job, []string{"CUDA_VISIBLE_DEVICES", "0,-1,1"}, 0, "0"},
		"long UUID":                   {job, []string{"GAT_GPUS", "GPU-x,GPU-" + strings.Repeat("y", 200)}, 0, "GPU-x"},
		"duplicate":                   {job, []string{"GAT_GPUS", "0,0,1"}, 0, "0 1"},
		"shell syntax":                {job, []string{"GAT_GPUS", "0;rm,$(x)"}, 0, ""},
		"job without GPU variables":   {job, nil, 0, ""},
		"job that requested two":      {job, nil, 2, "0 1"},
		"allocation above the limit":  {job, []string{"GAT_GPUS", "0,1,2"}, 1, "0"},
	} {
		lookup := func(name string) (string, bool) {
			for i := 0; i < len(c.env); i += 2 {
				if c.env[i] == name {
					return c.env[i+1], true
				}
			}
			return "", false
		}
		devices, err := c.given.devices(t.Context(), &boot.Record{GPUs: c.limit}, root, lookup)
		var got []string
		for _, d := range devices {
			got = append(got, string(d.Name))
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, %v; want %q", name, got, err, c.want)
		}
	}
}

// The site's limit counts only the devices of the requested model.
func TestDevicesOfModel(t *testing.T) {
	host := gputest.Host{NVIDIA: []gputest.Card{
		{Model: "T400", Minor: 1},
		{Model: "A100-40GB", Minor: 0, Speed: 1},
		{Model: "A100-80GB", Minor: 2, Speed: 2},
	}}
	host.InstallTools(t)
	found, err := allocation{}.devices(t.Context(), &boot.Record{GPUs: 1, GPUModel: "a100"}, host.Root(t), gpu.In(nil))
	if got := host.Sees(gpu.Assign(found, found, gpu.PilotDevices).Environ(nil)); err != nil || got != "A100-40GB" {
		t.Errorf("the pilot's devices are %q, %v; want the first A100", got, err)
	}
}

func TestGuestLendsNoGPUByDefault(t *testing.T) {
	t.Setenv("GAT_GPUS", "0,1")
	for want := range 3 {
		got, err := allocation{}.gpus(t.Context(), &boot.Record{GPUs: want, Guest: &boot.Guest{}})
		if len(got) != want || err != nil {
			t.Errorf("--gpus %d: got %v and %v", want, got, err)
		}
	}
}
