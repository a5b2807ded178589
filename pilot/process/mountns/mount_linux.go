package mountns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Wrap changes a command so that it runs in a namespace with the binds, as the same user and
// process, without capabilities. Its directory must be absolute; it and its path may lie in a bind.
func Wrap(cmd *exec.Cmd, binds ...Bind) {
	args := []string{Name}
	for _, b := range binds {
		args = append(args, b.Path, b.Real)
	}
	cmd.Args = append(append(args, "--", cmp.Or(cmd.Dir, "/"), cmd.Path), cmd.Args...)
	cmd.Path, cmd.Dir = "/proc/self/exe", ""
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	attr := cmd.SysProcAttr
	attr.Cloneflags |= unix.CLONE_NEWUSER | unix.CLONE_NEWNS
	attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getuid(), HostID: os.Getuid(), Size: 1}}
	attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getgid(), HostID: os.Getgid(), Size: 1}}
	attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN}
}

// Check tries whether this host allows [Wrap] with the binds.
func Check(ctx context.Context, binds ...Bind) error {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", ":")
	Wrap(cmd, binds...)
	said, err := cmd.CombinedOutput()
	switch {
	case err == nil:
		return nil
	case len(said) > 0:
		return errors.New(strings.TrimSpace(strings.TrimPrefix(string(said), Name+":")))
	}
	return fmt.Errorf("the host allows no user namespace: %w", cmp.Or(errors.Unwrap(err), err))
}

// Main makes the binds and becomes the command. It returns only when that fails.
func Main(args []string) int {
	fmt.Fprintf(os.Stderr, "%s: %v\n", Name, become(args[1:]))
	return 126
}

func become(args []string) error {
	runtime.LockOSThread() // capabilities belong to a thread
	// One bind may hide the directory of the next: all are opened first.
	var binds []Bind
	for ; len(args) > 2 && args[0] != "--"; args = args[2:] {
		held, err := hold(args[1])
		if err != nil {
			return err
		}
		binds = append(binds, Bind{args[0], held})
	}
	if len(args) < 4 {
		return errors.New("only a pilot starts this")
	}
	for _, b := range binds {
		if err := b.mount(); err != nil {
			return fmt.Errorf("mount %s: %w", b.Path, err)
		}
	}
	if err := cmp.Or(os.Chdir(args[1]), unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0)); err != nil {
		return err
	}
	return fmt.Errorf("%s: %w", args[2], unix.Exec(args[2], args[3:], os.Environ()))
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
