package testbed

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// hostNamespaces are the kinds of namespace that each host has for itself.
const hostNamespaces = unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC | unix.CLONE_NEWPID

// onThread runs fn on a dedicated operating-system thread, and returns fn's result. fn may move the thread
// to other namespaces, because the thread exits afterwards and never runs another goroutine.
func onThread(fn func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			// The main thread cannot exit, and /proc/self refers to it. While this goroutine occupies it,
			// the next goroutine gets a different thread.
			defer runtime.UnlockOSThread()
			done <- onThread(fn)
			return
		}
		done <- fn() // returning without unlocking ends the thread
	}()
	return <-done
}

// newNetwork creates a network namespace, which exists as long as the returned file is open or a process
// is in it.
func newNetwork() (*os.File, error) {
	var ns *os.File
	err := onThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create network namespace: %w", err)
		}
		// A new namespace inherits the machine's value of this setting.
		if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("0"), 0); err != nil {
			return fmt.Errorf("disable IP forwarding in network namespace: %w", err)
		}
		var err error
		ns, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	return ns, err
}

// inNetwork runs fn on a thread in the network namespace ns. Sockets that fn creates and programs that it
// starts remain in that namespace.
func inNetwork(ns *os.File, fn func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter network namespace: %w", err)
		}
		return fn()
	})
}

// inHost runs fn on a thread in all namespaces of the process that pidfd refers to. fn therefore opens the
// host's files and starts programs on the host.
func inHost(pidfd *os.File, fn func() error) error {
	return onThread(func() error {
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return fmt.Errorf("enter host: %w", err)
		}
		if err := unix.Setns(int(pidfd.Fd()), hostNamespaces); err != nil {
			return fmt.Errorf("enter host: %w", err)
		}
		unix.Umask(0o022)
		return fn()
	})
}

// setThreadUser makes uid the user ID and the only group ID of the calling thread; it is called through inHost.
// The functions of package syscall would change all threads.
func setThreadUser(uid uint32) error {
	id := uintptr(uid)
	if _, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, 0, 0, 0); errno != 0 {
		return errno
	}
	for _, call := range []uintptr{unix.SYS_SETRESGID, unix.SYS_SETRESUID} {
		if _, _, errno := unix.RawSyscall(call, id, id, id); errno != 0 {
			return errno
		}
	}
	return nil
}

// initScript is process 1 of a host. It reaps orphans. It exits when the last writer closes the pipe on
// its descriptor 3, and the kernel then kills all other processes of the host. Its arguments are paths to make
// read-only.
const initScript = `mount -t proc -o nosuid,nodev,noexec proc /proc || exit 1
for path; do mount -o bind,ro "$path" "$path" || exit 1; done
echo up
exec >/dev/null 2>&1
cat <&3 &
wait $!`

// startInit builds a host's root file system on the empty directory dir, and mounts the disks in it. With
// that root in place, it calls populate and starts process 1. None of the mounts is visible in the
// machine's mount namespace. If lower is empty, the host has the machine's files.
func startInit(net *os.File, lower, dir, name string, disks []disk, init *exec.Cmd, populate func() error) error {
	init.Path = "/bin/sh"
	init.Args = []string{"init", "-c", initScript, "init"}
	if lower != "" {
		init.Args = append(init.Args, "/proc/sys")
	}
	init.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: unix.CLONE_NEWPID}
	return startInRoot(net, cmp.Or(lower, "/"), dir, name, disks, init, populate)
}

// startInRoot is like startInit, but runs init as it is given, in an overlayfs mount on the directory lower.
func startInRoot(net *os.File, lower, dir, name string, disks []disk, init *exec.Cmd, populate func() error) error {
	return inNetwork(net, func() error {
		if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC); err != nil {
			return fmt.Errorf("create namespaces: %w", err)
		}
		unix.Umask(0o022)
		if err := unix.Sethostname([]byte(name)); err != nil {
			return fmt.Errorf("set host name: %w", err)
		}
		if err := makeRoot(lower, dir, disks); err != nil {
			return err
		}
		if err := populate(); err != nil {
			return err
		}
		return init.Start()
	})
}

func openPidfd(pid int) (*os.File, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, os.NewSyscallError("pidfd_open", err)
	}
	return os.NewFile(uintptr(fd), "pidfd"), nil
}

