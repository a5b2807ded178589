//go:build unix

package groupguard

import (
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if os.Args[0] == "guard" {
		Main(os.Stdin)
		syscall.Exit(0) // not os.Exit: the race detector would wait a second
	}
	if os.Args[0] == "daemon" { // macOS hides the environment of its own programs, such as sleep
		io.Copy(io.Discard, os.Stdin)
		return
	}
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startGroup starts a shell with a child in a guarded group. The pipe ends when both have exited.
func startGroup(t *testing.T, g *Guard) (*exec.Cmd, *os.File) {
	r, w, err := os.Pipe()
	must(t, err)
	defer w.Close()

	cmd := exec.Command("/bin/sh", "-c", "sleep 600 & echo; wait")
	cmd.Stdout = w
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(t, cmd.Start())
	t.Cleanup(func() {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		cmd.Wait()
		r.Close()
	})

	must(t, g.Add(cmd.Process.Pid))
	r.SetReadDeadline(time.Now().Add(time.Minute))
	_, err = r.Read(make([]byte, 1))
	must(t, err)
	return cmd, r
}

func TestGroupsEndWithThePipe(t *testing.T) {
	self, err := os.Executable()
	must(t, err)
	g, err := Start(self, []string{"guard"})
	must(t, err)
	_, first := startGroup(t, g)

	// The next guard process must also learn about the first group.
	g.cmd.Process.Kill()
	g.cmd.Process.Wait()
	_, second := startGroup(t, g)
	removed, _ := startGroup(t, g)
	g.Remove(removed.Process.Pid)

	g.Close() // the death of the parent closes the pipe too
	for _, pipe := range []*os.File{first, second} {
		if _, err := io.ReadAll(pipe); err != nil {
			t.Errorf("a guarded group still runs: %v", err)
		}
	}

	syscall.Kill(-removed.Process.Pid, syscall.SIGUSR1)
	removed.Wait()
	if got := removed.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != syscall.SIGUSR1 {
		t.Errorf("a group that was no longer guarded got the signal %q", got)
	}
}

// A process outside every guarded group ends if it has the mark of this guard.
func TestMarkedProcessesEnd(t *testing.T) {
	if _, err := os.Stat("/bin/ps"); err != nil {
		t.Skip(err)
	}
	self, err := os.Executable()
	must(t, err)
	g, err := Start(self, []string{"guard"})
	must(t, err)

	daemons := map[syscall.Signal]*exec.Cmd{}
	for want, mark := range map[syscall.Signal]string{syscall.SIGKILL: g.Mark(), syscall.SIGTERM: g.Mark() + "2"} {
		cmd := exec.CommandContext(t.Context(), self)
		cmd.Args[0] = "daemon"
		cmd.Env = []string{mark}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		_, err := cmd.StdinPipe()
		must(t, err)
		must(t, cmd.Start())
		daemons[want] = cmd
	}

	g.Close()
	for want, cmd := range daemons {
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
		if got := cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != want {
			t.Errorf("the process with %s ended with %q, want %q", cmd.Env, got, want)
		}
	}
}
