package process

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/jobobject"
	"github.com/zorilla-grid/zorilla/pilot/process/wincmd"
)

const hasGuards = false

// A forest starts the workers of a supervisor. Windows kills them if this process dies.
type forest struct{}

func newForest(Config) (forest, error) { return forest{}, jobobject.ContainSelf() }

func (forest) start(cmd *exec.Cmd) (tree, error) {
	program, line, err := wincmd.Line(cmd.Path, cmd.Args[1:], os.Getenv("ComSpec"))
	if err != nil {
		return tree{}, err
	}
	cmd.Path = program
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: line, CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}

	job, err := jobobject.Start(cmd)
	return tree{job}, err
}

func (forest) close() {}

// A tree is a job object.
type tree struct{ job jobobject.Job }

func (t tree) terminate() { t.job.Kill() } // Windows has no signal that asks a program to end
func (t tree) kill()      { t.job.Kill() }

func (t tree) close() (left int) {
	if t.job.Close() != nil {
		return 1
	}
	return 0
}

func signalName(s syscall.Signal) string { return s.String() }

// GuardMain is the main function of a guard, which Windows does not need.
func GuardMain([]string) int {
	fmt.Fprintln(os.Stderr, "guard: not available on this system")
	return 1
}
