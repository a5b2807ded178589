package pilot

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// selfLink is a link to the program of the process that follows it, also when the
// program's file was removed.
const selfLink = "/proc/self/exe"

// programPath returns a path by which this program can be started again, on Linux also after
// its file was removed. Name is argv[0], which the new process must get too: one binary
// has several roles and picks one by argv[0].
func programPath(name string) (string, error) {
	if runtime.GOOS == "linux" {
		if _, err := os.Readlink(selfLink); err == nil {
			return selfLink, nil
		}
	}
	if filepath.IsAbs(name) {
		return name, nil
	}
	return os.Executable()
}

// removeCarried removes what came with the agent's job: the file of this program, and its
// directory if that is then empty. (The boot file is removed when it is read.) Nothing
// of it is left behind then, even if the agent is killed.
func removeCarried(bootFile string) error {
	boot, err := filepath.Abs(bootFile)
	if err != nil {
		return fmt.Errorf("boot file: %w", err)
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(boot))
	if err != nil {
		return nil // it is gone
	}
	program, err := os.Readlink(selfLink)
	if err != nil || filepath.Dir(program) != dir || disk.CheckDir(dir) != nil {
		return nil // the program was not carried, or can be started by its name only
	}
	if err := os.Chdir("/"); err != nil {
		return fmt.Errorf("leave %s: %w", dir, err)
	}
	if err := os.Remove(program); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("remove what came with the job: %w", err)
	}
	os.Remove(dir) // only when it is empty
	return nil
}
