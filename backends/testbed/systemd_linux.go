package testbed

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// systemdScript is process 1 of a [SystemdHost] until it executes systemd. Its argument is the setup script.
// It follows https://systemd.io/CONTAINER_INTERFACE. /sys is a tmpfs with only the parts of sysfs that
// describe network interfaces and processors, so the setup script can add files to it. /proc/sys is read-only,
// except for the settings of the host's own interfaces, which DHCP clients write.
const systemdScript = `set -e
mount -t proc -o nosuid,nodev,noexec proc /proc
for path in /proc/sys/net/ipv[46]/conf; do mount --bind $path $path; done
for path in /proc/sys /proc/sysrq-trigger /proc/irq /proc/bus; do
	[ ! -e $path ] || mount -o rbind,ro $path $path
done
mkdir /run/sysfs
mount --move /sys /run/sysfs
mount -t tmpfs -o mode=755 tmpfs /sys
for dir in class/net devices/virtual/net devices/system; do
	mkdir -p /sys/$dir
	mount -o bind,ro /run/sysfs/$dir /sys/$dir
done
umount /run/sysfs
mkdir -p /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
sh -ec "$1"
mount -o remount,ro /sys
mount --make-rshared /
exec env container=zorilla-testbed /sbin/init`

// systemdCapabilities are the capabilities that a [SystemdHost] retains. systemd needs sys_admin for the
// mounts of its services. In a PID namespace, sys_boot stops only that namespace.
const systemdCapabilities = "-all,+chown,+dac_override,+dac_read_search,+fowner,+fsetid,+kill,+setgid,+setuid,+setpcap," +
	"+setfcap,+net_bind_service,+net_broadcast,+net_admin,+net_raw,+sys_chroot,+sys_ptrace,+sys_admin,+sys_boot,+sys_tty_config"

// cgroupScript waits until the lifeline pipe on its standard input is closed. It then kills all processes in
// the control group $1 and removes the group, which is possible only after they have exited.
const cgroupScript = `cat >/dev/null
[ -d "$1" ] || exit 0
echo 1 >"$1/cgroup.kill"
for try in $(seq 200); do
	find "$1" -depth -type d -delete && exit
	sleep 0.1
done
exit 1`

// start starts the host's process 1 in a new control group, which becomes the root of its cgroup namespace.
func (s *SystemdHost) start(g *Grid, root, setup string) error {
	cgroup, err := s.makeCgroup(g.Net)
	if err != nil {
		return fmt.Errorf("create a control group: %w", err)
	}
	defer cgroup.Close()
	init := exec.Command("/usr/bin/setpriv", "--bounding-set="+systemdCapabilities, "--inh-caps=-all", "sh", "-c", systemdScript, "init", setup)
	init.Env = environment("root", "/root")
	init.SysProcAttr = &syscall.SysProcAttr{
		Setsid:      true,
		Cloneflags:  unix.CLONE_NEWPID | unix.CLONE_NEWCGROUP,
		UseCgroupFD: true,
		CgroupFD:    int(cgroup.Fd()),
	}
	var master, console *os.File
	err = startInRoot(s.net, root, g.machine.mountpoint, s.Name, nil, init, func() (err error) {
		master, console, err = makeConsole()
		init.Stdout = console
		init.Stderr = console
		return err
	})
	var run *hostRun
	if err == nil {
		run, err = s.track(init)
	}
	if err != nil {
		master.Close()
		console.Close()
		return err
	}
	// Reading the master fails when the console is closed everywhere, so it is held open while the host runs.
	go func() {
		<-run.ended
		console.Close()
	}()
	go func() {
		_, _ = io.Copy(&s.console, master)
		master.Close()
		<-run.ended
		close(s.stopped)
	}()
	return nil
}

// makeCgroup creates and opens a control group below that of this process. It first starts the process that
// removes the group when the network is closed.
func (s *SystemdHost) makeCgroup(n *Net) (*os.File, error) {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	_, own, ok := strings.Cut("\n"+string(groups), "\n0::")
	if !ok {
		return nil, errors.New("this machine does not use cgroup v2")
	}
	mount := "/sys/fs/cgroup/unified" // exists if the machine also uses cgroup v1
	if _, err := os.Stat(mount); err != nil {
		mount = "/sys/fs/cgroup"
	}
	dir := filepath.Join(mount, strings.TrimSpace(own), filepath.Base(n.dir))
	keeper := exec.Command("/bin/sh", "-c", cgroupScript, "zorilla-testbed-keeper", dir)
	keeper.Dir = "/"
	keeper.Stdin = n.reader
	ownSession(keeper)
	if err := keeper.Start(); err != nil {
		return nil, err
	}
	s.keeper = keeper
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	return os.Open(dir)
}

// makeConsole makes /dev/console a pseudo-terminal, and opens both of its ends. It runs with the host's root
// directory as /, where this is the first pseudo-terminal.
func makeConsole() (master, console *os.File, err error) {
	if master, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	err = errors.Join(unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0), os.Symlink("pts/0", "/dev/console"))
	if err == nil {
		console, err = os.OpenFile("/dev/console", os.O_RDWR|unix.O_NOCTTY, 0)
	}
	return master, console, err
}
