//go:build unix

package gpu_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu/gputest"
)

type cards = []gputest.Card

var (
	// The PCI bus, the device files and the speeds give three different orders. See "GPU Management" in Slurm's
	// gres.html.
	workstation = gputest.Host{NVIDIA: cards{
		{Model: "T400", Minor: 2, Speed: 1},
		{Model: "A100", Minor: 10, Speed: 3, Busy: []string{"A100"}},
		{Model: "L4", Minor: 0, Speed: 2},
	}}
	pod = gputest.Host{Container: true, NVIDIA: cards{
		{Model: "T400", Minor: 0, Withheld: true},
		{Model: "A100", Minor: 3, Busy: []string{"A100"}},
	}}
	divided = gputest.Host{NVIDIA: cards{
		{Model: "A100", Minor: 1, Instances: []string{"3g.20gb", "1g.5gb"}, Busy: []string{"1g.5gb"}},
		{Model: "L4", Minor: 0},
	}}
	amd = gputest.Host{AMD: cards{
		{Model: "MI100", Bus: 0xc1},
		{Model: "MI210", Bus: 0x0a, Busy: []string{"MI210"}},
		{Model: "MI250", Bus: 0x41},
	}}
	// ROCm skips a node whose render device it cannot open: topology_sysfs_check_node_supported in libhsakmt.
	amdPod = gputest.Host{OldROCm: true, AMD: cards{
		{Model: "MI100", Bus: 0x0a, Withheld: true},
		{Model: "MI210", Bus: 0xc1, Busy: []string{"MI210"}},
	}}
	mixed = gputest.Host{NVIDIA: cards{{Model: "A100"}}, AMD: cards{{Model: "MI210", Bus: 1, Busy: []string{"MI210"}}}}
)

func devicesOf(t *testing.T, host gputest.Host, env []string) []gpu.Device {
	t.Helper()
	root := host.Root(t)
	devices, isListed := gpu.Granted(root, gpu.In(env))
	if isListed {
		return devices
	}
	devices, err := gpu.OfHost(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	return devices
}

// For each device of a pilot, the runtime, the model, the test for other users and the device file all mean the same GPU.
func TestOneIdentity(t *testing.T) {
	type identity struct {
		Sees, Model, File string
		Busy              bool
	}
	t400 := identity{"T400", "T400", "/dev/nvidia2", false}
	a100 := identity{"A100", "A100", "/dev/nvidia10", true}
	l4 := identity{"L4", "L4", "/dev/nvidia0", false}
	large := identity{"3g.20gb", "A100 MIG 3g.20gb", "", false}
	small := identity{"1g.5gb", "A100 MIG 1g.5gb", "", true}
	mi100 := identity{"MI100", "MI100", "", false}
	mi210 := identity{"MI210", "MI210", "", true}
	mi250 := identity{"MI250", "MI250", "", false}
	first := identity{"A100", "A100", "/dev/nvidia0", false}
	dividedPod := gputest.Host{Container: true, NVIDIA: divided.NVIDIA[:1]}

	for name, test := range map[string]struct {
		host gputest.Host
		env  string // of the pilot
		want []identity
	}{
		"no GPU":                   {gputest.Host{}, "", nil},
		"different cards":          {workstation, "CUDA_DEVICE_ORDER=FASTEST_FIRST", []identity{t400, a100, l4}},
		"container":                {pod, "", []identity{{"A100", "A100", "/dev/nvidia3", true}}},
		"Slurm":                    {workstation, "GAT_GPUS=1,2 CUDA_VISIBLE_DEVICES=1,2 ROCR_VISIBLE_DEVICES=1,2 GPU_DEVICE_ORDINAL=1,2", []identity{a100, l4}},
		"short UUIDs of HTCondor":  {workstation, "GAT_GPUS=GPU-L4,GPU-A100", []identity{l4, a100}},
		"MIG":                      {divided, "", []identity{l4, large, small}},
		"MIG in a container":       {dividedPod, "", []identity{large, small}},
		"MIG from a scheduler":     {divided, "GAT_GPUS=MIG-1g-5gb-0123,MIG-3g-20gb-0123", []identity{small, large}},
		"AMD":                      {amd, "", []identity{mi100, mi210, mi250}},
		"AMD in a container":       {amdPod, "", []identity{mi210}},
		"AMD, Slurm's default":     {amd, "GAT_GPUS=1,2 CUDA_VISIBLE_DEVICES=1,2 ROCR_VISIBLE_DEVICES=1,2 GPU_DEVICE_ORDINAL=1,2", []identity{mi210, mi250}},
		"AMD, numbered within":     {amd, "GAT_GPUS=0,1 CUDA_VISIBLE_DEVICES=0,1 ROCR_VISIBLE_DEVICES=2,1", []identity{mi250, mi210}},
		"AMD, number out of range": {amd, "CUDA_VISIBLE_DEVICES=0,2,1 ROCR_VISIBLE_DEVICES=2,1", []identity{mi250}},
		"AMD, variable of HIP":     {amd, "HIP_VISIBLE_DEVICES=2", []identity{mi250}},
		"AMD, UUID":                {amd, "ROCR_VISIBLE_DEVICES=GPU-000000000000000a", []identity{mi210}},
		"both vendors":             {mixed, "", []identity{first, mi210}},
		"both, NVIDIA listed":      {mixed, "CUDA_VISIBLE_DEVICES=0", []identity{first}},
		"both, AMD listed":         {mixed, "ROCR_VISIBLE_DEVICES=0", []identity{mi210}},
	} {
		t.Run(name, func(t *testing.T) {
			test.host.InstallTools(t)
			env := strings.Fields(test.env)
			all := devicesOf(t, test.host, env)
			sees := func(chosen ...gpu.Device) string {
				return test.host.Sees(gpu.Assign(all, chosen, gpu.PilotDevices).Environ(slices.Clone(env)))
			}

			models, modelsErr := gpu.Models(t.Context(), all)
			busy, busyErr := gpu.InUse(t.Context(), all, func(pid int) bool { return pid != gputest.OtherPID })
			if err := errors.Join(modelsErr, busyErr); err != nil {
				t.Fatal(err)
			}
			var got []identity
			var each []string
			for i, d := range all {
				got = append(got, identity{sees(d), models[i], d.File, busy[i]})
				each = append(each, sees(d))
			}
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}

			if got, want := sees(all...), strings.Join(each, " "); got != want {
				t.Errorf("a worker with all devices sees %q, want %q", got, want)
			}
			if got := sees(); got != "" {
				t.Errorf("a worker without GPUs sees %q", got)
			}
		})
	}
}