// makeRoot changes the calling thread's root to an overlayfs mount on the directory lower. The thread must have its
// own mount namespace.
func makeRoot(lower, dir string, disks []disk) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if err := mountTmpfs(dir, "2g", "755", 0); err != nil {
		return err
	}

	upper := filepath.Join(dir, "upper")
	work := filepath.Join(dir, "work")
	root := filepath.Join(dir, "root")
	for _, d := range []string{upper, work, root} {
		if err := os.Mkdir(d, 0o755); err != nil {
			return err
		}
	}
	if err := unix.Mount("overlay", root, "overlay", 0, "lowerdir="+lower+",upperdir="+upper+",workdir="+work); err != nil {
		return fmt.Errorf("mount overlay on %s: %w", lower, err)
	}

	if err := hideMachine(root); err != nil {
		return err
	}

	for _, m := range []struct{ path, size, mode string }{
		{"dev", "1m", "755"}, {"dev/shm", "256m", "1777"},
		{"run", "64m", "755"}, {"run/lock", "1m", "1777"},
		{"tmp", "1g", "1777"}, {"var/tmp", "1g", "1777"},
		{"home", "1g", "755"}, {"root", "64m", "700"},
	} {
		path := filepath.Join(root, m.path)
		if err := os.MkdirAll(path, 0o755); err != nil {
			return err
		}
		if err := mountTmpfs(path, m.size, m.mode, unix.MS_NOSUID); err != nil {
			return err
		}
	}

	if err := makeDev(filepath.Join(root, "dev")); err != nil {
		return err
	}
	if err := unix.Mount("sysfs", filepath.Join(root, "sys"), "sysfs", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /sys: %w", err)
	}
	for _, d := range disks {
		if err := d.mount(root); err != nil {
			return fmt.Errorf("mount %s on %s: %w", d.dir, d.at, err)
		}
	}

	if err := os.Chdir(root); err != nil {
		return err
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return fmt.Errorf("pivot root: %w", err)
	}
	if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
		return fmt.Errorf("detach the machine's root: %w", err)
	}
	return os.Chdir("/")
}

// mount mounts the disk below the directory root.
func (d disk) mount(root string) error {
	at := filepath.Join(root, d.at)
	if err := os.MkdirAll(at, 0o755); err != nil {
		return err
	}
	if !d.readOnly {
		return unix.Mount(d.dir, at, "", unix.MS_BIND, "")
	}
	if err := unix.Mount(d.dir, at, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return err
	}
	return unix.MountSetattr(unix.AT_FDCWD, at, unix.AT_RECURSIVE, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
}

// hideMachine mounts empty file systems over the machine's top-level directories that contain neither
// programs nor configuration.
func hideMachine(root string) error {
	system := map[string]bool{"bin": true, "sbin": true, "lib": true, "lib32": true, "lib64": true, "libx32": true,
		"usr": true, "etc": true, "var": true, "opt": true,
		"proc": true, "sys": true, "dev": true, "run": true, "tmp": true, "home": true, "root": true}
	entries, err := os.ReadDir(root)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.IsDir() || system[e.Name()] {
			continue
		}
		if err := mountTmpfs(filepath.Join(root, e.Name()), "4k", "755", unix.MS_RDONLY); err != nil {
			return err
		}
	}
	return nil
}

// makeDev populates a host's /dev. It bind-mounts the machine's device nodes, because a container may not
// be allowed to create new ones.
func makeDev(dev string) error {
	for _, name := range []string{"null", "zero", "full", "random", "urandom", "tty"} {
		node := filepath.Join(dev, name)
		if err := os.WriteFile(node, nil, 0o644); err != nil {
			return err
		}
		if err := unix.Mount("/dev/"+name, node, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("bind /dev/%s: %w", name, err)
		}
	}
	pts := filepath.Join(dev, "pts")
	if err := os.Mkdir(pts, 0o755); err != nil {
		return err
	}
	if err := unix.Mount("devpts", pts, "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, "newinstance,ptmxmode=0666,gid=5,mode=620"); err != nil {
		return fmt.Errorf("mount /dev/pts: %w", err)
	}
	for link, target := range map[string]string{"ptmx": "pts/ptmx", "fd": "/proc/self/fd",
		"stdin": "fd/0", "stdout": "fd/1", "stderr": "fd/2"} {
		if err := os.Symlink(target, filepath.Join(dev, link)); err != nil {
			return err
		}
	}
	return nil
}

func mountTmpfs(path, size, mode string, flags uintptr) error {
	if err := unix.Mount("tmpfs", path, "tmpfs", flags, "size="+size+",mode="+mode); err != nil {
		return fmt.Errorf("mount tmpfs on %s: %w", path, err)
	}
	return nil
}

// mountScratch mounts a tmpfs inside a host; it is called through inHost.
func mountScratch(path string, size int64, noexec bool) error {
	flags := uintptr(unix.MS_NOSUID | unix.MS_NODEV)
	if noexec {
		flags |= unix.MS_NOEXEC
	}
	return mountTmpfs(path, fmt.Sprint(size), "1777", flags)
}

// unmountScratch undoes mountScratch even while files there are open.
func unmountScratch(path string) error {
	return os.NewSyscallError("umount", unix.Unmount(path, unix.MNT_DETACH))
}
