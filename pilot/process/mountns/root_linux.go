package mountns

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Unshare changes attr so that the new process gets a user and a mount namespace, and the namespaces of the CLONE_NEW
// flags in more. The process keeps its user and group ID, and has the capabilities that [Mount] and [Root.Enter] need.
func Unshare(attr *syscall.SysProcAttr, more uintptr) {
	attr.Cloneflags |= unix.CLONE_NEWUSER | unix.CLONE_NEWNS | more
	attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getuid(), HostID: os.Getuid(), Size: 1}}
	attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getgid(), HostID: os.Getgid(), Size: 1}}
	attr.AmbientCaps = []uintptr{
		unix.CAP_SYS_ADMIN, unix.CAP_SYS_CHROOT, unix.CAP_NET_ADMIN,
		unix.CAP_DAC_OVERRIDE, unix.CAP_FOWNER, unix.CAP_CHOWN, // overlayfs works with the capabilities of its creator
	}
}

// A Root describes a new root directory. It always has its own /tmp, in memory. With Overlayfs, that
// directory starts with the files that the image has there.
type Root struct {
	// Image is the directory whose contents the root has. Empty means that the root has only the Binds.
	Image string
	// Overlayfs makes the image writable. The changes are stored in memory, and end with the mount namespace.
	// Overlayfs needs Linux 5.11 in a user namespace.
	Overlayfs bool
	// MaxBytes limits each file system in memory: /tmp, /dev and the changes to the image. 0 means half of the
	// host's memory.
	MaxBytes int64
	// Binds are the visible files of the host. No Real may lead through a symbolic link; see [Root.Enter].
	Binds []Bind
	// Hidden lists paths of the host that are covered where they are inside a bind.
	Hidden []string
	// Private gives the root only harmless devices and its own /proc, and keeps later mounts of the host out of it.
	// The process must be in a new PID namespace. A root that is not private has the host's /dev and /proc.
	Private bool
	// HiddenProc lists paths below a private /proc that are covered, if they exist.
	HiddenProc []string
}

// staging is where the new root is built. All sources are open by then, so any directory would do.
const staging = "/tmp"

// Enter makes r the root directory of this process, which must have been started with [Unshare]. The old root is
// unreachable afterwards, and the working directory is "/".
//
// The image and the files in writable binds are untrusted. Therefore all mount points are resolved inside the new
// root, and a bind is refused if its source has been replaced by a symbolic link.
//
// With Overlayfs, layer is the directory that holds the changes to the image. Otherwise it is nil.
func (r *Root) Enter() (layer *os.Root, err error) {
	b, err := r.newBuilder()
	if err != nil {
		return nil, err
	}
	defer b.close()

	dir, err := b.mountBase(r)
	if err == nil && r.Overlayfs {
		layer, err = os.OpenRoot(staging + "/upper")
	}
	if err != nil {
		return nil, err
	}

	// The working directory stays outside the new root, so that the sources can be named by their descriptors.
	if err := cmp.Or(unix.Chdir("/proc/self/fd"), unix.Chroot(dir)); err != nil {
		return nil, fmt.Errorf("enter the new root: %w", err)
	}
	if err := b.mountAll(r); err != nil {
		return nil, err
	}

	// After pivot_root(".", "."), the old root is mounted on top of the new one; see pivot_root(2).
	err = cmp.Or(unix.Fchdir(b.oldRoot), unix.Chroot("."), unix.Chdir(dir), unix.PivotRoot(".", "."))
	if err == nil {
		err = cmp.Or(unix.Unmount(".", unix.MNT_DETACH), unix.Chdir("/"))
	}
	if err != nil {
		return nil, fmt.Errorf("replace the root directory: %w", err)
	}
	return layer, nil
}

// An entry is one step of building a root.
type entry struct {
	path     string
	source   int    // descriptor of the file to bind; 0 for a link or a tmpfs
	link     string // target of a symbolic link
	dir      bool
	readOnly bool
	masks    []entry // cover the hidden files in a bind; their paths are relative to it
}

