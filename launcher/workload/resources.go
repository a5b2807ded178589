package workload

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ParseMemory parses the value of --memory: a size, or a range such as "2GB..16GB". The upper bound is 0 if
// the value is one size.
func ParseMemory(text string) (low, high int64, err error) {
	parts := strings.Split(text, "..")
	isRange := len(parts) > 1
	twoSizes := len(parts) == 2 && parts[0] != "" && parts[1] != ""
	malformed := isRange && (!twoSizes || strings.Contains(text, "..."))
	if malformed {
		return 0, 0, hint.Errorf(fmt.Errorf("%q is not a range", text), "write two sizes, such as 2GB..16GB")
	}

	sizes := make([]int64, len(parts))
	for i, part := range parts {
		if sizes[i], err = bytesize.Parse(part); err != nil {
			return 0, 0, err
		}
		if sizes[i] <= 0 {
			return 0, 0, errors.New("the size must be greater than zero")
		}
		if sizes[i] > wire.MaxBytes {
			return 0, 0, fmt.Errorf("%q is too large", part)
		}
	}

	low = sizes[0]
	high = sizes[len(sizes)-1]
	switch {
	case low > high:
		return 0, 0, hint.Errorf(fmt.Errorf("the range %s is reversed", text), "write %s..%s", parts[1], parts[0])
	case low == high:
		return low, 0, nil
	}
	return low, high, nil
}

// checkMemoryRange returns an error if the job has a range of memory, but cannot repeat tasks.
func checkMemoryRange(j *Job) error {
	switch {
	case j.MaxMemory == 0, j.MaxMemory == j.Memory: // the job has no range
	case j.Memory <= 0 || j.MaxMemory < j.Memory:
		return fmt.Errorf("the range of memory from %d to %d bytes is invalid", j.Memory, j.MaxMemory)
	case j.Sweep == nil:
		return hint.Errorf(errors.New("a range for --memory applies only to a sweep"), "give one size, or add --array 1 to run the command as one task")
	}
	return nil
}

// A GPURequest is the value of --gpus.
type GPURequest struct {
	Count  int    // the devices that a worker sees
	PerGPU int    // see [sites.Resources.PerGPU]
	Model  string // empty means any
}

// gpusOf returns the GPUs of each worker.
func gpusOf(r sites.Resources) GPURequest { return GPURequest{r.GPUs, r.PerGPU, r.GPUModel} }

// The parts of the value of --gpus.
var (
	gpuModel  = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)
	gpuAmount = lazyregexp.New(`^([0-9]+|0?\.[0-9]+)$`)
)

// ParseGPUs parses the value of --gpus: a number or a fraction of one, optionally after a model, as in "a100:0.5".
// A fraction is rounded up to the next equal share of a device.
func ParseGPUs(text string) (GPURequest, error) {
	var r GPURequest
	model, amount, hasModel := strings.Cut(text, ":")
	if hasModel {
		r.Model = model
	} else {
		amount = text
	}

	n, _ := strconv.ParseFloat(amount, 64)
	isFraction := strings.Contains(amount, ".")
	switch {
	case !gpuAmount.MatchString(amount), hasModel && (model == "" || n == 0):
		return r, hint.Errorf(fmt.Errorf("--gpus %q is not a request for GPUs", text), "write a number, a fraction below 1, or MODEL:N, such as 2, 0.25 or a100:1")
	case isFraction && n*wire.MaxPerGPU < 1:
		return r, hint.Errorf(fmt.Errorf("--gpus %s is less than the smallest fraction, %v", text, 1.0/wire.MaxPerGPU), "to run without a GPU, write --gpus 0")
	case isFraction:
		r.Count = 1
		r.PerGPU = int(1/n + 1e-9)
	default:
		r.Count = int(min(n, math.MaxInt32))
	}
	return r, r.check()
}

// check returns an error if the fields are out of range or contradict each other.
func (r GPURequest) check() error {
	switch {
	case r.Model != "" && (!gpuModel.MatchString(r.Model) || r.Count == 0):
		return hint.Errorf(fmt.Errorf("--gpus: %q is not a model of GPU with a number", r.Model), "write a word of the name that nvidia-smi shows, as in --gpus a100:1")
	case r.PerGPU < 0, r.PerGPU > wire.MaxPerGPU, r.PerGPU > 1 && r.Count != 1:
		return fmt.Errorf("%d workers cannot share %d GPUs", r.PerGPU, r.Count)
	}
	return CheckGPUs(r.Count)
}

// String returns the request in the form of --gpus.
func (r GPURequest) String() string {
	amount := strconv.Itoa(r.Count)
	if r.PerGPU > 1 {
		amount = strconv.FormatFloat(float64(1000/r.PerGPU)/1000, 'f', -1, 64)
	}
	return strings.TrimPrefix(r.Model+":"+amount, ":")
}

// checkGPUModel returns an error if the job names a model of GPU that its pilots do not select. Pilots select
// their devices when they start.
func checkGPUModel(model string, spec *FullSpec, target *Target) error {
	switch {
	case model == "": // any model will do
	case spec.WantsGuests():
		return hint.Errorf(fmt.Errorf("guests cannot be limited to GPUs of model %s", model), "use --gpus without a model, or omit --guests")
	case target.Running && !strings.EqualFold(model, target.Size.GPUModel):
		return hint.Errorf(fmt.Errorf("the session was not started for GPUs of model %s", model), "add --new, or start a session with zorilla up --gpus %s:1", model)
	}
	return nil
}
