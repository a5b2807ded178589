package mountns

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// UnshareForOverlayfs changes attr so that the new process can call [Overlayfs.Mount]. Root gets only a mount namespace,
// because a user namespace would take its privileges away.
func UnshareForOverlayfs(attr *syscall.SysProcAttr) {
	if NeedsUserNamespace() {
		Unshare(attr, 0)
	}
	attr.Cloneflags |= unix.CLONE_NEWNS
}

// PrepareForOverlayfs must be called by a process that was started with [UnshareForOverlayfs], on the thread that starts its
// programs. The programs then get none of its capabilities, and its mounts do not reach the host.
func PrepareForOverlayfs() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("separate the mounts from those of the host: %w", err)
	}
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil {
		return fmt.Errorf("clear the ambient capabilities: %w", err)
	}
	return nil
}

// Mount mounts overlayfs on o.Lower. It needs Linux 5.11. The mount ends when o.Lower is removed, at the latest.
func (o Overlayfs) Mount() error {
	// With the option volatile, an unmount does not wait until the whole file system of the upper layer is on the disk.
	// The kernel then leaves a marker, and refuses to use the layer again.
	if err := disk.Remove(filepath.Join(o.Work, "work", "incompat")); err != nil {
		return err
	}

	options := "userxattr,volatile,index=off"
	for name, dir := range map[string]string{"lowerdir": o.Lower, "upperdir": o.Upper, "workdir": o.Work} {
		f, err := os.OpenFile(dir, unix.O_PATH|unix.O_DIRECTORY, 0) // a path could contain commas and colons
		if err != nil {
			return err
		}
		defer f.Close()
		options += fmt.Sprintf(",%s=/proc/self/fd/%d", name, f.Fd())
	}
	return unix.Mount("overlay", o.Lower, "overlay", 0, options)
}

// Unmount ends the mount. A process that still uses it keeps it until it exits.
func (o Overlayfs) Unmount() error {
	return unix.Unmount(o.Lower, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
}
