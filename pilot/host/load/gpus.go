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
	gpuToolTimeout = 5 * time.Second // timeout for nvidia-smi and rocm-smi
	idleGPU        = 10              // highest utilisation of an idle GPU, in percent
)

// GPUs reports which of the devices other programs use, according to nvidia-smi or rocm-smi. Without these
// tools it reports none. An AMD device counts as in use whenever it is busy, even with one of Zorilla's
// own workers.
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

// nvidiaInUse returns the set of devices on which other programs run, keyed by both index and UUID.
func nvidiaInUse(ctx context.Context) map[string]bool {
	programs := toolOutput(ctx, "nvidia-smi", "--query-compute-apps=gpu_uuid,pid", "--format=csv,noheader")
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

	for _, line := range toolOutput(ctx, "nvidia-smi", "--query-gpu=index,uuid", "--format=csv,noheader") {
		if index, name, ok := strings.Cut(line, ","); ok && used[strings.TrimSpace(name)] {
			used[strings.TrimSpace(index)] = true
		}
	}
	return used
}

// amdInUse returns the set of busy devices, keyed by index.
func amdInUse(ctx context.Context) map[string]bool {
	var cards map[string]map[string]string
	if json.Unmarshal([]byte(strings.Join(toolOutput(ctx, "rocm-smi", "--showuse", "--json"), "\n")), &cards) != nil {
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

// toolOutput runs a tool and returns the lines of its output, or nil if the tool is missing or fails.
func toolOutput(ctx context.Context, name string, args ...string) []string {
	path, err := exec.LookPath(name)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gpuToolTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil || len(out) > 1<<20 {
		return nil
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' || r == '\r' })
}
