package testbed

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// ownSession makes the command start in a session, and so a process group, of
// its own.
func ownSession(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Setsid = true
}

// asUser makes the command start as another user, in the group of that number.
func asUser(cmd *exec.Cmd, uid uint32) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uid, Gid: uid}
}

// terminateGroup asks the process group of a command with [ownSession] to end.
func terminateGroup(pid int) error { return syscall.Kill(-pid, syscall.SIGTERM) }

func ownerOf(info fs.FileInfo) uint32 {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0
	}
	return stat.Uid
}

// tune writes settings below /proc/sys of a network namespace. One for a part
// of the kernel that is not there is left out.
func tune(ns *os.File, settings map[string]string) error {
	return inNetwork(ns, func() error {
		for name, value := range settings {
			err := os.WriteFile("/proc/sys/"+name, []byte(value), 0)
			if err != nil && !(errors.Is(err, os.ErrNotExist) && strings.HasPrefix(name, "net/bridge/")) {
				return err
			}
		}
		return nil
	})
}
