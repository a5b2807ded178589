//go:build amd64 || arm64

package install

import (
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/pilot/internal/filter"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// LacksLocks reports whether the file system of dir, which contains a recipe, has no flock(2). The steps then
// need [NoLocksCommand].
func LacksLocks(dir *os.Root) bool {
	f, err := dir.OpenFile(RecipeName, disk.ReadFlags, 0) // FUSE locks directories even if it cannot lock files
	if err != nil {
		return false
	}
	defer filelock.Release(f)
	return filelock.Unsupported(filelock.TrySystem(f, filelock.Shared))
}

// NoLocksMain implements [NoLocksCommand]. It returns only if it fails.
func NoLocksMain(argv []string) error {
	program, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}

	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	rules := []filter.Rule{{Call: unix.SYS_FLOCK, Action: filter.Return(0)}}
	if _, err := (filter.Filter{Rules: rules, Default: filter.Allow}).Install(0); err != nil {
		return err
	}
	return unix.Exec(program, argv, os.Environ())
}
