package enter

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// cloneFlags returns the flags of the new namespaces in which the helper must start, if s needs a user namespace.
func (s Spec) cloneFlags() uintptr {
	flags := uintptr(unix.CLONE_NEWUSER | unix.CLONE_NEWNS)
	if s.hasPrivateRoot() {
		flags |= unix.CLONE_NEWPID | unix.CLONE_NEWIPC
	}
	if s.hasPrivateRoot() && !s.Sockets.Internet {
		flags |= unix.CLONE_NEWNET
	}
	return flags
}

// varyProcessIDs makes the next process ID of this new PID namespace depend on this process's ID on the host. All
// sandboxed tasks would otherwise have the same IDs, and so would the seeds that programs derive from an ID and the time.
// It needs the host's /proc, and the capabilities that [Spec.enterRoot] drops.
func varyProcessIDs() error {
	const (
		reserved = 300 // Linux does not reuse lower IDs
		spacing  = 257 // a prime, which keeps the programs of helpers with adjacent IDs apart
	)

	if os.Getpid() != 1 {
		return errors.New("the helper is not in a PID namespace of its own")
	}

	self, err := os.Readlink("/proc/self")
	if err != nil {
		return err
	}
	limit, err := os.ReadFile("/proc/sys/kernel/pid_max")
	if err != nil {
		return err
	}
	var hostID, maxID int
	if _, err := fmt.Sscan(self+" "+string(limit), &hostID, &maxID); err != nil {
		return err
	}

	last := reserved + hostID*spacing%(maxID-reserved)
	return os.WriteFile("/proc/sys/kernel/ns_last_pid", strconv.AppendInt(nil, int64(last), 10), 0)
}

// enterRoot gives this process the root and the working directory of s, and drops the calling thread's capabilities.
// It returns the root's writable layer, or nil.
func (s Spec) enterRoot() (layer *os.Root, err error) {
	dir := s.Dir
	if dir == "" {
		if dir, err = unix.Getwd(); err != nil {
			return nil, fmt.Errorf("find the working directory: %w", err)
		}
	}

	if s.cloneFlags()&unix.CLONE_NEWNET != 0 {
		if err := enableLoopback(); err != nil {
			return nil, fmt.Errorf("enable the loopback interface: %w", err)
		}
	}

	root := mountns.Root{Image: s.Image, Overlayfs: s.Overlayfs, Binds: s.allMounts(), Hidden: s.Hidden}
	if s.hasPrivateRoot() {
		_ = varyProcessIDs() // a container may have a read-only /proc/sys, and a kernel may lack the file
		root.Private = true
		root.MaxBytes = s.Limits.Memory
		root.HiddenProc = s.hiddenProc()
	}
	if layer, err = root.Enter(); err != nil {
		return nil, err
	}

	// The job's links decide where dir leads, so they must not be followed with capabilities.
	if err := dropCapabilities(); err != nil {
		return nil, err
	}
	if s.Dir != "" {
		_ = os.MkdirAll(dir, 0o755) // as in Docker; the next call reports an error
	}
	if err := unix.Chdir(dir); err != nil {
		return nil, fmt.Errorf("change to the directory %s: %w", dir, err)
	}
	return layer, nil
}

// hiddenProc returns the paths in /proc that belong to no namespace, and that the sandbox must hide. The names of the
// user's keys are always hidden. A guest also hides its owner's disks, network shares and peripherals.
func (s Spec) hiddenProc() []string {
	paths := []string{"/proc/keys"}
	if s.hasLimits() {
		paths = append(paths, "/proc/cmdline", "/proc/fs", "/proc/scsi", "/proc/interrupts", "/proc/bus/input", "/proc/asound")
	}
	return paths
}

func enableLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	loopback, _ := unix.NewIfreq("lo") // fails only for a name that is too long
	loopback.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, loopback)
}

// dropCapabilities removes the capabilities of the calling thread. A program of root gets them again, unless
// no_new_privs is set.
func dropCapabilities() error {
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return nil
}

// restrict applies the Landlock rules and the seccomp filter of the sandbox to the calling thread.
func (s Spec) restrict() error {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	if s.hasLimits() {
		if err := s.applyLimits(); err != nil {
			return err
		}
	}
	sockets := s.Sockets
	if s.Sandbox.HasNamespaces() { // the namespaces hide the host's sockets
		sockets = restrict.Sockets{Unix: true, Internet: true}
	}
	if s.Sandbox != wire.SandboxNamespaces {
		if err := restrict.Landlock(s.landlockFiles(), sockets); err != nil {
			return err
		}
	}
	return restrict.Seccomp(sockets, !s.Sandbox.HasNamespaces())
}

// landlockFiles returns the files that the program may use.
func (s Spec) landlockFiles() restrict.Files {
	files := restrict.Files{Read: []string{"/"}, Write: []string{"/tmp", "/dev"}}
	if s.Overlayfs {
		files.Write = []string{"/"}
	}
	if !s.Sandbox.HasNamespaces() {
		files = restrict.Files{
			Read:     []string{"/proc"},
			Write:    mountns.Devices(),
			Unlisted: s.Unlisted,
			Hidden:   s.Hidden,
		}
	}

	for _, b := range s.allMounts() {
		switch {
		case !s.Sandbox.HasNamespaces() && b.ReadOnly:
			files.Read = append(files.Read, b.Real)
		case !s.Sandbox.HasNamespaces():
			files.Write = append(files.Write, b.Real)
		case !b.ReadOnly:
			files.Write = append(files.Write, b.Path)
		}
	}

	if s.Sandbox.HasNamespaces() {
		// A job can make these paths lead to a read-only mount. A rule for that would also apply to the same files on
		// the host's writable mount, such as /proc/self/exe.
		files.Write = slices.DeleteFunc(files.Write, isOnReadOnlyMount)
	}
	return files
}

func isOnReadOnlyMount(path string) bool {
	var stat unix.Statfs_t
	return unix.Statfs(path, &stat) == nil && stat.Flags&unix.ST_RDONLY != 0
}
