package process

import (
	"cmp"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process/groupguard"
)

const hasGuards = true

// A forest starts the workers of a supervisor. Its guard kills them if this process dies.
type forest struct{ guard *groupguard.Guard }

func newForest(cfg Config) (forest, error) {
	guard, err := groupguard.Start(cmp.Or(cfg.Program, cfg.Guard[0]), cfg.Guard)
	return forest{guard}, err
}

func (f forest) start(cmd *exec.Cmd) (tree, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(cmd.Env, f.guard.Mark())
	if err := cmd.Start(); err != nil {
		return tree{}, err
	}

	t := tree{cmd.Process.Pid, f.guard}
	err := f.guard.Add(t.pid)
	if err != nil {
		t.close()
		_ = cmd.Wait() // it was killed
	}
	return t, err
}

func (f forest) close() { f.guard.Close() }

// A tree is a process group.
type tree struct {
	pid   int
	guard *groupguard.Guard
}

func (t tree) terminate() { unix.Kill(-t.pid, unix.SIGTERM) } //nolint:errcheck // the process may have exited already
func (t tree) kill()      { unix.Kill(-t.pid, unix.SIGKILL) } //nolint:errcheck // the process may have exited already

func (t tree) close() (left int) {
	t.kill()
	t.guard.Remove(t.pid)
	return 0
}

func signalName(s syscall.Signal) string { return unix.SignalName(s) }

// GuardMain is the main function of a guard.
func GuardMain([]string) int {
	groupguard.Main(os.Stdin)
	return 0
}
