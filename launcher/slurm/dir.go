package slurm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Variable is the environment variable with the directory of the queue that the commands use.
const Variable = "ZORILLA_SLURM"

// Names of the files and subdirectories in the directory of a queue.
const (
	binName     = "bin"
	socketName  = "queue.sock"
	scriptsName = "scripts"
)

// LogsDir returns the directory that contains the directories of all queues.
func LogsDir() (string, error) {
	state, err := record.StateDir()
	return filepath.Join(state, "slurm"), err
}

// RemoveFromPath removes zorilla's Slurm commands from the PATH of this process, so that a site on this machine
// uses the real scheduler.
func RemoveFromPath() {
	if dir := os.Getenv(Variable); dir != "" {
		ours := func(bin string) bool { return filepath.Dir(filepath.Dir(bin)) == filepath.Dir(dir) }
		_ = os.Setenv("PATH", strings.Join(slices.DeleteFunc(filepath.SplitList(os.Getenv("PATH")), ours), string(os.PathListSeparator)))
		_ = os.Unsetenv(Variable)
	}
}
