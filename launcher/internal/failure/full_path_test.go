package failure

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The hint for a missing program names this machine's copy, unless that would not work.
func TestHintNamesLocalProgram(t *testing.T) {
	skip.UnlessUnix(t, "programs for Windows are not sent")
	bin := t.TempDir()
	for _, name := range []string{"tool", "sbatch"} {
		if err := os.WriteFile(filepath.Join(bin, name), nil, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin)

	for output, want := range map[string]bool{
		"run.sh: 1: tool: not found":                              true,
		"bash: line 1: /usr/bin/tool: No such file or directory":  true,
		"bash: line 1: /usr/bin/other: No such file or directory": false,
		"run.sh: 1: sbatch: not found":                            false,
	} {
		got := NewExplainer(Job{}).Explain(wire.Exit{Reason: wire.ExitProgram, Code: exitNotFound}, []byte(output))
		if strings.Contains(got, "--input") != want || strings.Contains(got, bin) != want {
			t.Errorf("%s: got %q", output, got)
		}
	}
}
