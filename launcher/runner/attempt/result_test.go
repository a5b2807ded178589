package attempt_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestResultOfLongLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "stdout")
	for _, length := range []int{10, 15_989, 15_990, 15_991, 31_990, 130_000} {
		for _, before := range []string{"", "first\n", strings.Repeat("y", 40_000) + "\r"} {
			output := []byte(before + `{"a": "` + strings.Repeat("x", length) + "\"}\n")
			if err := os.WriteFile(path, output, 0o600); err != nil {
				t.Fatal(err)
			}
			if got, want := attempt.Result(path, attempt.OutputEnds(filepath.Dir(path)).Stdout), tasks.LastLine(output); got != want {
				t.Errorf("%d bytes after %d: got %.30q, want %.30q", length, len(before), got, want)
			}
		}
	}
}
