package mountns

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Mount makes the binds in this order. The calling process must have its own mount namespace, and
// CAP_SYS_ADMIN in it.
func Mount(binds []Bind) error {
	// One bind may hide the directory of the next, so all are opened first.
	held := slices.Clone(binds)
	for i, b := range binds {
		path, err := hold(b.Real)
		if err != nil {
			return err
		}
		held[i].Real = path
	}
	for _, b := range held {
		if err := b.mount(); err != nil {
			return fmt.Errorf("mount %s: %w", b.Path, err)
		}
	}
	return nil
}

// hold returns a path of a directory that stays good when something is mounted over it.
func hold(dir string) (string, error) {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", fmt.Errorf("%s: %w", dir, err)
	}
	return "/proc/self/fd/" + strconv.Itoa(fd), nil
}

func bind(from, to string) error { return unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, "") }

// mount makes a bind. Where its path does not exist, the deepest directory that does is replaced by
// one in memory with the same entries, in which the path can be made.
func (b Bind) mount() error {
	dir := existing(b.Path)
	if dir == b.Path {
		return bind(b.Real, b.Path)
	}
	at := dir
	if dir == "/" {
		at = "/tmp" // nobody sees a mount over the root: the new root is put together here
	}
	covered, err := hold(at)
	if err != nil {
		return err
	}
	entries := entriesOf(dir)
	// It is unbindable at first, so that no bind copies it into itself.
	if err := cmp.Or(unix.Mount("none", at, "tmpfs", 0, "mode=755"), unix.Mount("", at, "", unix.MS_UNBINDABLE, "")); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(at, b.Path[len(dir):]), 0o755); err != nil {
		return err
	}
	for _, e := range entries {
		from := filepath.Join(dir, e.Name())
		if from == at {
			from = covered
		} else if dir == at {
			from = filepath.Join(covered, e.Name())
		}
		keep(from, filepath.Join(at, e.Name()), e.Type()) //nolint:errcheck // it has gone, or is not for this user
	}
	if err := unix.Mount("", at, "", unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if dir == "/" {
		// The old root stays mounted, for the binds that are yet to be made.
		old, err := os.MkdirTemp(at, ".root")
		if err = cmp.Or(err, unix.PivotRoot(at, old)); err != nil {
			return err
		}
	}
	return bind(b.Real, b.Path)
}

// maxEntries is how many entries of a covered directory are all kept.
const maxEntries = 256

// entriesOf returns what stays visible of a directory that is to be covered. That is often a cluster's /home,
// which may have thousands of entries, forbid to list them, or mount each that is touched. Then only
// those stay that the command or its environment names.
func entriesOf(dir string) []fs.DirEntry {
	var system unix.Statfs_t
	if unix.Statfs(dir, &system) == nil && system.Type != unix.AUTOFS_SUPER_MAGIC {
		if all, err := os.ReadDir(dir); err == nil && len(all) <= maxEntries || dir == "/" {
			return all
		}
	}
	home, _ := filepath.EvalSymlinks(os.Getenv("HOME"))
	named := make(map[string]fs.DirEntry)
	for _, rest := range strings.Split(strings.Join(slices.Concat(os.Args, os.Environ(), []string{home}), ":"), dir+"/")[1:] {
		name := rest[:strings.IndexAny(rest+":", "/:")]
		if info, err := os.Lstat(dir + "/" + name); err == nil && strings.Trim(name, ".") != "" {
			named[name] = fs.FileInfoToDirEntry(info)
		}
	}
	return slices.Collect(maps.Values(named))
}

// keep shows an entry of a covered directory in the one that covers it.
func keep(from, to string, kind fs.FileMode) (err error) {
	switch kind {
	case fs.ModeSymlink:
		target, err := os.Readlink(from)
		return cmp.Or(err, os.Symlink(target, to))
	case fs.ModeDir:
		err = os.Mkdir(to, 0o755)
	default:
		err = os.WriteFile(to, nil, 0o600)
	}
	if err != nil {
		return err
	}
	return bind(from, to)
}
