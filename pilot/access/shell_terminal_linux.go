package access

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/command"
)

func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }

func signalGroup(cmd *exec.Cmd, s syscall.Signal) {
	syscall.Kill(-cmd.Process.Pid, s) //nolint:errcheck // the command may have exited
}

// A terminal is the pseudo terminal of a command. Bytes written to it become the command's keyboard input.
type terminal struct {
	master, slave *os.File
	copied        chan struct{}
}

// openTerminal attaches cmd to a new terminal, and copies the terminal's output to out.
func openTerminal(cmd *exec.Cmd, size command.TerminalSize, out io.Writer) (*terminal, error) {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/ptmx: %w", err)
	}

	t := &terminal{master: os.NewFile(uintptr(fd), "ptmx"), copied: make(chan struct{})}
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	if err = cmp.Or(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)); err == nil {
		t.slave, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.master.Close()
		return nil, fmt.Errorf("open a terminal: %w", err)
	}

	t.resize(size)
	cmd.Stdin = t.slave
	cmd.Stdout = t.slave
	cmd.Stderr = t.slave
	cmd.SysProcAttr.Setctty = true
	go func() {
		defer close(t.copied)
		io.Copy(out, t.master) //nolint:errcheck // a terminal reports the end of its output as an error
	}()
	return t, nil
}

func (t *terminal) Write(p []byte) (int, error) { return t.master.Write(p) }

// Close hangs up the terminal.
func (t *terminal) Close() error { return t.master.Close() }

func (t *terminal) resize(s command.TerminalSize) {
	if raw, err := t.master.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { //nolint:errcheck // fails only if the terminal is closed
			unix.IoctlSetWinsize(int(fd), unix.TIOCSWINSZ, &unix.Winsize{Row: s.Rows, Col: s.Columns}) //nolint:errcheck // the terminal then has its old size
		})
	}
}

// finish copies the remaining output and closes the terminal. It waits at most two seconds for background
// programs.
func (t *terminal) finish() {
	if t != nil {
		t.slave.Close()
		t.master.SetReadDeadline(time.Now().Add(2 * time.Second))
		<-t.copied
		t.Close()
	}
}
