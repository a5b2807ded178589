package load

import (
	"context"
	"slices"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
)

// GPUsOfModel returns the devices of a model such as "a100", and the names of the other devices. See [gpu.Models].
func GPUsOfModel(ctx context.Context, all []gpu.Device, model string) (found []gpu.Device, others []string, err error) {
	names, err := gpu.Models(ctx, all)
	if err != nil {
		return nil, nil, err
	}

	for i, name := range names {
		if IsModel(name, model) {
			found = append(found, all[i])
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
