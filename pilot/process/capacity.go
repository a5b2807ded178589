package process

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Capacity describes the resources that this process may use on a machine. Unknown values are zero.
type Capacity struct {
	Cores      int   // usable cores after CPU affinity and quota; at least 1
	Memory     int64 // total bytes, or this process's limit if that is lower
	MemoryFree int64 // bytes available now without swapping
	Disk       int64 // bytes available on the disk of the working directories

	Machine       int  // all cores of the machine, usable or not
	MemoryLimited bool // Memory comes from a limit on this process
}

// MeasureCapacity queries the system for its capacity. path selects the disk, and either it or its parent
// must exist.
func MeasureCapacity(path string) (Capacity, error) {
	c := measure()
	free, err := disk.Free(path)
	if err != nil {
		free, err = disk.Free(filepath.Dir(path))
	}
	if err != nil {
		return c, fmt.Errorf("measure free disk space at %s: %w", path, err)
	}
	c.Disk = free
	return c, nil
}

// GPU is a device that can be given to a worker. Its fields are the names by which programs select it. An
// empty name means that programs of that kind cannot use the device.
type GPU struct {
	CUDA string // name in CUDA_VISIBLE_DEVICES
	ROCR string // name in ROCR_VISIBLE_DEVICES
}

// HostGPUs returns the GPUs of a host. root is "/" except in tests. NVIDIA devices are found as
// /dev/nvidia0 and so on, and AMD devices as nodes in /sys/class/kfd. If the host has devices of only one
// vendor, each device has its number under both names.
func HostGPUs(root string) []GPU {
	nvidia := nvidiaDevices(filepath.Join(root, "dev"))
	amd := amdDevices(filepath.Join(root, "sys/class/kfd/kfd/topology/nodes"))
	var gpus []GPU
	for _, n := range nvidia {
		gpus = append(gpus, GPU{CUDA: strconv.Itoa(n)})
	}
	for i := range amd {
		gpus = append(gpus, GPU{ROCR: strconv.Itoa(i)})
	}
	if len(nvidia) == 0 || amd == 0 {
		for i := range gpus {
			g := &gpus[i]
			g.CUDA += g.ROCR
			g.ROCR = g.CUDA
		}
	}
	return gpus
}

// nvidiaDevices returns the numbers of the devices, ascending.
func nvidiaDevices(dev string) []int {
	var list []int
	for _, name := range listDir(dev) {
		if digits, ok := strings.CutPrefix(name, "nvidia"); ok {
			if n, err := strconv.ParseUint(digits, 10, 16); err == nil {
				list = append(list, int(n))
			}
		}
	}
	slices.Sort(list)
	return list
}

// amdDevices counts the nodes of the topology that are GPUs, not CPUs.
func amdDevices(nodes string) int {
	n := 0
	for _, name := range listDir(nodes) {
		id, err := os.ReadFile(filepath.Join(nodes, name, "gpu_id"))
		if text := strings.TrimSpace(string(id)); err == nil && text != "" && text != "0" {
			n++
		}
	}
	return n
}

// listDir returns the names in a directory, or nil if it cannot be read.
func listDir(path string) []string {
	d, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer d.Close()
	names, _ := d.Readdirnames(-1)
	return names
}
