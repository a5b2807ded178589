package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// selfLink resolves to the executable of the current process, even after the file has been removed.
const selfLink = "/proc/self/exe"

// programPath returns a path with which this program can be executed again. On Linux it works even after
// the file has been removed. name is argv[0]. The new process must get the same argv[0], because the
// binary selects its role by it.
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

// removeSentFiles removes the files that were sent with the agent's batch job: this program's binary, and
// its directory if that is then empty. (The boot file is removed when it is read.) None of them is then
// left behind if the agent is killed.
func removeSentFiles(bootFile string) error {
	boot, err := filepath.Abs(bootFile)
	if err != nil {
		return fmt.Errorf("boot file: %w", err)
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(boot))
	if err != nil {
		return nil // the boot file's directory was already removed
	}

	program, err := os.Readlink(selfLink)
	if err != nil || filepath.Dir(program) != dir || disk.CheckDir(dir) != nil {
		return nil // the binary did not come with the job, or its path is needed to re-execute it
	}

	if err := os.Chdir("/"); err != nil {
		return fmt.Errorf("change out of directory %s: %w", dir, err)
	}
	if err := os.Remove(program); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("remove the pilot binary that was sent with the batch job: %w", err)
	}
	os.Remove(dir) // succeeds only if the directory is empty
	return nil
}
