//go:build !linux

package testbed

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"testing"
)

// errLinuxOnly is not reached in practice, because Require skips or fails the test first.
var errLinuxOnly = errors.New("the testbed requires Linux namespaces")

func newNetwork() (*os.File, error)                           { return nil, errLinuxOnly }
func inNetwork(*os.File, func() error) error                  { return errLinuxOnly }
func inHost(*os.File, func() error) error                     { return errLinuxOnly }
func setThreadUser(uint32) error                              { return errLinuxOnly }
func openPidfd(int) (*os.File, error)                         { return nil, errLinuxOnly }
func mountScratch(path string, size int64, noexec bool) error { return errLinuxOnly }
func unmountScratch(path string) error                        { return errLinuxOnly }
func ownSession(*exec.Cmd)                                    {}
func asUser(*exec.Cmd, uint32)                                {}
func terminateGroup(int) error                                { return errLinuxOnly }
func ownerOf(fs.FileInfo) uint32                              { return 0 }

func startInit(*os.File, string, string, string, []disk, *exec.Cmd, func() error) error {
	return errLinuxOnly
}

func (*Host) execWithCores(context.Context, int, string) error { return errLinuxOnly }

func (*SystemdHost) start(*Grid, string, string) error { return errLinuxOnly }

// Linux310 returns an ordinary host. No host can be started on this system.
func Linux310(name string) Oddity { return Oddity{Name: name} }

// Linux418 is like [Linux310].
func Linux418(name string) Oddity { return Oddity{Name: name} }

// Ubuntu2404 is like [Linux310].
func Ubuntu2404(name string) Oddity { return Oddity{Name: name} }

// RHEL7 is like [Linux310].
func RHEL7(name string) Oddity { return Oddity{Name: name} }

// NoUserNamespaces is like [Linux310].
func NoUserNamespaces(name string) Oddity { return Oddity{Name: name} }

// EnginesOnly is like [Linux310].
func EnginesOnly(name string) Oddity { return Oddity{Name: name} }

// AArch64 skips or fails the test, because the testbed requires Linux.
func AArch64(t testing.TB, _ string) Oddity {
	t.Helper()
	Require(t)
	return Oddity{}
}

func setSysctls(*os.File, map[string]string) error { return errLinuxOnly }
