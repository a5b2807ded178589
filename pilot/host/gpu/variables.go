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
