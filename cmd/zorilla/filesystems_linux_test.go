package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// TestResultsOnExFAT runs the scripts in testdata/filesystems. Each has the directory $WORK/mnt on exFAT, which
// ignores case, forbids some characters, and has no links. Programs run on an ordinary file system.
func TestResultsOnExFAT(t *testing.T) {
	long.Require(t)
	testbed.Require(t, "exfatprogs", "exfat-fuse")

	p := params(t, filepath.Join("testdata", "filesystems"))
	setup := p.Setup
	p.Setup = func(e *testscript.Env) error {
		at := filepath.Join(e.WorkDir, "mnt")
		const script = `mkdir "$0" && truncate -s 64M "$0.img" && mkfs.exfat "$0.img" && mount -t exfat-fuse -o loop,umask=022 "$0.img" "$0"`
		mount := exec.Command("sh", "-c", script, at)
		mount.Stderr = os.Stderr
		if err := mount.Run(); err != nil {
			return err
		}
		e.Defer(func() { exec.Command("umount", "--lazy", at).Run() })
		return setup(e)
	}
	testscript.Run(t, p)
}
