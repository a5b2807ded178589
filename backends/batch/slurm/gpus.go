package slurm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// mergeGPUFlags moves the request of --gpus-per-node into --gres where sbatch would reject it. Versions before 19.05 lack
// that flag. Since 26.05, it excludes any resource in --gres whose name starts with "gpu", such as gpumem.
// A number of GPUs that --gres already has takes precedence, because it comes from the site's native flags.
func mergeGPUFlags(argv []string, version string) ([]string, error) {
	rest, perNode := cutFlag(argv, "--gpus-per-node")
	rest, gres := cutFlag(rest, "--gres")
	conflicts := strings.Contains(gres, "gpu") || before(version, 19, 5)
	if perNode == "" || !conflicts {
		return argv, nil
	}

	resources := splitList(gres)
	i := slices.IndexFunc(resources, gpuResource.MatchString)
	if i < 0 {
		for _, request := range splitList(perNode) {
			resources = append(resources, "gpu:"+request)
		}
		return append(rest, "--gres="+strings.Join(resources, ",")), nil
	}

	wanted, _, hasModel := strings.Cut(perNode, ":")
	m := gpuResource.FindStringSubmatch(resources[i])
	model := strings.TrimPrefix(m[1], ":")
	switch {
	case hasModel && model == "":
		resources[i] = "gpu:" + wanted + m[2]
	case hasModel && !strings.EqualFold(model, wanted):
		err := fmt.Errorf("the job needs GPUs of the model %s, but the native flag --gres requests %s", wanted, model)
		return nil, hint.Errorf(err, "remove the GPUs from --gres in the site's key native, or use --gpus %s:N", model)
	}
	return append(rest, "--gres="+strings.Join(resources, ",")), nil
}

// gpuResource matches GPUs in the value of --gres. Its groups are the model and the number, each with its colon.
var gpuResource = lazyregexp.New(`^(?:gres[/:])?gpu(:[^:]+)??(:[0-9]+)?$`)

// cutFlag returns the arguments without a flag, and the flag's last value, which is the one that sbatch uses.
func cutFlag(argv []string, flag string) (rest []string, value string) {
	for i := 0; i < len(argv); i++ {
		attached, isAttached := strings.CutPrefix(argv[i], flag+"=")
		switch {
		case isAttached:
			value = attached
		case argv[i] == flag && i+1 < len(argv):
			i++
			value = argv[i]
		default:
			rest = append(rest, argv[i])
		}
	}
	return rest, value
}
