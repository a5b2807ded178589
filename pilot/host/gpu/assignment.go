package gpu

import (
	"slices"
	"strconv"
	"strings"
)

// An Assignment is the devices of one worker. It records the vendors of the host, because the variables do not show
// them: job scripts copy one vendor's variable to the other's, and unset those that a library rejects.
type Assignment struct {
	Names       []Name // as the worker's runtime counts
	NVIDIA, AMD bool   // the runtimes that could find a device on the host
}

// A Reach says which devices a worker can open. Its runtime counts only those.
type Reach int

const (
	PilotDevices Reach = iota // the same as the pilot
	OwnDevices                // only those of its assignment
	HostDevices               // also those that a control group withholds from the pilot
)

// Assign returns the assignment of the chosen ones of a pilot's devices.
func Assign(all, chosen []Device, reach Reach) Assignment {
	mixed := len(all) > 0 && all[0].mixed
	a := Assignment{NVIDIA: mixed || HasNVIDIA(all), AMD: mixed || hasAMD(all)}
	for i, d := range chosen {
		name := d.Name
		switch {
		case reach == OwnDevices:
			name = Name(strconv.Itoa(i))
		case reach == HostDevices && d.hostName != "":
			name = d.hostName
		}
		a.Names = append(a.Names, name)
	}
	return a
}

// Environ returns env with the variables that restrict a program to the assigned devices. It returns env unchanged if
// the pilot has no devices.
func (a Assignment) Environ(env []string) []string {
	if !a.NVIDIA && !a.AMD {
		return env
	}
	env = slices.DeleteFunc(env, IsVariable)
	return append(env, a.Select(In(env), a.Names)...)
}

// Selected returns the devices that an environment of the worker lists. If a script has removed a vendor's list, it
// returns the assigned devices of that vendor.
func (a Assignment) Selected(lookup Lookup) (names []Name) {
	cuda, hasCUDA := lookup(cudaVariable)
	rocr, hasROCR := lookup(rocrVariable)
	hip, hasHIP := lookup(hipVariable)
	nvidia, amd := byVendor(a.Names)

	if a.NVIDIA && hasCUDA {
		nvidia = parseList("", cuda)
	}
	switch {
	case !a.AMD: // the variables of ROCm have no effect
	case hasROCR && rocr == "":
		amd = nil
	case hasROCR:
		list, _ := lookup.first(hipVariable, cudaVariable, rocrVariable)
		amd = amdNames(rocr, list)
	case hasHIP:
		amd = parseList(amdPrefix, hip)
	}
	return slices.Concat(nvidia, amd)
}

// Select returns the variables, as K=V, that make an environment of the worker select the named devices of its host,
// and no others.
func (a Assignment) Select(lookup Lookup, names []Name) (env []string) {
	nvidia, amd := byVendor(names)
	var numbers []Name
	for i := range amd {
		numbers = append(numbers, Name(strconv.Itoa(i)))
	}
	set := func(variable string, list []Name) { env = append(env, variable+"="+List(list)) }

	// Both runtimes read CUDA_VISIBLE_DEVICES. If CUDA needs it, HIP gets its own variable, which it prefers.
	needsCUDA := a.NVIDIA || len(nvidia) > 0
	if needsCUDA {
		set(cudaVariable, nvidia)
		env = append(env, orderVariable+"=PCI_BUS_ID")
	} else {
		set(cudaVariable, numbers)
	}
	if !a.AMD && len(amd) == 0 {
		return env
	}

	set(rocrVariable, amd)
	_, hasHIP := lookup(hipVariable)
	needsHIP := needsCUDA && len(amd) > 0
	if hasHIP || needsHIP {
		set(hipVariable, numbers)
	}
	return env
}

// byVendor divides names by their vendor. It drops repetitions, because a repeated identifier ends a runtime's list.
func byVendor(names []Name) (nvidia, amd []Name) {
	for i, name := range names {
		switch {
		case slices.Contains(names[:i], name): // workers with fractions share a device
		case name.IsAMD():
			amd = append(amd, name)
		default:
			nvidia = append(nvidia, name)
		}
	}
	return nvidia, amd
}

// List returns the identifiers of devices, separated by commas.
func List(names []Name) string {
	ids := make([]string, len(names))
	for i, name := range names {
		ids[i] = name.ID()
	}
	return strings.Join(ids, ",")
}
