package gpu

import (
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

const (
	grantVariable  = "GAT_GPUS" // set by the script of a batch job
	cudaVariable   = "CUDA_VISIBLE_DEVICES"
	orderVariable  = "CUDA_DEVICE_ORDER"
	rocrVariable   = "ROCR_VISIBLE_DEVICES"
	hipVariable    = "HIP_VISIBLE_DEVICES"
	openCLVariable = "GPU_DEVICE_ORDINAL"
)

// IsVariable reports whether a variable, given as K=V, determines which GPUs a program uses.
func IsVariable(kv string) bool {
	name, _, _ := strings.Cut(kv, "=")
	return slices.Contains([]string{cudaVariable, orderVariable, rocrVariable, hipVariable, openCLVariable}, name)
}

// A Lookup reads an environment, as [os.LookupEnv] does.
type Lookup func(name string) (value string, isSet bool)

// In returns the Lookup for a list of K=V, in which the last value of a variable counts.
func In(env []string) Lookup {
	return func(name string) (string, bool) {
		for _, kv := range slices.Backward(env) {
			if value, ok := strings.CutPrefix(kv, name+"="); ok {
				return value, true
			}
		}
		return "", false
	}
}

// first returns the value of the first variable that is set.
func (l Lookup) first(names ...string) (string, bool) {
	for _, name := range names {
		if value, ok := l(name); ok {
			return value, true
		}
	}
	return "", false
}

// Environ returns env with the variables that restrict a program to the chosen ones of a pilot's devices. It
// returns env unchanged if the pilot has none.
//
// If alone is set, the program cannot open the files of other devices, so its runtime numbers the chosen ones from 0.
func Environ(env []string, all, chosen []Device, alone bool) []string {
	if len(all) == 0 {
		return env
	}

	names := make([]Name, len(chosen))
	for i, d := range chosen {
		names[i] = d.Name
		if alone {
			names[i] = Name(strconv.Itoa(i))
		}
	}
	host := vendors{nvidia: all[0].mixed || HasNVIDIA(all), amd: all[0].mixed || hasAMD(all)}
	return append(slices.DeleteFunc(env, IsVariable), host.variables(names)...)
}

// Selected returns the devices that a program uses, in an environment that began as one of [Environ].
func Selected(lookup Lookup) (names []Name) {
	if vendorsOf(lookup).nvidia {
		cuda, _ := lookup(cudaVariable)
		names = parseList("", cuda)
	}
	if rocr, _ := lookup(rocrVariable); rocr != "" {
		list, _ := lookup.first(hipVariable, cudaVariable, rocrVariable)
		names = append(names, amdNames(rocr, list)...)
	}
	return names
}

// Select returns the variables, as K=V, that make such an environment select other devices of its host.
func Select(lookup Lookup, names []Name) []string {
	return vendorsOf(lookup).variables(names)
}

// vendors describes which runtimes could find a device on a host.
type vendors struct {
	nvidia, amd bool
	usesHIP     bool // the environment already has HIP_VISIBLE_DEVICES
}

// vendorsOf returns the vendors for which [vendors.variables] has made an environment.
func vendorsOf(lookup Lookup) vendors {
	rocr, hasROCR := lookup(rocrVariable)
	_, hasHIP := lookup(hipVariable)
	_, hasOrder := lookup(orderVariable)
	return vendors{nvidia: rocr == "" || (hasHIP && hasOrder), amd: hasROCR, usesHIP: hasHIP}
}

// variables returns the variables, as K=V, with which each runtime finds its devices among the names, and no others.
func (v vendors) variables(names []Name) (env []string) {
	var nvidia, amd, numbers []string
	for i, name := range names {
		switch {
		case slices.Contains(names[:i], name): // a repeated identifier would end the list
		case name.IsAMD():
			numbers = append(numbers, strconv.Itoa(len(amd)))
			amd = append(amd, name.ID())
		default:
			nvidia = append(nvidia, name.ID())
		}
	}
	set := func(name string, list ...string) { env = append(env, name+"="+strings.Join(list, ",")) }

	// Both runtimes read CUDA_VISIBLE_DEVICES. If CUDA needs it, HIP gets its own variable, which it prefers.
	needsCUDA := v.nvidia || len(nvidia) > 0
	if needsCUDA {
		set(cudaVariable, nvidia...)
		set(orderVariable, "PCI_BUS_ID")
	} else {
		set(cudaVariable, numbers...)
	}
	if v.amd || len(amd) > 0 {
		set(rocrVariable, amd...)
	}
	if v.usesHIP || (needsCUDA && len(amd) > 0) {
		set(hipVariable, numbers...)
	}
	return env
}

// amdNames returns the AMD devices in a list, whose numbers count the devices in rocr unless that is empty. Slurm
// gives both lists the same value, which means the devices in rocr.
func amdNames(rocr, list string) (names []Name) {
	if rocr == "" || rocr == list {
		return parseList(amdPrefix, list)
	}

	visible := parseList(amdPrefix, rocr)
	for _, name := range parseList(amdPrefix, list) {
		number, err := strconv.Atoi(name.ID())
		switch {
		case err != nil: // a UUID
			names = append(names, name)
		case number < len(visible):
			names = append(names, visible[number])
		default:
			return names
		}
	}
	return names
}

// identifier matches a number, or a UUID such as GPU-1a2b or MIG-GPU-1a2b/1/0.
var identifier = lazyregexp.New(`^(\d{1,9}|(GPU|MIG)-[\w/.:-]{1,124})$`)

// parseList parses a list in the format of CUDA_VISIBLE_DEVICES, and adds a prefix to each identifier. The first
// invalid entry ends the list.
func parseList(prefix, list string) (names []Name) {
	for id := range strings.SplitSeq(list, ",") {
		id = strings.TrimSpace(id)
		if !identifier.MatchString(id) {
			break
		}
		if name := Name(prefix + id); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