func TestOwnProgramsDoNotCount(t *testing.T) {
	for _, host := range []gputest.Host{workstation, divided} {
		host.InstallTools(t)
		busy, err := gpu.InUse(t.Context(), devicesOf(t, host, nil), func(int) bool { return true })
		if err != nil || slices.Contains(busy, true) {
			t.Errorf("got %v and %v, want no device in use", busy, err)
		}
	}
}

// The name of an instance before driver 470 shows only its card, so any program on that card counts.
func TestOldNameOfInstance(t *testing.T) {
	divided.InstallTools(t)
	all := devicesOf(t, divided, []string{"GAT_GPUS=MIG-GPU-A100-0123/7/0"})
	models, _ := gpu.Models(t.Context(), all)
	busy, _ := gpu.InUse(t.Context(), all, func(int) bool { return false })
	if !slices.Equal(models, []string{"A100"}) || !slices.Equal(busy, []bool{true}) {
		t.Errorf("got the models %q and in use %v, want a busy A100", models, busy)
	}
}

// A program whose instance nvidia-smi does not show may use any instance of its card.
func TestProgramOnUnknownInstance(t *testing.T) {
	host := gputest.Host{NVIDIA: cards{{Model: "A100", Instances: []string{"3g.20gb", "1g.5gb"}, Busy: []string{"A100"}}}}
	host.InstallTools(t)
	busy, err := gpu.InUse(t.Context(), devicesOf(t, host, nil), func(int) bool { return false })
	if err != nil || !slices.Equal(busy, []bool{true, true}) {
		t.Errorf("got %v and %v, want two instances in use", busy, err)
	}
}

// If a control group withholds an AMD device, the files of its node cannot be read: node_show in kfd_topology.c of Linux.
func TestUnreadableNode(t *testing.T) {
	root := amd.Root(t)
	for _, file := range []string{"gpu_id", "properties"} {
		if err := os.Remove(filepath.Join(root, "sys/class/kfd/kfd/topology/nodes/9", file)); err != nil {
			t.Fatal(err)
		}
	}
	if all, err := gpu.OfHost(t.Context(), root); err != nil || len(all) != 2 {
		t.Errorf("got %v and %v, want the two other devices", all, err)
	}
}

