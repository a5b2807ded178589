//go:build unix

package view_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Another user may have put a named pipe or a link in the place of any file of an output directory.
func TestSpecialFilesInOutputDirectory(t *testing.T) {
	outside := t.TempDir()
	secret := filepath.Join(outside, "stdout")
	if err := os.WriteFile(secret, []byte("private text"), 0o600); err != nil {
		t.Fatal(err)
	}
	replacements := map[string]func(path string) error{
		"pipe":              func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"link to file":      func(path string) error { return os.Symlink(secret, path) },
		"link to directory": func(path string) error { return os.Symlink(outside, path) },
	}

	for _, name := range []string{"report.json", "", "task-1", "task-1/stdout", "runs", record.TasksPath, "runs/RUN", "runs/RUN/run.json"} {
		for kind, create := range replacements {
			state := newState(t)
			first := finishedSweep(t, state)
			rerunOf(t, state, first, first.Out)
			path := filepath.Join(first.Out, strings.Replace(name, "RUN", first.Name, 1))
			if err := errors.Join(os.RemoveAll(path), create(path)); err != nil {
				t.Fatal(err)
			}

			shown, err := json.Marshal(open(t, state, first.Name).Snapshot(t.Context(), 100))
			if err != nil || strings.Contains(string(shown), "private text") {
				t.Errorf("%s is a %s: %v\n%s", name, kind, err, shown)
			}
		}
	}
}
