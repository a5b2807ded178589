//go:build linux

package executor

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// Any later stage may put a job script into a new user namespace, for example to protect the data of a site. A process
// there cannot follow a link into the pilot's directory in /proc.
func TestJobScriptStartsInUserNamespace(t *testing.T) {
	isExecutable := func(path string) error {
		cmd := exec.Command("/bin/sh", "-c", `test -x "$0"`, path)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER,
			UidMappings: []syscall.SysProcIDMap{{ContainerID: os.Getuid(), HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{ContainerID: os.Getgid(), HostID: os.Getgid(), Size: 1}},
		}
		return cmd.Run()
	}
	if err := isExecutable("/bin/sh"); err != nil {
		t.Skipf("no user namespaces: %v", err)
	}

	x := newExecutor(t, 1)
	x.Program = "/proc/self/exe"
	p := &wire.Program{Argv: []string{"/bin/true"}, Script: &wire.Script{Scheduler: wire.Slurm}}
	a, ctx := newAttempt(t.Context(), x, core.Start{Slots: []int{0}, Size: 1, Program: p})
	w, l := a.newLaunch()
	undo, err := x.pipeline.prepare(ctx, w, l)
	if err != nil {
		t.Fatal(err)
	}
	defer undo.run()

	if err := isExecutable(l.spec.Argv[0]); err != nil {
		t.Errorf("%s cannot be executed in a new user namespace: %v", l.spec.Argv[0], err)
	}
}

// SLURM_TMPDIR has the path of TMPDIR, which differs from the host's path on overlayfs and in a sandbox.
func TestJobScriptTempDir(t *testing.T) {
	p := &wire.Program{Script: &wire.Script{Scheduler: wire.Slurm}}
	a, ctx := newAttempt(t.Context(), newExecutor(t, 1), core.Start{Slots: []int{0}, Program: p})
	w, l := a.newLaunch()
	w.inputs = &jobInputs{files: new(staging.Inputs)}
	if _, err := makeWorkDir(ctx, w, l); err != nil {
		t.Fatal(err)
	}
	w.tempDir = shortTempDir
	if got := l.describeJobScript(*w).Temp; got != shortTempDir {
		t.Errorf("the script's directory for temporary files is %q, want %q", got, shortTempDir)
	}
}