type builder struct {
	entries   []entry
	maxBytes  int64 // see [Root.MaxBytes]
	oldRoot   int
	null      int // descriptor of /dev/null
	opened    []int
	protected []string // tmpfs mounts that become read-only once their mount points exist
}

func (b *builder) open(path string) (int, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open %s: %w", path, err)
	}
	b.opened = append(b.opened, fd)
	return fd, nil
}

func (b *builder) close() {
	for _, fd := range b.opened {
		unix.Close(fd)
	}
}

// newBuilder opens the sources of all mounts, and sorts the mounts so that parents come first.
func (r *Root) newBuilder() (b *builder, err error) {
	b = &builder{entries: []entry{{path: "/tmp", dir: true}}, maxBytes: r.MaxBytes}
	binds := []Bind{{Path: "/dev", Real: "/dev"}, {Path: "/proc", Real: "/proc"}}

	if r.Private {
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			return nil, fmt.Errorf("make the mounts private: %w", err)
		}
		binds = nil
		for _, device := range Devices() {
			// A read-only mount does not prevent writes to a device. It stops root, the owner, from changing the mode.
			binds = append(binds, Bind{Path: device, Real: device, ReadOnly: os.Getuid() == 0})
		}
		b.entries = append(b.entries,
			entry{path: "/dev", dir: true},
			entry{path: "/dev/fd", link: "/proc/self/fd"},
			entry{path: "/dev/stdin", link: "/proc/self/fd/0"},
			entry{path: "/dev/stdout", link: "/proc/self/fd/1"},
			entry{path: "/dev/stderr", link: "/proc/self/fd/2"},
			entry{path: "/dev/ptmx", link: "pts/ptmx"})
	}

	if b.oldRoot, err = b.open("/"); err != nil {
		return nil, err
	}
	if b.null, err = b.open(os.DevNull); err != nil {
		return nil, err
	}

	for _, bind := range append(binds, r.Binds...) {
		if err := b.addBind(bind); err != nil {
			return nil, err
		}
		b.addMasks(bind, r.Hidden)
	}

	if r.Image != "" && !r.Overlayfs {
		needed := []string{"/proc"}
		for _, e := range b.entries {
			needed = append(needed, e.path)
		}
		others := b.entries
		b.entries = nil
		if err := b.addImage(r.Image, "/", needed); err != nil {
			return nil, err
		}
		b.entries = append(b.entries, others...)
	}

	slices.SortStableFunc(b.entries, func(x, y entry) int { return strings.Count(x.path, "/") - strings.Count(y.path, "/") })
	return b, nil
}

func (b *builder) addBind(bind Bind) error {
	if !filepath.IsAbs(bind.Path) || !filepath.IsAbs(bind.Real) { // the working directory is outside the new root
		return fmt.Errorf("cannot mount %q at %q: both paths must be absolute", bind.Real, bind.Path)
	}

	fd, err := b.open(bind.Real)
	if err != nil {
		return err
	}

	real, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd))
	switch {
	case err != nil:
		return err
	case real == bind.Real:
		var stat unix.Stat_t
		err = unix.Fstat(fd, &stat)
		b.entries = append(b.entries, entry{path: bind.Path, source: fd, dir: stat.Mode&unix.S_IFMT == unix.S_IFDIR, readOnly: bind.ReadOnly})
		return err
	case bind.Path == bind.Real && filepath.Dir(bind.Path) == "/": // such as /bin, which is often a link into /usr
		b.entries = append(b.entries, entry{path: bind.Path, link: real})
		return nil
	}
	return fmt.Errorf("%s has been replaced by a link", bind.Real) // the link's target may be secret
}

// addMasks covers the hidden paths inside the newest entry, which is the given bind.
func (b *builder) addMasks(bind Bind, hidden []string) {
	parent := &b.entries[len(b.entries)-1]
	for _, path := range hidden {
		rest, inside := strings.CutPrefix(path, bind.Real+"/")
		if !inside {
			continue
		}
		if info, err := os.Lstat(path); err == nil {
			parent.masks = append(parent.masks, b.mask(rest, info))
		}
	}
}

