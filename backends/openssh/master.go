package openssh

import (
	"bytes"
	"context"
	_ "embed"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

const (
	maxSocket      = 86 // maximum bytes in a socket's path; ssh temporarily adds 17, and macOS allows 104
	pollInterval   = 5 * time.Millisecond
	exitTimeout    = 2 * time.Second        // time for the ssh ControlMaster process to exit before it is killed
	lastOutputWait = 200 * time.Millisecond // wait for a master's last message after cancellation
	maxStderr      = 16 << 10               // bytes of ssh's messages that are retained
)

// watchdogScript runs a process and ends it when a pipe from this process is closed.
//
//go:embed watchdog.sh
var watchdogScript string

// A master is an ssh process, started by this package, that makes a connection and shares it through a
// socket. It never outlives this process, however this process ends.
type master struct {
	dir      *socketDir // removed with the master
	to       address
	stderr   *tailBuffer // ssh's standard error
	prompter *prompter   // nil if the user cannot be prompted
	stdin    io.Closer
	cmd      *exec.Cmd
	done     chan struct{} // closed when the master has ended
	once     sync.Once
}

func (m *master) socket() string { return filepath.Join(m.dir.path, "m") }

// start runs ssh as a ControlMaster, with the given arguments and environment.
func (m *master) start(program string, args, env []string) error {
	argv := append([]string{"-c", watchdogScript, "zorilla-ssh-watchdog", m.dir.path, program}, args...)
	m.cmd = exec.Command("/bin/sh", argv...)
	m.cmd.Env = env
	m.cmd.Stderr = m.stderr
	m.cmd.WaitDelay = exitTimeout
	detach(m.cmd)
	life, err := m.cmd.StdinPipe()
	if err == nil {
		err = m.cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", program, err)
	}
	m.stdin = life
	go func() { // exits when the master exits
		_ = m.cmd.Wait()
		close(m.done)
	}()
	return nil
}

// await waits up to limit for the master to connect. Time spent waiting for the user's answer to a prompt
// does not count.
func (m *master) await(ctx context.Context, limit time.Duration) (*mux, error) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for left := limit; left > 0; {
		select {
		case <-m.done:
			return nil, m.exitError()
		case <-ctx.Done():
			for late := time.Now().Add(lastOutputWait); m.lastOutput() == "" && time.Now().Before(late); {
				<-tick.C // ssh's output may not have been read yet
			}
			return nil, fmt.Errorf("ssh did not finish logging in%s: %w", m.lastOutput(), context.Cause(ctx))
		case <-tick.C:
		}

		if _, err := os.Lstat(m.socket()); err == nil {
			if w, err := dialMux(ctx, m.socket()); err == nil {
				return w, nil
			}
		}

		if m.prompter != nil {
			if err := m.prompter.failed(); err != nil {
				return nil, err
			}
			if m.prompter.waiting() {
				continue
			}
		}
		left -= pollInterval
	}

	return nil, problem(gat.Transient, "check that the host is up, and that no ProxyCommand or Match exec in ~/.ssh/config hangs",
		fmt.Errorf("ssh did not log in within %v%s", limit, m.lastOutput()))
}

// exitError returns the reason why the master exited.
func (m *master) exitError() error {
	if m.prompter != nil {
		if err := m.prompter.failed(); err != nil {
			return err
		}
	}
	return explain(m.stderr.String(), m.to, m.prompter != nil)
}

func (m *master) lastOutput() string {
	if s := lastLine(m.stderr.String()); s != "" {
		return fmt.Sprintf(" (last output: %q)", s)
	}
	return ""
}

// prompted reports whether the user was prompted for anything other than a host key.
func (m *master) prompted() bool { return m.prompter != nil && m.prompter.wasInteractive() }

// stop asks the master to exit. It does not wait.
func (m *master) stop() {
	m.once.Do(func() {
		if m.stdin != nil {
			m.stdin.Close()
		}
		if m.prompter != nil {
			m.prompter.close()
		}
	})
}

// end stops the master, waits for it to exit, and removes its directory.
func (m *master) end() {
	m.stop()
	if m.cmd != nil && m.cmd.Process != nil {
		timer := time.NewTimer(exitTimeout)
		defer timer.Stop()
		select {
		case <-m.done:
		case <-timer.C:
			killAll(m.cmd)
			<-m.done
		}
	}
	m.dir.remove()
}

// A tailBuffer is a writer that retains the last maxStderr bytes.
type tailBuffer struct {
	mu    sync.Mutex
	buf   []byte
	total int // bytes written so far
}

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total += len(p)
	t.buf = append(t.buf, p...)
	if over := len(t.buf) - maxStderr; over > 0 {
		t.buf = bytes.Clone(t.buf[over:])
	}
	return len(p), nil
}

func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.buf)
}

// mark returns the current position, for use with since.
func (t *tailBuffer) mark() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.total
}

// since returns the retained text that was written after mark.
func (t *tailBuffer) since(mark int) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.buf[max(0, len(t.buf)-(t.total-mark)):])
}

// lastLine returns the last non-blank line of text, made printable.
func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return printable(strings.TrimSpace(text[strings.LastIndexByte(text, '\n')+1:]))
}
