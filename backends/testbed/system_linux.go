package testbed

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// ownSession makes cmd start in its own session and process group.
func ownSession(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Setsid = true
}

// asUser makes cmd start with uid as both its user ID and its group ID.
func asUser(cmd *exec.Cmd, uid uint32) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uid, Gid: uid}
}

// terminateGroup sends SIGTERM to the process group of a command that was prepared with [ownSession].
func terminateGroup(pid int) error { return syscall.Kill(-pid, syscall.SIGTERM) }

func ownerOf(info fs.FileInfo) uint32 {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0
	}
	return stat.Uid
}

// setSysctls sets sysctl values in a network namespace. It skips bridge settings that the kernel does not have.
func setSysctls(ns *os.File, settings map[string]string) error {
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
