//go:build darwin || windows

package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

const hasGuards = false

// HasMemoryWatch reports whether Spec.Memory is enforced on this system.
const HasMemoryWatch = false

// spawner runs workers as plain children.
type spawner struct {
	sup *Supervisor
	wg  sync.WaitGroup
}

// link is the spawner's state for a process.
type link struct {
	mu     sync.Mutex
	cmd    *exec.Cmd // nil unless the process is running
	tree   tree
	killed bool
	timer  *time.Timer
}

func newSpawner(sup *Supervisor) (*spawner, error) { return &spawner{sup: sup}, nil }

func (k *spawner) ready(_ int, overlay bool) error {
	if overlay {
		return errors.New("overlays need Linux")
	}
	return nil
}

func (k *spawner) overlayGuard(int) int { return 0 }

func (k *spawner) setBatch(bool) {}

func (k *spawner) launch(_ context.Context, p *Process, program, dir string) error {
	outputs := []io.Writer{p.spec.Stdout, p.spec.Stderr}
	for i, ours := range []**os.File{&p.Stdout, &p.Stderr} {
		if outputs[i] == nil {
			r, w, err := os.Pipe()
			if err != nil {
				return err
			}
			defer w.Close()
			*ours, outputs[i] = r, w
		}
	}

	cmd := &exec.Cmd{Path: program, Args: p.spec.Argv, Env: slices.Concat(p.spec.Common, p.spec.Env), Dir: dir, Stdout: outputs[0], Stderr: outputs[1]}
	cmd.WaitDelay = time.Second // for descendants that hold an output pipe open
	if p.spec.Stdin != nil {
		cmd.Stdin = p.spec.Stdin
	}

	l := &p.link
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	p.spec.Umask.During(func() { err = l.tree.start(cmd) })
	if err != nil {
		return err
	}
	l.cmd, p.pid = cmd, cmd.Process.Pid
	k.wg.Go(func() { k.wait(p) })
	return nil
}

func (k *spawner) wait(p *Process) {
	err := p.link.cmd.Wait()
	state := p.link.cmd.ProcessState

	l := &p.link
	l.mu.Lock()
	l.tree.kill()
	l.tree.close()
	l.cmd = nil
	if l.timer != nil {
		l.timer.Stop()
	}
	e := Exit{Killed: l.killed}
	l.mu.Unlock()

	var ee *exec.ExitError
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
	case errors.As(err, &ee):
		e.Code = ee.ExitCode()
		if ws, ok := ee.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
			e.Signal = ws.Signal()
			e.SignalName = signalName(e.Signal)
		}
	default:
		e.Code, e.Err = -1, fmt.Errorf("%w: %w", ErrLost, err)
	}

	if state != nil && runtime.GOOS != "windows" { // Windows would omit the time of child processes
		e.User, e.System = state.UserTime(), state.SystemTime()
	}
	p.finish(e)
}

func (k *spawner) kill(p *Process, grace time.Duration) {
	l := &p.link
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cmd == nil {
		return
	}

	if l.timer != nil {
		l.timer.Stop()
	}
	if !l.killed && grace > 0 {
		l.tree.terminate()
	}

	l.killed = true
	l.timer = time.AfterFunc(grace, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.cmd != nil {
			l.tree.kill()
		}
	})
}

func (k *spawner) close() error {
	k.wg.Wait()
	return nil
}

// AdoptOrphans does nothing on this system.
func AdoptOrphans() error { return nil }

// killOrphansOf only tries the use lock, because it cannot identify the processes of a dead pilot on this system.
func killOrphansOf(root *os.Root) (*os.File, error) { return lockFile(root, useLock, false) }

// GuardMain is the main function of a guard, which this system does not have.
func GuardMain([]string) int {
	fmt.Fprintln(os.Stderr, "guard: not available on this system")
	return 1
}
