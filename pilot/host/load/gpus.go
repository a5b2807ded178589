package load

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

const (
	gpuPatience = 5 * time.Second // with a tool that tells of GPUs
	idleGPU     = 10              // percent at most of one that nobody uses
)

// GPUs reports which of a host's devices others use, as nvidia-smi or rocm-smi tell; without
// them none. An AMD device is in use while it computes, which includes our own workers.
func GPUs(ctx context.Context, all []process.GPU) []bool {
	busy := make([]bool, len(all))
	if len(all) == 0 {
		return busy
	}
	nvidia, amd := nvidiaInUse(ctx), amdInUse(ctx)
	for i, g := range all {
		busy[i] = g.CUDA != "" && nvidia[g.CUDA] || g.ROCR != "" && amd[g.ROCR]
	}
	return busy
}

// nvidiaInUse returns the devices on which somebody else computes, by number and by name.
func nvidiaInUse(ctx context.Context) map[string]bool {
	programs := lines(ctx, "nvidia-smi", "--query-compute-apps=gpu_uuid,pid", "--format=csv,noheader")
	if len(programs) == 0 {
		return nil
	}
	mine := ours("/proc", os.Getuid())
	used := make(map[string]bool)
	for _, line := range programs {
		name, text, _ := strings.Cut(line, ",")
		pid, err := strconv.Atoi(strings.TrimSpace(text))
		if _, own := mine[pid]; err == nil && !own {
			used[strings.TrimSpace(name)] = true
		}
	}
	for _, line := range lines(ctx, "nvidia-smi", "--query-gpu=index,uuid", "--format=csv,noheader") {
		if index, name, ok := strings.Cut(line, ","); ok && used[strings.TrimSpace(name)] {
			used[strings.TrimSpace(index)] = true
		}
	}
	return used
}

// amdInUse returns the devices that compute, by number.
func amdInUse(ctx context.Context) map[string]bool {
	var cards map[string]map[string]string
	if json.Unmarshal([]byte(strings.Join(lines(ctx, "rocm-smi", "--showuse", "--json"), "\n")), &cards) != nil {
		return nil
	}
	used := make(map[string]bool)
	for name, card := range cards {
		use, err := strconv.Atoi(strings.TrimSpace(card["GPU use (%)"]))
		if number, ok := strings.CutPrefix(name, "card"); ok && err == nil && use > idleGPU {
			used[number] = true
		}
	}
	return used
}

// lines returns what a tool prints, nothing where there is none.
func lines(ctx context.Context, name string, args ...string) []string {
	path, err := exec.LookPath(name)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gpuPatience)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil || len(out) > 1<<20 {
		return nil
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' || r == '\r' })
}
