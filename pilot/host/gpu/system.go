package gpu

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// numbered returns, in ascending order, the numbers N for which a directory has an entry with the prefix and N as
// its name.
func numbered(dir, prefix string) (numbers []int) {
	entries, _ := os.ReadDir(dir) // a missing directory has no entries
	for _, e := range entries {
		digits, hasPrefix := strings.CutPrefix(e.Name(), prefix)
		if n, err := strconv.ParseUint(digits, 10, 16); hasPrefix && err == nil {
			numbers = append(numbers, int(n))
		}
	}
	slices.Sort(numbers)
	return numbers
}

// readTable reads a file whose lines have a key, a separator and a value.
func readTable(path, separator string) map[string]string {
	text, _ := os.ReadFile(path) // an unreadable file has no lines
	table := make(map[string]string)
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, separator)
		table[key] = strings.TrimSpace(value)
	}
	return table
}

// maxOutput limits the bytes of a tool's output.
const maxOutput = 4 << 20

// toolOutput runs a tool and returns its output, or "" if the tool is missing or fails, or if ctx ends.
func toolOutput(ctx context.Context, name string, args ...string) string {
	path, err := exec.LookPath(name)
	if err != nil {
		return ""
	}

	cmd := exec.CommandContext(ctx, path, args...)
	cmd.WaitDelay = time.Second
	answer := make(chan []byte, 1)
	go func() { // a tool that hangs in its driver survives SIGKILL, so the caller must not wait for its exit
		out, err := cmd.Output()
		if err != nil || len(out) > maxOutput {
			out = nil
		}
		answer <- out
	}()

	select {
	case out := <-answer:
		return string(out)
	case <-ctx.Done():
		return ""
	}
}
