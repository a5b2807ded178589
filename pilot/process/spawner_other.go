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
	"sync/atomic"
	"syscall"
	"time"
)

// HasMemoryWatch reports whether Spec.Memory is enforced on this system.
const HasMemoryWatch = false

// spawner runs workers as plain children.
type spawner struct {
	forest forest
	wg     sync.WaitGroup
}

// link is the spawner's state for a process.
type link struct {
	mu     sync.Mutex
	cmd    *exec.Cmd // nil unless the process is running
	tree   tree
	killed bool
	timer  *time.Timer
	copies []*outputCopy
}

// NewSpawner returns the spawner that starts real processes.
func NewSpawner(sup *Supervisor) (Spawner, error) {
	forest, err := newForest(sup.cfg)
	return &spawner{forest: forest}, err
}

func (sp *spawner) Ready(_ int, overlayfs bool) error {
	if overlayfs {
		return errors.New("overlayfs needs Linux")
	}
	return nil
}

func (sp *spawner) OverlayfsGuard(int) int { return 0 }

func (sp *spawner) Launch(_ context.Context, p *Process, program, dir string) error {
	var pipes, outputs [2]*os.File
	for i, ours := range []*io.ReadCloser{&p.Stdout, &p.Stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer w.Close()
		*ours = r
		pipes[i] = r
		outputs[i] = w
	}

	cmd := &exec.Cmd{Path: program, Args: p.spec.Argv, Env: slices.Concat(p.spec.Common, p.spec.Env), Dir: dir, Stdout: outputs[0], Stderr: outputs[1]}
	if p.spec.Stdin != nil {
		cmd.Stdin = p.spec.Stdin
	}

	l := &p.link
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	p.spec.Umask.During(func() { l.tree, err = sp.forest.start(cmd) })
	if err != nil {
		return err
	}
	l.cmd = cmd
	p.pid = cmd.Process.Pid

	for i, pipe := range []*io.ReadCloser{&p.Stdout, &p.Stderr} {
		if w := []io.Writer{p.spec.Stdout, p.spec.Stderr}[i]; w != nil {
			c := &outputCopy{pipe: pipes[i], done: make(chan struct{})}
			*pipe = nil
			l.copies = append(l.copies, c)
			p.copying.Go(func() { c.run(w) })
		}
	}
	sp.wg.Go(func() { sp.wait(p) })
	return nil
}

func (sp *spawner) wait(p *Process) {
	err := p.link.cmd.Wait()
	state := p.link.cmd.ProcessState

	l := &p.link
	l.mu.Lock()
	left := l.tree.close()
	l.cmd = nil
	if l.timer != nil {
		l.timer.Stop()
	}
	e := Exit{Killed: l.killed, Left: left}
	l.mu.Unlock()

	for _, c := range l.copies {
		p.copying.Go(c.closeIfHeld)
	}

	var ee *exec.ExitError
	switch {
	case err == nil: // the process exited with status 0
	case errors.As(err, &ee):
		e.Code = ee.ExitCode()
		if ws, ok := ee.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
			e.Signal = ws.Signal()
			e.SignalName = signalName(e.Signal)
		}
	default:
		e.Code = -1
		e.Err = fmt.Errorf("%w: %w", ErrLost, err)
	}

	if state != nil && runtime.GOOS != "windows" { // Windows would omit the time of child processes
		e.User = state.UserTime()
		e.System = state.SystemTime()
	}
	p.Finish(e)
}

func (sp *spawner) Kill(p *Process, grace time.Duration) {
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

func (sp *spawner) Close() error {
	sp.wg.Wait()
	sp.forest.close()
	return nil
}

// AdoptOrphans does nothing on this system.
func AdoptOrphans() error { return nil }

// killOrphansOf only tries the use lock, because it cannot identify the processes of a dead pilot on this system.
func killOrphansOf(root *os.Root) (*os.File, error) { return lockFile(root, useLock, false) }

// Limits on the output that is read after a worker has exited. A daemon that has left the worker's process group may
// hold the pipe open for ever.
const (
	heldProbe     = 250 * time.Millisecond
	maxHeldProbes = 4       // probes that find the pipe empty
	maxBuffered   = 1 << 20 // bytes; more than a pipe holds
)

// An outputCopy copies a worker's pipe to a writer of its [Spec].
type outputCopy struct {
	pipe    *os.File
	done    chan struct{}
	reading atomic.Bool  // the copy waits for the pipe, and not for the writer
	size    atomic.Int64 // bytes read so far
}

func (c *outputCopy) run(w io.Writer) {
	defer close(c.done)
	defer c.pipe.Close()
	_, _ = io.Copy(w, c) // the writer knows its own error
}

func (c *outputCopy) Read(p []byte) (int, error) {
	c.reading.Store(true)
	defer c.reading.Store(false)
	n, err := c.pipe.Read(p)
	c.size.Add(int64(n))
	return n, err
}

// closeIfHeld waits for the end of the pipe of a worker that has exited. It closes a pipe that another process holds
// open, but only after the worker's own output has been read.
func (c *outputCopy) closeIfHeld() {
	probe := time.NewTicker(heldProbe)
	defer probe.Stop()

	limit := c.size.Load() + maxBuffered
	for held := 0; held < maxHeldProbes && c.size.Load() < limit; {
		select {
		case <-c.done:
			return
		case <-probe.C:
			if c.reading.Load() {
				held++
			}
		}
	}
	c.pipe.Close()
}
