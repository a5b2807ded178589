// Package gpu finds the GPUs of a host, and makes a program's runtime select some of them.
//
// The number of a GPU depends on who counts:
//
//   - NVIDIA's driver numbers the files /dev/nvidiaN in any order, and a container keeps the host's names.
//   - nvidia-smi counts the devices that it can open, in the order of the PCI bus.
//   - CUDA counts the same devices, but the fastest first, unless CUDA_DEVICE_ORDER is PCI_BUS_ID.
//   - ROCR_VISIBLE_DEVICES counts the AMD devices that the process can open, in the order of the kernel's topology.
//   - HIP_VISIBLE_DEVICES, or else CUDA_VISIBLE_DEVICES, counts the AMD devices that ROCR_VISIBLE_DEVICES has left.
//   - rocm-smi counts in the order of the PCI bus.
//
// Only this package converts between them. Other code passes a [Device], or its [Name].
package gpu

import (
	"context"
	"slices"
	"strconv"
	"strings"
)

// A Device is a GPU that can be given to a worker, or a MIG instance of one.
type Device struct {
	Name Name
	File string // the device file that gives access to this GPU alone; empty if there is none

	hostName Name // the UUID, if it is known and the host has devices that the numbers of this process skip
	node     node // the kernel's description of an AMD device
	mixed    bool // the host has GPUs of both vendors
}

// A Name identifies a device among those of its host. It is the number or UUID in CUDA_VISIBLE_DEVICES for
// NVIDIA, and "amd:" with the one in ROCR_VISIBLE_DEVICES for AMD.
type Name string

const amdPrefix = "amd:"

// IsAMD reports whether the device is one of AMD. All others count as NVIDIA's.
func (n Name) IsAMD() bool { return strings.HasPrefix(string(n), amdPrefix) }

// ID returns the identifier by which the vendor's runtime selects the device.
func (n Name) ID() string { return strings.TrimPrefix(string(n), amdPrefix) }

// isMIG reports whether the device is a part of a card.
func (n Name) isMIG() bool { return strings.HasPrefix(string(n), "MIG-") }

// matches reports whether the name's identifier selects the device with the given number and UUID. The runtimes
// accept the beginning of a UUID.
func (n Name) matches(number int, uuid string) bool {
	id := n.ID()
	return id == strconv.Itoa(number) || strings.HasPrefix(strings.ToLower(uuid), strings.ToLower(id))
}

// OfHost returns all devices that this process may use. The argument root is "/" except in tests. If ctx ends
// before a necessary answer of nvidia-smi, OfHost returns its cause.
func OfHost(ctx context.Context, root string) ([]Device, error) {
	cards := nvidiaCards(root)
	nodes := amdNodes(root)
	devices, err := nvidiaDevices(ctx, root, cards)
	if err != nil {
		return nil, err
	}
	for i, n := range nodes {
		devices = append(devices, Device{Name: Name(amdPrefix + strconv.Itoa(i)), hostName: n.hostName, node: n})
	}

	for i := range devices {
		devices[i].mixed = len(cards) > 0 && len(nodes) > 0
	}
	return devices, nil
}

// Granted returns the devices that a scheduler or the user has listed in the environment, with unchanged
// identifiers. It reports whether there is such a list. An empty list grants no device.
func Granted(root string, lookup Lookup) (devices []Device, isListed bool) {
	cards := nvidiaCards(root)
	nodes := amdNodes(root)
	cuda, _ := lookup(cudaVariable)
	rocr, _ := lookup(rocrVariable)

	// By default Slurm sets the variables of both vendors, so the host decides if it can.
	isAMD := cuda == "" && rocr != ""
	hasOneVendor := (len(cards) == 0) != (len(nodes) == 0)
	if hasOneVendor {
		isAMD = len(nodes) > 0
	}

	list, isListed := lookup.first(grantVariable, cudaVariable, rocrVariable)
	names := parseList("", list)
	if isAMD {
		list, isListed = lookup.first(grantVariable, hipVariable, cudaVariable, rocrVariable)
		names = amdNames(rocr, list)
	}

	for _, name := range names {
		d := Device{Name: name, mixed: len(cards) > 0 && len(nodes) > 0}
		for i, c := range cards {
			if !isAMD && name.matches(i, c.uuid) {
				d.File = c.file
				d.hostName = c.hostName
			}
		}
		for i, n := range nodes {
			if isAMD && name.matches(i, n.uuid) {
				d.node = n
				d.hostName = n.hostName
			}
		}
		devices = append(devices, d)
	}
	return devices, isListed
}

// Models returns the product name of each device, according to nvidia-smi or rocm-smi. Without these tools the names
// are empty. If ctx ends before the tools have answered, Models returns its cause.
func Models(ctx context.Context, devices []Device) ([]string, error) {
	models := make([]string, len(devices))
	nvidiaModels(ctx, devices, models)
	amdModels(ctx, devices, models)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return models, nil
}

// InUse reports which of the devices other programs use, according to nvidia-smi or rocm-smi. Without these tools
// it reports none. An AMD device counts as in use whenever it is busy, even with a process for which isOwn is true.
// If ctx ends before the tools have answered, InUse returns its cause.
func InUse(ctx context.Context, devices []Device, isOwn func(pid int) bool) ([]bool, error) {
	busy := make([]bool, len(devices))
	nvidiaInUse(ctx, devices, isOwn, busy)
	amdInUse(ctx, devices, busy)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return busy, nil
}

// HasNVIDIA reports whether one of the devices needs NVIDIA's driver.
func HasNVIDIA(devices []Device) bool {
	return slices.ContainsFunc(devices, func(d Device) bool { return !d.Name.IsAMD() })
}

func hasAMD(devices []Device) bool {
	return slices.ContainsFunc(devices, func(d Device) bool { return d.Name.IsAMD() })
}
