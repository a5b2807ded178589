package executor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// secrets returns the paths that a sandbox hides even if they are inside a system directory or a --bind.
func (e *Executor) secrets(login []string) []string {
	state := valueOf(login, "XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		state = filepath.Join(e.home(), ".local", "state")
	}
	paths := []string{filepath.Dir(e.Dir.Path), filepath.Join(state, "zorilla")}
	for i := range paths {
		paths[i] = realPath(paths[i])
	}
	return append(paths, enter.SystemSecrets()...)
}

// systemMounts returns the system directories of a sandbox. Most of /sys describes the owner's hardware, network and
// programs, so an anonymous sandbox has only the processors and the memory. GPU drivers need the rest.
func systemMounts(plan isolation.Plan, hasGPUs bool) []mountns.Bind {
	mounts := enter.SystemMounts()
	if plan.Root.IsImage() {
		mounts = slices.DeleteFunc(mounts, func(b mountns.Bind) bool { return b.Path != "/sys" })
	}

	for i, b := range mounts {
		if b.Path == "/sys" && plan.Mounts.Anonymous && !hasGPUs {
			mounts[i].Path = "/sys/devices/system"
			mounts[i].Real = mounts[i].Path
		}
	}
	return mounts
}

// hideSockets hides the host's sockets in the read-only mounts of a sandbox.
func hideSockets(_ context.Context, _ workerSettings, l *launch) (func(), error) {
	l.entry.HideSockets()
	return nil, nil
}

// findPrivateFiles returns the private files in the system directories that the owner may have filled. The other
// system directories belong to the distribution, and a search of them would take seconds.
func findPrivateFiles() (paths []string) {
	for _, dir := range []string{"/etc", "/opt", "/usr/local"} {
		paths = append(paths, privateFilesIn(realPath(dir), 0)...)
	}
	return paths
}

// awaitPaths returns the result of find, or an error if ctx ends first. The search for private files takes minutes on
// a busy machine with much software, and a worker must be able to stop meanwhile.
func awaitPaths(ctx context.Context, find func() []string) ([]string, error) {
	found := make(chan []string, 1)
	go func() { found <- find() }()

	select {
	case paths := <-found:
		return paths, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// maxPrivateFiles limits the private files of a directory that are hidden one by one, because each costs a mount for
// every task. A subdirectory with more is hidden as a whole.
const maxPrivateFiles = 64

// privateFilesIn returns the paths below dir that an anonymous sandbox must hide: the files and directories that not all
// users can read, and sockets, pipes and devices, which a read-only mount does not protect.
func privateFilesIn(dir string, depth int) (paths []string) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return []string{dir}
	}

	for _, e := range entries {
		if e.Type() == fs.ModeSymlink {
			continue
		}
		path := filepath.Join(dir, e.Name())
		info, err := e.Info()
		switch {
		case err != nil: // the file was removed
		case info.IsDir() && info.Mode()&0o005 == 0o005:
			paths = append(paths, privateFilesIn(path, depth+1)...)
		case !info.Mode().IsRegular() || (info.Mode()&0o004 == 0 && isReadable(path)):
			paths = append(paths, path)
		}
	}

	if depth > 0 && len(paths) > maxPrivateFiles {
		return []string{dir}
	}
	return paths
}

func isReadable(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return !errors.Is(err, fs.ErrPermission)
	}
	f.Close()
	return true
}