// mask returns the entry that covers a file with an empty directory or with /dev/null.
func (b *builder) mask(path string, info fs.FileInfo) entry {
	if info.IsDir() {
		return entry{path: path, dir: true, readOnly: true}
	}
	return entry{path: path, source: b.null, readOnly: true}
}

// addImage adds read-only binds for the entries of the directory at in an image. A directory that lacks one of the
// needed mount points is rebuilt from its own entries, so that the mount point can be created.
func (b *builder) addImage(image, at string, needed []string) error {
	entries, err := os.ReadDir(filepath.Join(image, at))
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(at, e.Name())
		real := filepath.Join(image, path)
		lacks := func(point string) bool {
			if !strings.HasPrefix(point, path+"/") {
				return false
			}
			info, err := os.Lstat(filepath.Join(image, point))
			return err != nil || info.Mode().Type() == fs.ModeSymlink
		}

		switch {
		case slices.Contains(needed, path): // another mount provides this path
		case e.Type() == fs.ModeSymlink:
			var target string
			target, err = os.Readlink(real)
			b.entries = append(b.entries, entry{path: path, link: target})
		case e.IsDir() && slices.ContainsFunc(needed, lacks):
			err = b.addImage(image, path, needed)
		default:
			err = b.addBind(Bind{Path: path, Real: real, ReadOnly: true})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// mountBase mounts the file system of the new root, and returns its path.
func (b *builder) mountBase(r *Root) (dir string, err error) {
	var image int
	if r.Overlayfs {
		if image, err = b.open(r.Image); err != nil {
			return "", err
		}
	}

	if err := b.tmpfs(staging, "755"); err != nil {
		return "", fmt.Errorf("mount a tmpfs: %w", err)
	}
	dir = staging
	if r.Overlayfs {
		dir += "/root"
		options := fmt.Sprintf("lowerdir=/proc/self/fd/%d,upperdir=%s/upper,workdir=%[2]s/work,userxattr", image, staging)
		err = cmp.Or(unix.Mkdir(dir, 0o755), unix.Mkdir(staging+"/upper", 0o755), unix.Mkdir(staging+"/work", 0o755))
		if err = cmp.Or(err, unix.Mount("overlay", dir, "overlay", unix.MS_NOSUID|unix.MS_NODEV, options)); err != nil {
			return "", fmt.Errorf("mount overlayfs: %w", err)
		}
	}

	// No recursive bind may copy the new root into itself. This comes last, because overlayfs refuses an unbindable layer.
	return dir, unix.Mount("", staging, "", unix.MS_UNBINDABLE, "")
}

func (b *builder) tmpfs(path, mode string) error {
	options := "mode=" + mode
	if b.maxBytes > 0 {
		const bytesPerInode = 4 << 10 // as in the default limits
		options += fmt.Sprintf(",size=%d,nr_inodes=%d", b.maxBytes, b.maxBytes/bytesPerInode+1)
	}
	return unix.Mount("tmpfs", path, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, options)
}

// mountAll makes the mounts inside the new root. The working directory must be /proc/self/fd.
func (b *builder) mountAll(r *Root) error {
	defer unix.Umask(unix.Umask(0o022))
	if !r.Overlayfs {
		b.protected = append(b.protected, "/")
	}

	for _, e := range b.entries {
		if err := b.mount(e); err != nil {
			return fmt.Errorf("mount %s: %w", e.path, err)
		}
	}

	if r.Private {
		if _, err := os.Readlink("/proc"); err == nil { // the link could lead elsewhere after the mount, and evade HiddenProc
			return errors.New("/proc is a symbolic link in the image")
		}
		err := cmp.Or(os.MkdirAll("/dev/shm", 0o755), os.MkdirAll("/dev/pts", 0o755), mountPoint("/proc", true))
		if err = cmp.Or(err, unix.Mount("devpts", "/dev/pts", "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, "newinstance,ptmxmode=0666")); err != nil {
			return fmt.Errorf("mount /dev/pts: %w", err)
		}
		if err := unix.Mount("proc", "/proc", "proc", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
			return fmt.Errorf("mount /proc: %w", err)
		}
	}

	for _, path := range r.HiddenProc {
		info, err := os.Lstat(path)
		if err != nil {
			continue
		}
		if err := b.mount(b.mask(path, info)); err != nil {
			return fmt.Errorf("hide %s: %w", path, err)
		}
	}

	for _, path := range b.protected {
		if err := remountReadOnly(path); err != nil {
			return fmt.Errorf("make %s read-only: %w", path, err)
		}
	}
	return nil
}

// mount creates an entry and its masks.
func (b *builder) mount(e entry) error {
	if e.link != "" {
		return cmp.Or(os.MkdirAll(filepath.Dir(e.path), 0o755), unix.Symlink(e.link, e.path))
	}
	if err := mountPoint(e.path, e.dir); err != nil {
		return err
	}

	// Resolve the path only once. The links of a hostile image can lead to another place after the mount, and the
	// mount would then remain writable and unmasked.
	path, err := filepath.EvalSymlinks(e.path)
	switch {
	case err != nil:
		return err
	case path == "/":
		return errors.New("the path is a link to the root directory")
	case e.source == 0 && e.path == "/tmp":
		if files, _ := os.ReadDir(path); len(files) > 0 { // only an overlayfs mount has the image's files here
			return unix.Chmod(path, 0o1777)
		}
		return b.tmpfs(path, "1777")
	case e.source == 0:
		if e.readOnly {
			b.protected = append(b.protected, path)
		}
		return b.tmpfs(path, "755") // in a sticky directory, a shell could not open /dev/null, which has another owner
	}

	if err := bind(strconv.Itoa(e.source), path); err != nil {
		return err
	}
	if e.readOnly {
		if err := makeTreeReadOnly(path, "../mountinfo"); err != nil {
			return err
		}
	}

	for _, mask := range e.masks {
		mask.path = filepath.Join(path, mask.path)
		if err := b.mount(mask); err != nil {
			return err
		}
	}
	return nil
}

// mountPoint creates a directory or an empty file, unless one exists. It replaces a symbolic link if it can, such as
// an image's /etc/resolv.conf, whose target often does not exist.
func mountPoint(path string, dir bool) error {
	info, err := os.Lstat(path)
	if err == nil && info.Mode().Type() != fs.ModeSymlink {
		return nil
	}
	if err == nil && !dir && os.Remove(path) != nil {
		return nil
	}

	if dir {
		return os.MkdirAll(path, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return unix.Mknod(path, unix.S_IFREG|0o644, 0)
}

// remountReadOnly makes one mount read-only. A user namespace may not clear the other flags of a mount, so they are
// repeated.
func remountReadOnly(path string) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(path, &stat); err != nil {
		return err
	}
	// These flags of statfs have the values of the corresponding flags of mount.
	kept := uintptr(stat.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
	return unix.Mount("", path, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|kept, "")
}

// makeTreeReadOnly makes the mounts at and below path read-only. The path must have no symbolic links. MountinfoPath
// leads to /proc/self/mountinfo.
func makeTreeReadOnly(path, mountinfoPath string) error {
	if unix.MountSetattr(unix.AT_FDCWD, path, unix.AT_RECURSIVE, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}) == nil {
		return nil
	}

	// Before Linux 5.12, each mount must be changed by itself.
	table, err := os.Open(mountinfoPath)
	if err != nil {
		return err
	}
	defer table.Close()
	mounts, err := mountinfo.GetMountsFromReader(table, nil)
	if err != nil {
		return err
	}

	if err := remountReadOnly(path); err != nil {
		return err
	}
	for _, m := range mounts {
		point := m.Mountpoint
		if !strings.HasPrefix(point, path+"/") {
			continue
		}
		// The program cannot reach a mount that is covered by another, or that this user cannot reach.
		err := remountReadOnly(point)
		unreachable := errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.EINVAL)
		if err != nil && !unreachable {
			return fmt.Errorf("%s: %w", point, err)
		}
	}
	return nil
}
