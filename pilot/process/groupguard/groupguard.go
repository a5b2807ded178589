//go:build unix

// Package groupguard kills process groups when the process that started them dies. A pilot uses it on macOS, where
// the kernel cannot do that.
//
// The guard is a second process, which reads the IDs of the groups from a pipe. When the pipe ends, the guard kills the
// groups that are still listed. It also kills the processes that have inherited the variable of [Guard.Mark]. That reaches
// a daemon that has left its group, and a group that was started just before its parent died.
package groupguard

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// timeout limits a write to the guard process, and the wait for its exit.
const timeout = 10 * time.Second

// markName is the name of the environment variable that marks the guarded processes.
const markName = "ZORILLA_GUARD"

// A Guard is the parent's end of a guard process. It is safe for concurrent use.
type Guard struct {
	program string
	args    []string
	mark    string

	mu     sync.Mutex
	groups map[int]bool
	cmd    *exec.Cmd // nil if no guard process runs
	pipe   *os.File
}

// Start starts a guard process, whose program must call [Main]. The arguments include its name.
func Start(program string, args []string) (*Guard, error) {
	g := &Guard{program: program, args: args, mark: markName + "=" + rand.Text(), groups: make(map[int]bool)}
	return g, g.start()
}

// Mark returns a variable, as K=V, for the environment of the guarded processes.
func (g *Guard) Mark() string { return g.mark }

// start starts the guard process, and sends it all groups.
func (g *Guard) start() error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()

	cmd := &exec.Cmd{
		Path:        g.program,
		Args:        g.args,
		Dir:         "/",
		Env:         []string{"GOMAXPROCS=1", g.mark},
		Stdin:       r,
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true}, // it must survive a kill of the parent's group
	}
	if err := cmd.Start(); err != nil {
		w.Close()
		return fmt.Errorf("start the guard process: %w", err)
	}

	g.cmd = cmd
	g.pipe = w
	for id := range g.groups {
		if err := g.send(id); err != nil {
			return err
		}
	}
	return nil
}

// send sends one line: the ID of a group to add, or the negative ID of a group to remove.
func (g *Guard) send(n int) error {
	if g.cmd == nil {
		return os.ErrClosed
	}
	g.pipe.SetWriteDeadline(time.Now().Add(timeout))
	_, err := fmt.Fprintln(g.pipe, n)
	if err != nil {
		_ = g.cmd.Process.Kill() // a guard that has missed a line could kill a group whose ID was reused
		g.stop()
	}
	return err
}

// Add guards a process group. It replaces a guard process that has died.
func (g *Guard) Add(id int) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.groups[id] = true
	if g.send(id) == nil {
		return nil
	}
	return g.start()
}

// Remove stops guarding a process group. Call it as soon as the group is gone, because its ID can be reused.
func (g *Guard) Remove(id int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.groups, id)
	_ = g.send(-id) // the next Add replaces the guard process
}

// Close kills the groups that are still guarded, and waits for the guard process to exit.
func (g *Guard) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cmd != nil {
		g.stop()
	}
}

func (g *Guard) stop() {
	cmd := g.cmd
	g.cmd = nil
	g.pipe.Close()
	late := time.AfterFunc(timeout, func() { _ = cmd.Process.Kill() })
	defer late.Stop()
	_ = cmd.Wait() // the exit status does not matter
}

// Main is the main function of a guard process. The argument is its standard input.
func Main(pipe io.Reader) {
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM) // these are meant for the parent

	groups := make(map[int]bool)
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		n, _ := strconv.Atoi(lines.Text())
		if n > 1 { // kill has other meanings for 0 and 1
			groups[n] = true
		} else {
			delete(groups, -n)
		}
	}

	for id := range groups {
		_ = syscall.Kill(-id, syscall.SIGKILL) // the group may have exited
	}
	if value := os.Getenv(markName); value != "" {
		killMarked(markName + "=" + value)
	}
}

// killMarked kills the other processes whose environment has the variable mark, as far as ps shows that.
func killMarked(mark string) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	ps := exec.CommandContext(ctx, "/bin/ps", "xeww", "-o", "pid=", "-o", "command=")
	ps.Env = []string{}
	table, _ := ps.Output() // use the lines that ps has printed; nobody remains to be told of an error

	for line := range strings.Lines(string(table)) {
		if fields := strings.Fields(line); slices.Contains(fields, mark) {
			if pid, _ := strconv.Atoi(fields[0]); pid > 1 && pid != os.Getpid() {
				_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited
			}
		}
	}
}