// Some programs, such as verl, refuse to start if a variable of ROCm is set beside that of CUDA.
func TestNoVariableOfROCmOnNVIDIA(t *testing.T) {
	env := []string{"CUDA_VISIBLE_DEVICES=1", "ROCR_VISIBLE_DEVICES=1", "HIP_VISIBLE_DEVICES=1", "GPU_DEVICE_ORDINAL=1", "A=b"}
	all := devicesOf(t, workstation, env)
	want := []string{"A=b", "CUDA_VISIBLE_DEVICES=1", "CUDA_DEVICE_ORDER=PCI_BUS_ID"}
	if diff := cmp.Diff(want, gpu.Assign(all, all, gpu.PilotDevices).Environ(env)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// A guest's worker has only the file of its own device.
func TestOwnDevices(t *testing.T) {
	all := devicesOf(t, workstation, nil)
	sandbox := gputest.Host{NVIDIA: workstation.NVIDIA[2:]}
	if got := sandbox.Sees(gpu.Assign(all, all[2:], gpu.OwnDevices).Environ(nil)); got != "L4" {
		t.Errorf("the worker sees %q, want L4", got)
	}
}

// With ConstrainDevices, Slurm numbers the devices of a job from 0 ("GPU Management" in gres.html). A container of
// Docker can also open those of other jobs.
func TestHostDevices(t *testing.T) {
	constrained := cards{{Model: "other", Bus: 1, Withheld: true}, {Model: "own", Minor: 1, Bus: 2}}
	open := cards{{Model: "other", Bus: 1}, constrained[1]}
	for name, test := range map[string]struct{ pilot, container gputest.Host }{
		"NVIDIA": {gputest.Host{NVIDIA: constrained}, gputest.Host{NVIDIA: open}},
		"AMD":    {gputest.Host{AMD: constrained}, gputest.Host{AMD: open}},
	} {
		for _, env := range [][]string{nil, {"GAT_GPUS=0"}} {
			all := devicesOf(t, test.pilot, env)
			if got := test.container.Sees(gpu.Assign(all, all, gpu.HostDevices).Environ(nil)); got != "own" {
				t.Errorf("%s with %q: the container sees %q, want own", name, env, got)
			}
		}

		// Some programs accept only numbers.
		all := devicesOf(t, test.container, nil)
		if got := gpu.List(gpu.Assign(all, all, gpu.HostDevices).Names); got != "0,1" {
			t.Errorf("%s: without withheld devices, got the names %s, want 0,1", name, got)
		}
	}
}

// A step of srun gets some of its worker's devices, and an MPI daemon gets those of several workers, which may share one.
func TestSelect(t *testing.T) {
	for _, host := range []gputest.Host{workstation, amd, mixed} {
		all := devicesOf(t, host, nil)
		assign := func(chosen ...gpu.Device) gpu.Assignment { return gpu.Assign(all, chosen, gpu.PilotDevices) }
		sees := func(a gpu.Assignment, names ...gpu.Name) string {
			env := a.Environ(nil)
			return host.Sees(slices.Concat(env, a.Select(gpu.In(env), names)))
		}

		whole := assign(all...)
		var joined []gpu.Name
		for i, name := range whole.Selected(gpu.In(whole.Environ(nil))) {
			own := assign(all[i])
			if got, want := sees(whole, name), host.Sees(own.Environ(nil)); got != want {
				t.Errorf("a step with %s sees %q, want %q", name, got, want)
			}
			joined = slices.Concat(joined, own.Names, own.Names)
		}
		for _, leader := range all {
			if got, want := sees(assign(leader), joined...), host.Sees(whole.Environ(nil)); got != want {
				t.Errorf("a daemon with %q sees %q, want %q", joined, got, want)
			}
		}
	}
}

func installTool(t *testing.T, name, script string) {
	dir := t.TempDir()
	if err := gattest.WriteProgram(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestFailingTools(t *testing.T) {
	installTool(t, "nvidia-smi", "echo No devices were found; exit 6")
	installTool(t, "rocm-smi", "echo nonsense")
	busy, err := gpu.InUse(t.Context(), devicesOf(t, mixed, nil), func(int) bool { return false })
	if err != nil || !slices.Equal(busy, []bool{false, false}) {
		t.Errorf("got %v and %v, want two devices that are not in use", busy, err)
	}

	all := devicesOf(t, divided, nil)
	if got := divided.Sees(gpu.Assign(all, all, gpu.PilotDevices).Environ(nil)); len(all) != 1 || got != "3g.20gb" {
		t.Errorf("with MIG, the %d devices are %q, want only the first instance", len(all), got)
	}
}

// A tool that hangs fails only the work that needs its answer.
func TestHangingTool(t *testing.T) {
	installTool(t, "nvidia-smi", "exec sleep 1000")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()

	all, err := gpu.OfHost(ctx, pod.Root(t))
	if err != nil || len(all) != 1 {
		t.Errorf("without a sign of MIG, got %v and %v, want one device", all, err)
	}
	_, hostErr := gpu.OfHost(ctx, divided.Root(t))
	_, modelsErr := gpu.Models(ctx, all)
	_, busyErr := gpu.InUse(ctx, all, nil)
	for i, err := range []error{hostErr, modelsErr, busyErr} {
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("question %d: got %v, want the context's error", i, err)
		}
	}
}
