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

// Mount performs the bind mounts in the given order. The calling process must have its own mount
// namespace, and CAP_SYS_ADMIN in it.
//
// To create a missing mount point, Mount covers a directory of the host with a tmpfs, in which new files are lost. If covers
// is not empty, it uses covers/RANDOM/PATH to cover PATH instead, so that another process can find those files.
// The files that Mount itself creates there have no permissions.
func Mount(binds []Bind, covers string) (err error) {
	// Open all source directories first, because one bind mount may hide the source of the next.
	held := slices.Clone(binds)
	named := slices.Concat(os.Args, os.Environ())
	for i, b := range binds {
		if b.ReadOnly {
			continue
		}
		named = append(named, b.Path, b.Real)
		path, err := openPath(b.Real)
		if err != nil {
			return err
		}
		held[i].Real = path
	}
	if covers != "" {
		if covers, err = openPath(covers); err != nil {
			return err
		}
	}

	for _, b := range held {
		if err := b.mount(named, covers); err != nil {
			return fmt.Errorf("mount %s: %w", b.Path, err)
		}
	}
	return nil
}

// openPath opens dir and returns a path to it that remains valid when something is mounted over dir.
func openPath(dir string) (string, error) {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", fmt.Errorf("%s: %w", dir, err)
	}
	return "/proc/self/fd/" + strconv.Itoa(fd), nil
}

func bind(from, to string) error { return unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, "") }

// mount performs the bind mount. If b.Path does not exist, its deepest existing ancestor is covered with a
// directory that has the same entries, and b.Path is created there. For named, see [entriesOf].
func (b Bind) mount(named []string, covers string) error {
	if b.ReadOnly {
		return protect(b.Path)
	}

	dir := existing(b.Path)
	if dir == b.Path {
		return bind(b.Real, b.Path)
	}

	at := dir
	if dir == "/" {
		at = "/tmp" // a mount over / is invisible, so the new root is built here
	}
	covered, err := openPath(at)
	if err != nil {
		return err
	}
	entries, _ := entriesOf(dir, named)

	// The cover is unbindable at first, so that no recursive bind copies it into itself.
	if err := cmp.Or(cover(dir, at, covers), unix.Mount("", at, "", unix.MS_UNBINDABLE, "")); err != nil {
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
		preserveEntry(from, filepath.Join(at, e.Name()), e.Type()) //nolint:errcheck // the entry was removed, or this user cannot access it
	}

	if err := unix.Mount("", at, "", unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if dir == "/" {
		// The old root remains mounted, because later binds need it.
		old, err := os.MkdirTemp(at, ".root")
		if err = cmp.Or(err, unix.PivotRoot(at, old)); err != nil {
			return err
		}
	}
	return bind(b.Real, b.Path)
}

// cover mounts the empty directory that replaces dir on the path at; see [Mount].
func cover(dir, at, covers string) error {
	if covers == "" || dir == "/tmp" { // nobody expects to keep temporary files
		return unix.Mount("none", at, "tmpfs", 0, "mode=755")
	}

	top, err := os.MkdirTemp(covers, "")
	if err != nil {
		return err
	}
	if err := cmp.Or(os.Chmod(top, 0o755), os.MkdirAll(top+dir, 0o755)); err != nil {
		return err
	}
	return bind(top+dir, at)
}

// protect makes a file or directory read-only, with all mounts below it.
func protect(path string) error {
	if err := bind(path, path); err != nil {
		return err
	}
	return makeTreeReadOnly(path, "/proc/self/mountinfo")
}

// maxEntries is the largest number of entries for which a directory remains fully visible after a tmpfs is
// mounted over it.
const maxEntries = 256

// entriesOf returns the entries of dir that should remain visible after dir is covered. The directory is
// often a cluster's /home, which may have thousands of entries, be unreadable, or automount each entry on
// access. In those cases only the home directory and the entries whose paths occur in texts are returned.
func entriesOf(dir string, texts []string) (entries []fs.DirEntry, isComplete bool) {
	var system unix.Statfs_t
	if unix.Statfs(dir, &system) == nil && system.Type != unix.AUTOFS_SUPER_MAGIC {
		if all, err := os.ReadDir(dir); (err == nil && len(all) <= maxEntries) || dir == "/" {
			return all, err == nil
		}
	}
	home, _ := filepath.EvalSymlinks(os.Getenv("HOME"))
	named := make(map[string]fs.DirEntry)
	for _, rest := range strings.Split(strings.Join(texts, ":")+":"+home, dir+"/")[1:] {
		name := rest[:strings.IndexAny(rest+":", "/:")]
		if info, err := os.Lstat(dir + "/" + name); err == nil && strings.Trim(name, ".") != "" {
			named[name] = fs.FileInfoToDirEntry(info)
		}
	}
	return slices.Collect(maps.Values(named)), false
}

// preserveEntry recreates the entry from, which a tmpfs has hidden, at the path to in that tmpfs.
func preserveEntry(from, to string, kind fs.FileMode) error {
	if err := standIn(from, to, kind); err != nil || kind == fs.ModeSymlink {
		return err
	}
	return bind(from, to)
}

// standIn creates a copy of the entry from if that is a symbolic link, and otherwise a mount point for it.
func standIn(from, to string, kind fs.FileMode) error {
	switch kind {
	case fs.ModeSymlink:
		target, err := os.Readlink(from)
		return cmp.Or(err, os.Symlink(target, to))
	case fs.ModeDir:
		return os.Mkdir(to, 0o755)
	}
	return os.WriteFile(to, nil, 0)
}
