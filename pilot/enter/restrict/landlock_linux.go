package restrict

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ABI returns the version of the kernel's Landlock ABI, or 0 if Landlock is unavailable.
func ABI() int {
	version, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 {
		return 0
	}
	return int(version)
}

// KernelIsAtLeast reports whether the host runs the given version of Linux or a later one.
func KernelIsAtLeast(major, minor int) bool {
	// A job's network intercepts uname. Unlike unix.Uname, Syscall lets other goroutines and the garbage collector
	// run while the call waits for the answer.
	var name unix.Utsname
	if _, _, errno := unix.Syscall(unix.SYS_UNAME, uintptr(unsafe.Pointer(&name)), 0, 0); errno != 0 {
		return false
	}
	version := make([]int, 2)
	_, err := fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &version[0], &version[1])
	return err == nil && slices.Compare(version, []int{major, minor}) >= 0
}

// Sets of Landlock's access rights.
const (
	firstRights = unix.LANDLOCK_ACCESS_FS_MAKE_SYM<<1 - 1 // all rights of ABI 1
	readRights  = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_READ_DIR
	// fileRights are the rights that apply to a file that is not a directory.
	fileRights = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_WRITE_FILE |
		unix.LANDLOCK_ACCESS_FS_TRUNCATE | unix.LANDLOCK_ACCESS_FS_RESOLVE_UNIX
	unlistedRights = fileRights&^unix.LANDLOCK_ACCESS_FS_RESOLVE_UNIX | unix.LANDLOCK_ACCESS_FS_MAKE_REG |
		unix.LANDLOCK_ACCESS_FS_REMOVE_FILE | unix.LANDLOCK_ACCESS_FS_REFER
)

// ruleNetPort is LANDLOCK_RULE_NET_PORT.
const ruleNetPort = 2

// Landlock restricts the calling thread to the given files and TCP ports. Where the kernel can, it also denies
// signals and connections to abstract Unix sockets outside the restricted processes. Paths that do not exist are
// skipped. The caller must be locked to its thread, and must have set no_new_privs.
//
// Landlock does not restrict the metadata of files or UDP, and only new versions restrict connections to socket files.
// See [Seccomp].
func Landlock(files Files, sockets Sockets) error {
	abi := ABI()
	if abi == 0 || (len(sockets.Ports) > 0 && abi < PortsABI) {
		return errors.New("the kernel lacks the required version of Landlock")
	}

	attr := unix.LandlockRulesetAttr{Handled_access_fs: firstRights}
	if abi >= referABI {
		attr.Handled_access_fs |= unix.LANDLOCK_ACCESS_FS_REFER
	}
	if abi >= truncateABI {
		attr.Handled_access_fs |= unix.LANDLOCK_ACCESS_FS_TRUNCATE
	}
	if abi >= unixABI && sockets.OwnUnix {
		attr.Handled_access_fs |= unix.LANDLOCK_ACCESS_FS_RESOLVE_UNIX
	}
	if len(sockets.Ports) > 0 {
		attr.Handled_access_net = unix.LANDLOCK_ACCESS_NET_BIND_TCP | unix.LANDLOCK_ACCESS_NET_CONNECT_TCP
	}
	if abi >= ScopeABI {
		attr.Scoped = unix.LANDLOCK_SCOPE_SIGNAL | unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET
	}

	fd, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr), 0)
	if errno != 0 {
		return fmt.Errorf("create a Landlock ruleset: %w", errno)
	}
	defer unix.Close(int(fd))

	r := ruleset{fd: fd, hidden: files.Hidden}
	err := errors.Join(
		r.allow(files.Read, readRights),
		r.allow(files.Write, attr.Handled_access_fs),
		r.allow(files.Unlisted, attr.Handled_access_fs&unlistedRights))
	if err != nil {
		return err
	}

	for _, port := range sockets.Ports {
		rule := [2]uint64{unix.LANDLOCK_ACCESS_NET_CONNECT_TCP, uint64(port)} // a struct landlock_net_port_attr
		if err := r.add(ruleNetPort, unsafe.Pointer(&rule)); err != nil {
			return fmt.Errorf("allow port %d with Landlock: %w", port, err)
		}
	}

	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, fd, 0, 0); errno != 0 {
		return fmt.Errorf("enforce a Landlock ruleset: %w", errno)
	}
	return nil
}

type ruleset struct {
	fd     uintptr
	hidden []string
}

func (r ruleset) add(kind uintptr, rule unsafe.Pointer) error {
	if _, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, r.fd, kind, uintptr(rule), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// allow grants rights on paths. Landlock has no exceptions, so for a directory above a hidden path it grants the
// rights on the other entries. Such a directory cannot be listed.
func (r ruleset) allow(paths []string, rights uint64) error {
	for _, path := range paths {
		var err error
		if slices.ContainsFunc(r.hidden, func(hidden string) bool { return strings.HasPrefix(hidden, path+"/") }) {
			err = r.allow(r.visibleEntries(path), rights)
		} else {
			err = r.allowWhole(path, rights)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r ruleset) visibleEntries(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // entries that cannot be listed are not granted
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); !slices.Contains(r.hidden, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// allowWhole adds one rule. It does not follow a symbolic link, which may lead to a hidden file.
func (r ruleset) allowWhole(path string, rights uint64) error {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil // the program cannot use the path either
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	if unix.Fstat(fd, &stat) != nil || stat.Mode&unix.S_IFMT == unix.S_IFLNK {
		return nil
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFDIR {
		rights &= fileRights
	}
	rule := unix.LandlockPathBeneathAttr{Allowed_access: rights, Parent_fd: int32(fd)}
	if err := r.add(unix.LANDLOCK_RULE_PATH_BENEATH, unsafe.Pointer(&rule)); err != nil {
		return fmt.Errorf("allow %s with Landlock: %w", path, err)
	}
	return nil
}
