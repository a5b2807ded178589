package load

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// GPUsOfModel returns the devices of a model such as "a100", and the names of the other devices. The names come
// from nvidia-smi or rocm-smi. Without these tools no device has a name. If ctx ends before the tools have
// answered, GPUsOfModel returns its cause.
func GPUsOfModel(ctx context.Context, all []process.GPU, model string) (found []process.GPU, others []string, err error) {
	nvidia := make(map[string]string) // device names by index and by UUID
	for _, line := range toolOutput(ctx, "nvidia-smi", "--query-gpu=index,uuid,name", "--format=csv,noheader") {
		if f := strings.SplitN(line, ", ", 3); len(f) == 3 {
			nvidia[f[0]] = f[2]
			nvidia[f[1]] = f[2]
		}
	}

	var amd map[string]map[string]string
	json.Unmarshal([]byte(strings.Join(toolOutput(ctx, "rocm-smi", "--showproductname", "--json"), "\n")), &amd) //nolint:errcheck // invalid output means no AMD devices
	if ctx.Err() != nil {
		return nil, nil, context.Cause(ctx)
	}

	for _, g := range all {
		name := nvidia[g.CUDA]
		for key, value := range amd["card"+g.ROCR] {
			if name == "" && strings.EqualFold(key, "card series") {
				name = value
			}
		}
		if IsModel(name, model) {
			found = append(found, g)
		} else if name != "" && !slices.Contains(others, name) {
			others = append(others, name)
		}
	}
	return found, others, nil
}

// IsModel reports whether each word of model equals a word of the device's name, or several consecutive
// words joined together. For example, "a100_80gb" matches "NVIDIA A100-SXM4-80GB" and "rtx2080ti" matches
// "GeForce RTX 2080 Ti", but "a100" does not match "RTX A1000".
func IsModel(name, model string) bool {
	words := func(text string) []string {
		return strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	}
	var runs []string
	for all := words(name); len(all) > 0; all = all[1:] {
		for n := range all {
			runs = append(runs, strings.Join(all[:n+1], ""))
		}
	}
	return !slices.ContainsFunc(words(model), func(w string) bool { return !slices.Contains(runs, w) })
}
