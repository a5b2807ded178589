package daemon

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// Under the subcommand, flock succeeds even for a file that is locked.
func TestNoLocksCommand(t *testing.T) {
	if _, err := exec.LookPath("flock"); err != nil {
		t.Skip("needs the program flock")
	}
	lock, err := filelock.TryPath(filepath.Join(t.TempDir(), "lock"), filelock.Exclusive)
	if err != nil {
		t.Fatal(err)
	}
	defer filelock.Release(lock)

	cmd := exec.CommandContext(t.Context(), os.Args[0], install.NoLocksCommand, "flock", "-n", lock.Name(), "true")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
